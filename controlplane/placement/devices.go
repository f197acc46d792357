package placement

import (
	"slices"

	"github.com/mobula-dev/mobula/internal/accelerator"
)

// A fraction of a GPU cannot be split between two devices, so bundles may not fit on a node although their sum does.
// The search compares sums first. It then applies the rule of package accelerator to all bundles that a node would get,
// as that node does when it reserves them.

// deviceStepsMax bounds the work of packing fractions in one search. Beyond it only sums are compared, and a node
// refuses what does not fit.
const deviceStepsMax = 1 << 22

// devicePacking checks bundles against the individual devices of the candidates.
type devicePacking struct {
	resources []deviceResource // empty if sums are exact, because neither the bundles nor the nodes have fractions
	steps     int
}

// deviceResource is a resource that consists of devices.
type deviceResource struct {
	amounts []int64   // what a bundle of each shape needs
	free    [][]int64 // the free units of each device of each candidate; nil if the candidate only counts the resource
}

// share is a number of bundles of one shape on a candidate.
type share struct{ shape, bundles int }

// devicesOf returns the devices of a packing's candidates.
func (c *Cluster) devicesOf(p *packing) (d devicePacking) {
	for column, name := range p.names {
		if p.columns[column].selector || !accelerator.Is(name) {
			continue
		}
		r := deviceResource{amounts: p.amountsOf(column)}
		if !slices.ContainsFunc(r.amounts, func(units int64) bool { return units%unit != 0 }) &&
			!slices.ContainsFunc(p.candidates, func(s candidate) bool {
				return len(c.nodes[s.slot].fractions(name)) > 0
			}) {
			continue
		}
		r.free = make([][]int64, len(p.candidates))
		for i, s := range p.candidates {
			switch room := p.has(i)[column]; {
			case room <= 0 || p.columns[column].total[s.slot] > accelerator.MaxDevices*unit:
			case p.idle:
				r.free[i] = accelerator.Split(room)
			default:
				r.free[i] = freeDevices(room, c.nodes[s.slot].fractions(name))
			}
		}
		d.resources = append(d.resources, r)
	}
	return d
}

// amountsOf returns how much of a resource a bundle of each shape needs.
func (d *demand) amountsOf(column int) []int64 {
	amounts := make([]int64, len(d.shapes))
	for i := range d.shapes {
		for _, w := range d.shapes[i].wants {
			if w.column == column {
				amounts[i] = w.units
			}
		}
	}
	return amounts
}

// fractions returns the free units of the node's partly used devices of a resource.
func (n *node) fractions(resource string) []int64 {
	for _, q := range n.reported {
		if q.GetName() == resource {
			return q.GetFractions()
		}
	}
	return nil
}

// freeDevices returns the free units of each device, given their sum and the partly used devices.
func freeDevices(sum int64, fractions []int64) []int64 {
	for _, units := range fractions {
		sum -= units
	}
	return append(accelerator.Split(sum), fractions...)
}

// matter reports whether devices can restrict the search.
func (d *devicePacking) matter() bool { return len(d.resources) > 0 }

// hold reports whether the devices of a candidate have room for all shares together. The sums of the shares must fit.
func (d *devicePacking) hold(candidate int, shares []share) bool {
	for _, r := range d.resources {
		var amounts []int64
		for _, s := range shares {
			if units := r.amounts[s.shape]; units > 0 && r.free[candidate] != nil && d.steps <= deviceStepsMax {
				amounts = append(amounts, slices.Repeat([]int64{units}, s.bundles)...)
			}
		}
		if len(amounts) == 0 {
			continue
		}
		var fits bool
		if d.steps += len(amounts); slices.Min(amounts) == slices.Max(amounts) {
			fits = accelerator.Count(r.free[candidate], amounts[0], int64(len(amounts))) == int64(len(amounts))
		} else {
			d.steps += len(amounts) * len(r.free[candidate])
			_, fits = accelerator.DemandOf(amounts...).Pack(r.free[candidate])
		}
		if !fits {
			return false
		}
	}
	return true
}

// limit returns how many of the wanted bundles fit on a candidate's devices, in addition to the shares that it has.
func (d *devicePacking) limit(candidate int, has []share, wanted share) int {
	if !d.matter() || wanted.bundles == 0 {
		return wanted.bundles
	}
	shares, fit := append(slices.Clip(has), wanted), 0
	for last, most := &shares[len(has)], wanted.bundles; fit < most; last.bundles = (fit + most + 1) / 2 {
		if d.hold(candidate, shares) {
			fit = last.bundles
		} else {
			most = last.bundles - 1
		}
	}
	return fit
}

// add returns the shares of a candidate after it has taken more bundles. They are recorded only if devices matter.
func (d *devicePacking) add(has []share, more share) []share {
	switch last := len(has) - 1; {
	case !d.matter() || more.bundles == 0:
	case last >= 0 && has[last].shape == more.shape:
		has[last].bundles += more.bundles
	default:
		has = append(has, more)
	}
	return has
}

// holdsAll reports whether the devices of a candidate have room for all chosen bundles.
func (p *packing) holdsAll(candidate int, chosen func(bundle int) bool) bool {
	if !p.devices.matter() {
		return true
	}
	var shares []share
	for i := range p.shapes {
		for _, bundle := range p.shapes[i].bundles {
			if chosen(bundle) {
				shares = p.devices.add(shares, share{i, 1})
			}
		}
	}
	return p.devices.hold(candidate, shares)
}

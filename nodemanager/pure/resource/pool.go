package resource

import (
	"slices"

	"github.com/mobula-dev/mobula/internal/accelerator"
)

// Pool holds the resources of a placement group, which are reserved together and divided into bundles. Each bundle has
// its own Ledger. The bundles' resources were taken from the node's Ledger when the pool was reserved. A Pool supplies
// no resources until Open is called.
type Pool struct {
	bundles []*Ledger
	devices []Devices // by bundle, once the pool has been opened
	total   Request
	open    bool
}

// NewPool returns a closed pool with the given bundles. If a bundle is invalid, the error is an *Error.
func (s *Set) NewPool(bundles []Request) (*Pool, error) {
	p := &Pool{total: Request{Custom: make(map[string]int64), bundled: make(map[string][]int64)}}
	for _, b := range bundles {
		l, err := s.newLedger(b)
		if err != nil {
			return nil, err
		}
		for c, units := range l.total {
			if name := s.names[c]; units > 0 && accelerator.Is(name) {
				p.total.bundled[name] = append(p.total.bundled[name], units)
			}
		}
		p.bundles = append(p.bundles, l)
		p.total.CPUs += b.CPUs
		p.total.GPUs += b.GPUs
		p.total.Memory += b.Memory
		for name, units := range b.Custom {
			p.total.Custom[name] += units
		}
	}
	if _, err := s.needs(p.total); err != nil {
		return nil, err
	}
	return p, nil
}

// Total returns the resources that must be taken from the node for all bundles together. Its Shape keeps the fraction
// of each bundle on one device.
func (p *Pool) Total() Request { return p.total }

// Opened reports whether the pool supplies resources.
func (p *Pool) Opened() bool { return p.open }

// Open makes the pool's resources available. The caller must have taken Total from the node. devices are the devices
// that it got. Shares of equal size are assigned to the bundles in order.
func (p *Pool) Open(devices Devices) {
	p.open = true
	unassigned := make(map[Share]Devices) // by column and size
	for _, share := range devices {
		size := Share{Column: share.Column, Units: share.Units}
		unassigned[size] = append(unassigned[size], share)
	}
	p.devices = make([]Devices, len(p.bundles))
	for i, share := range devices {
		if i == 0 || devices[i-1].Column != share.Column {
			p.assign(share.Column, unassigned)
		}
	}
}

// assign gives each bundle its devices of one column.
func (p *Pool) assign(c Column, unassigned map[Share]Devices) {
	for b, l := range p.bundles {
		var units []int64
		for _, part := range accelerator.Split(l.Total(c)) {
			size := Share{Column: c, Units: part}
			share := unassigned[size][0]
			unassigned[size] = unassigned[size][1:]
			units = append(units, make([]int64, max(0, int(share.Index)+1-len(units)))...)
			units[share.Index] = part
			p.devices[b] = append(p.devices[b], share)
		}
		if units != nil {
			l.setDevices(c, units)
		}
	}
}

// Take moves some bundles of another pool with as many bundles into this one. Both must have been opened, and nothing
// may use these bundles in either. The slices that Bundle has returned show the change. Total does not.
func (p *Pool) Take(from *Pool, bundles []uint32) {
	for _, i := range bundles {
		p.bundles[i], p.devices[i] = from.bundles[i], from.devices[i]
	}
}

// HasFree reports whether there are several bundles, and together they have enough free resources for a shape.
func (p *Pool) HasFree(s *Shape) bool {
	for _, n := range s.needs {
		free := int64(0)
		for _, l := range p.bundles {
			free += l.Free(n.column)
		}
		if free < n.amount {
			return false
		}
	}
	return len(p.bundles) > 1
}

// MoveDevices gives whole, free devices of the pool to one bundle. The bundles that had them get free devices of that
// bundle in exchange, so it must have enough of those.
func (p *Pool) MoveDevices(devices Devices, to int) {
	for _, wanted := range devices {
		from := slices.IndexFunc(p.devices, func(d Devices) bool { return slices.Contains(d, wanted) })
		if from == to {
			continue
		}
		free := p.bundles[to].FreeDevices(wanted.Column)
		other := p.devices[to][slices.IndexFunc(p.devices[to], func(d Share) bool {
			return d.Column == wanted.Column && free[d.Index] == Unit && !slices.Contains(devices, d)
		})]
		p.replaceDevice(from, wanted, other)
		p.replaceDevice(to, other, wanted)
	}
}

// replaceDevice replaces a whole, free device of a bundle.
func (p *Pool) replaceDevice(bundle int, old, with Share) {
	p.devices[bundle][slices.Index(p.devices[bundle], old)] = with
	l := p.bundles[bundle]
	d := l.devices[old.Column]
	more := make([]int64, max(0, int(with.Index)+1-len(d.total)))
	d.total, d.free = append(d.total, more...), append(d.free, more...)
	d.total[old.Index], d.free[old.Index], d.total[with.Index], d.free[with.Index] = 0, 0, Unit, Unit
	l.devices[old.Column] = d
}

// DevicesFrom returns the devices of one bundle and all later ones. The pool must have been opened.
func (p *Pool) DevicesFrom(bundle int) Devices { return slices.Concat(p.devices[bundle:]...) }

// Close stops the pool from supplying resources.
func (p *Pool) Close() { p.open = false }

// Bundle returns the ledger of one bundle, or all ledgers if index is -1. It returns nil for an invalid index. The
// ledgers are not copies, and resources must be released to the ledger from which they were acquired.
func (p *Pool) Bundle(index int) []*Ledger {
	switch {
	case index == -1:
		return p.bundles
	case index < 0 || index >= len(p.bundles):
		return nil
	default:
		return p.bundles[index : index+1]
	}
}

package resource

import (
	"fmt"
	"slices"

	"github.com/mobula-dev/mobula/internal/accelerator"
)

// Share is a device, or a fraction of one.
type Share struct {
	// Column is the device's resource, and Index its position in the node's list.
	Column Column
	Index  uint32
	// Units is at most Unit.
	Units int64
}

// Devices has a Share for each part of a shape's demand, in the order of the columns and then of accelerator.Demand. It
// is immutable.
type Devices []Share

// Indexes returns the devices of one column, in ascending order.
func (d Devices) Indexes(c Column) []uint32 {
	var indexes []uint32
	for _, share := range d {
		if share.Column == c {
			indexes = append(indexes, share.Index)
		}
	}
	slices.Sort(indexes)
	return slices.Compact(indexes)
}

// Whole reports whether none of the shares is a fraction.
func (d Devices) Whole() bool {
	return !slices.ContainsFunc(d, func(s Share) bool { return s.Units != Unit })
}

// deviceNeed is what a shape needs of a column that consists of devices.
type deviceNeed struct {
	accelerator.Demand
	column Column
}

// deviceColumn has the units of each device of a column, by index.
type deviceColumn struct{ total, free []int64 }

// HasDevices reports whether the shape needs an accelerator.
func (s *Shape) HasDevices() bool { return len(s.devices) > 0 }

// deviceNeeds returns the needs that are for accelerators, divided as the request's bundles divide them.
func (s *Set) deviceNeeds(r Request, needs []need) []deviceNeed {
	var devices []deviceNeed
	for _, n := range needs {
		if name := s.Name(n.column); accelerator.Is(name) {
			amounts := r.bundled[name]
			if amounts == nil {
				amounts = []int64{n.amount}
			}
			devices = append(devices, deviceNeed{accelerator.DemandOf(amounts...), n.column})
		}
	}
	return devices
}

// FreeDevices returns the free units of each device of a column, or nil if the column has no devices. The caller must
// not change them.
func (l *Ledger) FreeDevices(c Column) []int64 { return l.devices[c].free }

// Choose returns the devices that Acquire would take if the claimed devices were taken already, and whether there are
// enough. It does not examine the other resources.
func (l *Ledger) Choose(s *Shape, claimed Devices) (Devices, bool) {
	var chosen Devices
	for _, n := range s.devices {
		if l.devices[n.column].free == nil {
			continue
		}
		indexes, fits := n.Pack(l.unclaimed(n.column, claimed))
		if !fits {
			return nil, false
		}
		for part, i := range indexes {
			chosen = append(chosen, Share{Column: n.column, Index: uint32(i), Units: n.Units(part)})
		}
	}
	return chosen, true
}

// Substitute moves a result of Choose to the wanted devices. That is possible only if those are as full as the chosen
// ones, so that the packing stays as good.
func (l *Ledger) Substitute(chosen, wanted, claimed Devices) (Devices, bool) {
	if len(chosen) != len(wanted) {
		return nil, false
	}
	moved := slices.Clone(chosen)
	for i, w := range wanted {
		free := l.unclaimed(w.Column, claimed)
		if w.Column != chosen[i].Column || int(w.Index) >= len(free) || free[w.Index] != free[chosen[i].Index] {
			return nil, false
		}
		moved[i].Index = w.Index
	}
	return moved, true
}

// HasFree reports whether devices that Choose has returned for one task or actor are still free.
func (l *Ledger) HasFree(d Devices) bool {
	for _, share := range d {
		if l.devices[share.Column].free[share.Index] < share.Units {
			return false
		}
	}
	return true
}

// unclaimed returns the free units of each device of a column, less the claims.
func (l *Ledger) unclaimed(c Column, claimed Devices) []int64 {
	free := slices.Clone(l.devices[c].free)
	for _, share := range claimed {
		if share.Column == c {
			free[share.Index] -= share.Units
		}
	}
	return free
}

// packs reports whether the shape's need in a column can be divided among devices with the given units. Without
// devices, it always can.
func (s *Shape) packs(c Column, units []int64) bool {
	for _, n := range s.devices {
		if n.column != c || units == nil {
			continue
		}
		if len(n.Fractions) <= 1 { // This allocates nothing, and every event examines the classes that wait.
			return accelerator.Count(units, s.Need(c), 1) == 1
		}
		_, fits := n.Pack(units)
		return fits
	}
	return true
}

// countOnDevices returns how many copies of a shape fit on the free devices, at most limit.
func (l *Ledger) countOnDevices(s *Shape, limit int64) int64 {
	for _, n := range s.devices {
		switch free := l.devices[n.column].free; {
		case free == nil:
		case len(n.Fractions) <= 1:
			limit = accelerator.Count(free, s.Need(n.column), limit)
		default:
			count, left := int64(0), slices.Clone(free)
			for count < limit && n.Take(left) {
				count++
			}
			limit = count
		}
	}
	return limit
}

// checkDevices verifies that the devices of a column agree with its sum.
func (l *Ledger) checkDevices(c Column) error {
	d, sum := l.devices[c], int64(0)
	for i, free := range d.free {
		if free < 0 || free > d.total[i] {
			return fmt.Errorf("%s: device %d has %d units free", l.Name(c), i, free)
		}
		sum += free
	}
	if d.free != nil && sum != l.free[c] {
		return fmt.Errorf("%s: the devices have %d units free, the column %d", l.Name(c), sum, l.free[c])
	}
	return nil
}

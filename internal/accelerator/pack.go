package accelerator

import "slices"

const (
	// Unit is one device, in the fixed-point numbers of resources.
	Unit = 10_000 // limits.md: resourceUnits
	// MaxDevices is the largest number of devices of one resource that a node assigns individually. A larger amount is
	// only counted, like a custom resource.
	MaxDevices = 1024 // limits.md: accelerators
	// retriesMax limits how many choices one call of Pack may undo, because its callers hold locks.
	retriesMax = 2000
)

// Split returns the devices that an amount consists of. Only the last one may be a fraction. It returns nil for more
// than MaxDevices.
func Split(amount int64) []int64 {
	if amount > MaxDevices*Unit {
		return nil
	}
	var devices []int64
	for ; amount > 0; amount -= Unit {
		devices = append(devices, min(amount, Unit))
	}
	return devices
}

// Demand is the amount of one resource that several tasks or bundles need.
type Demand struct {
	// Whole is the number of devices that are not shared.
	Whole int64
	// Fractions must each be on one device. The largest is first.
	Fractions []int64
}

// DemandOf returns the demand of the amounts together. An amount above Unit needs whole devices, and a fraction for its
// remainder.
func DemandOf(amounts ...int64) Demand {
	var d Demand
	for _, amount := range amounts {
		d.Whole += amount / Unit
		if amount%Unit > 0 {
			d.Fractions = append(d.Fractions, amount%Unit)
		}
	}
	slices.Sort(d.Fractions)
	slices.Reverse(d.Fractions)
	return d
}

// Units returns the size of a part of the demand. The whole devices are the first parts, and the fractions follow.
func (d Demand) Units(part int) int64 {
	if int64(part) < d.Whole {
		return Unit
	}
	return d.Fractions[int64(part)-d.Whole]
}

// Pack returns the device of each part of the demand, and whether it fits. free has the free units of each device, and
// is not changed.
//
// Whole devices are the free ones with the lowest indexes. A fraction goes to the fullest device that has room, so that
// whole devices stay available. If that leaves no room for a later fraction, other choices are tried, up to retriesMax.
func (d Demand) Pack(free []int64) (devices []int, fits bool) {
	s := search{free: slices.Clone(free)}
	for i, units := range free {
		if units == Unit && int64(len(s.chosen)) < d.Whole {
			s.free[i], s.chosen = 0, append(s.chosen, i)
		}
	}
	sum := int64(0)
	for _, units := range d.Fractions {
		sum += units
	}
	if int64(len(s.chosen)) < d.Whole || !s.place(d.Fractions, sum) {
		return nil, false
	}
	return s.chosen, true
}

// Take subtracts the demand from free, on the devices that Pack chooses. If the demand does not fit, it changes nothing
// and returns false.
func (d Demand) Take(free []int64) bool {
	devices, fits := d.Pack(free)
	for part, i := range devices {
		free[i] -= d.Units(part)
	}
	return fits
}

// Count returns how many times a positive amount fits on the devices, at most limit.
func Count(free []int64, amount, limit int64) int64 {
	var idle, onShared int64 // the free devices, and the number of fractions that fit on the other devices
	whole, fraction := amount/Unit, amount%Unit
	for _, units := range free {
		if units == Unit {
			idle++
		} else if fraction > 0 && units > 0 {
			onShared += units / fraction
		}
	}
	if whole > 0 {
		limit = min(limit, idle/whole)
	}
	if fraction > 0 { // n copies fit if n <= onShared + (idle - n*whole) * perDevice.
		perDevice := Unit / fraction
		limit = min(limit, (onShared+idle*perDevice)/(1+whole*perDevice))
	}
	return limit
}

// search is the state of one call of Pack.
type search struct {
	free    []int64
	chosen  []int
	retries int
}

// place chooses devices for the remaining fractions, which add up to sum.
func (s *search) place(fractions []int64, sum int64) bool {
	if len(fractions) == 0 {
		return true
	}
	var places, usable int64
	for _, units := range s.free {
		if smallest := fractions[len(fractions)-1]; units >= smallest {
			places, usable = places+units/smallest, usable+units
		}
	}
	if places < int64(len(fractions)) || usable < sum {
		return false
	}
	units := fractions[0]
	// Equally full devices are interchangeable.
	for i := s.fullest(units); i >= 0 && s.retries < retriesMax; i = s.fullest(s.free[i] + 1) {
		s.free[i], s.chosen = s.free[i]-units, append(s.chosen, i)
		if s.place(fractions[1:], sum-units) {
			return true
		}
		s.free[i], s.chosen = s.free[i]+units, s.chosen[:len(s.chosen)-1]
		s.retries++
	}
	return false
}

// fullest returns the first of the fullest devices that have at least the given number of free units, or -1.
func (s *search) fullest(units int64) int {
	best := -1
	for i, free := range s.free {
		if free >= units && (best < 0 || free < s.free[best]) {
			best = i
		}
	}
	return best
}

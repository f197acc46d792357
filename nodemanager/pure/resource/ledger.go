package resource

import (
	"fmt"
	"slices"

	"github.com/mobula-dev/mobula/internal/accelerator"
)

// Ledger tracks the total, free and taken resources of a node. For every column, free + taken = total.
//
// Free CPU may be negative. A blocked task releases its CPUs (ReleaseCPU), and other tasks acquire them. When the task
// resumes, it takes them back at once (ReacquireCPU), whether or not they are free. No shape that needs a CPU fits
// until enough CPUs have been released again.
type Ledger struct {
	set *Set
	// By column; columns beyond the last one of the capacity are absent and count as zero.
	total, free, taken []int64
	devices            map[Column]deviceColumn // the columns that consist of numbered devices
}

// NewLedger returns the ledger of a node with the given capacity, all of it free. The error is an *Error.
func (s *Set) NewLedger(capacity Request) (*Ledger, error) {
	if capacity.GPUs%Unit != 0 {
		return nil, &Error{Resource: s.Name(GPU), Quantity: capacity.GPUs, Err: ErrFraction}
	}
	if capacity.GPUs > MaxDevices*Unit {
		return nil, &Error{Resource: s.Name(GPU), Quantity: capacity.GPUs, Err: ErrTooMany}
	}
	l, err := s.newLedger(capacity)
	if err != nil {
		return nil, err
	}
	for c, total := range l.total {
		if accelerator.Is(s.names[c]) {
			l.setDevices(Column(c), accelerator.Split(total))
		}
	}
	return l, nil
}

// setDevices gives a column its devices, all of them free.
func (l *Ledger) setDevices(c Column, units []int64) {
	if l.devices == nil {
		l.devices = make(map[Column]deviceColumn)
	}
	l.devices[c] = deviceColumn{total: units, free: slices.Clone(units)}
}

// newLedger returns a ledger without devices.
func (s *Set) newLedger(capacity Request) (*Ledger, error) {
	needs, err := s.needs(capacity)
	if err != nil {
		return nil, err
	}
	columns := int(builtin)
	for _, n := range needs {
		columns = max(columns, int(n.column)+1)
	}
	l := &Ledger{set: s, total: make([]int64, columns), taken: make([]int64, columns)}
	for _, n := range needs {
		l.total[n.column] = n.amount
	}
	l.free = append([]int64(nil), l.total...)
	return l, nil
}

// Columns returns the number of columns that the ledger tracks.
func (l *Ledger) Columns() int { return len(l.total) }

// Name returns the name of a column.
func (l *Ledger) Name(c Column) string { return l.set.Name(c) }

// Total returns how much of a column the node has.
func (l *Ledger) Total(c Column) int64 { return at(l.total, c) }

// Free returns how much of a column is not taken. It is negative for CPUs that were reacquired while other tasks held
// them.
func (l *Ledger) Free(c Column) int64 { return at(l.free, c) }

func at(vector []int64, c Column) int64 {
	if int(c) < len(vector) {
		return vector[c]
	}
	return 0
}

// Fits reports whether Acquire would succeed.
func (l *Ledger) Fits(s *Shape) bool {
	for _, n := range s.needs {
		if int(n.column) >= len(l.free) || l.free[n.column] < n.amount {
			return false
		}
	}
	for i := range s.devices {
		if c := s.devices[i].column; !s.packs(c, l.devices[c].free) {
			return false
		}
	}
	return true
}

// HasUnneeded reports whether the ledger has an accelerator or a custom resource that a shape does not need.
func (l *Ledger) HasUnneeded(s *Shape) bool {
	for c := GPU; int(c) < len(l.total); c++ {
		if l.total[c] > 0 && s.Need(c) == 0 {
			return true
		}
	}
	return false
}

// FitsWith reports whether s would fit if the shape given were released. For GPUs it compares only the sum, so the
// result may be true although no single device would have enough.
func (l *Ledger) FitsWith(s, given *Shape) bool {
	for _, n := range s.needs {
		if at(l.free, n.column)+given.Need(n.column) < n.amount {
			return false
		}
	}
	return true
}

// CountFitting returns how many copies of s fit at the same time, at most limit.
func (l *Ledger) CountFitting(s *Shape, limit int) int {
	room := int64(limit)
	for _, n := range s.needs {
		room = min(room, max(0, at(l.free, n.column))/n.amount)
	}
	return int(l.countOnDevices(s, room))
}

// Oversubscribed reports whether any column that s needs has a negative free amount.
func (l *Ledger) Oversubscribed(s *Shape) bool {
	for _, n := range s.needs {
		if at(l.free, n.column) < 0 {
			return true
		}
	}
	return false
}

// Acquire takes the resources of a shape and returns the devices that it chose. If the shape does not fit, it changes
// nothing and returns false.
func (l *Ledger) Acquire(s *Shape) (Devices, bool) {
	if !l.Fits(s) {
		return nil, false
	}
	d, _ := l.Choose(s, nil)
	l.AcquireOn(s, d)
	return d, true
}

// AcquireOn takes the resources of a shape that fits, with free devices that Choose or Substitute has returned.
func (l *Ledger) AcquireOn(s *Shape, d Devices) {
	for _, n := range s.needs {
		l.move(n.column, n.amount)
	}
	for _, share := range d {
		l.devices[share.Column].free[share.Index] -= share.Units
	}
}

// Release reverses Acquire. d must be the devices that Acquire returned.
func (l *Ledger) Release(s *Shape, d Devices) {
	for _, n := range s.needs {
		l.move(n.column, -n.amount)
	}
	for _, share := range d {
		l.devices[share.Column].free[share.Index] += share.Units
	}
}

// Shrink replaces the acquired shape from with the shape to, which must be Within it.
func (l *Ledger) Shrink(from, to *Shape) {
	for _, n := range from.needs {
		l.move(n.column, -n.amount)
	}
	for _, n := range to.needs {
		l.move(n.column, n.amount)
	}
}

// ReleaseCPU releases the CPUs of an acquired shape while its task is blocked. Memory, GPUs and custom resources stay
// taken, because the task still has its data there.
func (l *Ledger) ReleaseCPU(s *Shape) { l.move(CPU, -s.cpu) }

// ReacquireCPU reverses ReleaseCPU, even if the free amount becomes negative.
func (l *Ledger) ReacquireCPU(s *Shape) { l.move(CPU, s.cpu) }

func (l *Ledger) move(c Column, amount int64) {
	l.free[c] -= amount
	l.taken[c] += amount
}

// Shortage describes a resource of which there is too little for a shape.
type Shortage struct {
	// Resource is the name of the column.
	Resource string
	// Column is the resource's column.
	Column Column
	// Need is the amount that the shape needs, Free is the amount that is free now, and Total is the amount that the
	// node has.
	Need, Free, Total int64
}

// String formats the shortage for users.
func (s Shortage) String() string {
	text := fmt.Sprintf("%s: needs %s, free %s of %s", s.Resource, Format(s.Column, s.Need), Format(s.Column, s.Free),
		Format(s.Column, s.Total))
	if s.Need <= s.Free && accelerator.Is(s.Resource) {
		text += ", but fractions of different devices do not add up"
	}
	return text
}

// Infeasible reports whether a shape can never fit on this node, and returns the first resource that prevents it.
func (l *Ledger) Infeasible(s *Shape) (Shortage, bool) {
	for _, n := range s.needs {
		if l.Total(n.column) < n.amount || !s.packs(n.column, l.devices[n.column].total) {
			return l.shortage(n), true
		}
	}
	return Shortage{}, false
}

// Short lists the resources of which too little is free for a shape now. It also lists GPUs if their sum is enough but
// no suitable devices are free.
func (l *Ledger) Short(s *Shape) []Shortage {
	var short []Shortage
	for _, n := range s.needs {
		if l.Free(n.column) < n.amount || !s.packs(n.column, l.devices[n.column].free) {
			short = append(short, l.shortage(n))
		}
	}
	return short
}

func (l *Ledger) shortage(n need) Shortage {
	return Shortage{
		Resource: l.Name(n.column), Column: n.column, Need: n.amount, Free: l.Free(n.column), Total: l.Total(n.column),
	}
}

// CheckLedger verifies the ledger's invariants; tests call it after every step.
func CheckLedger(l *Ledger) error {
	for c := range l.total {
		if l.free[c]+l.taken[c] != l.total[c] {
			return fmt.Errorf("%s: free %d + taken %d is not total %d", l.set.names[c], l.free[c],
				l.taken[c], l.total[c])
		}
		if l.taken[c] < 0 || Column(c) != CPU && l.free[c] < 0 {
			return fmt.Errorf("%s: taken %d, free %d of %d", l.set.names[c], l.taken[c], l.free[c], l.total[c])
		}
		if err := l.checkDevices(Column(c)); err != nil {
			return err
		}
	}
	return nil
}

// Package resource accounts for the CPUs, memory, GPUs and custom resources of a node, in exact fixed-point numbers.
//
// A Set interns resource names to columns, and requests to Shapes. A Ledger is a dense vector of columns. The
// operations of the hot path (Fits, Acquire and Release) are therefore a few additions and, unless they choose devices,
// allocate nothing.
//
// The package is pure. It uses no I/O, clock, goroutine or lock, and does not depend on map order. A Set, its Shapes
// and its Ledgers have one caller, which holds the node's lock. Set.Shape, Set.NewLedger and Units validate external
// input, and all other functions trust their arguments.
package resource

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/mobula-dev/mobula/internal/accelerator"
)

// Unit is one CPU, one GPU or one of a custom resource in fixed-point numbers. Memory is counted in bytes.
const Unit = accelerator.Unit

// Limits on external input. They keep the sums of a Ledger from overflowing. 2^40 units (a hundred million CPUs)
// oversubscribed 2^22 times, or 2^50 bytes (a pebibyte) taken once, stay below 2^63.
const (
	// MaxQuantity is the largest amount of any resource except memory, in fixed-point units.
	MaxQuantity = 1 << 40
	// MaxMemory is the largest amount of memory in bytes.
	MaxMemory = 1 << 50
	// MaxDevices is the most GPUs that a node can have.
	MaxDevices = 64 // limits.md: gpus
	// MaxNameBytes is the length of the longest name of a custom resource.
	MaxNameBytes = 256
	// MaxColumns bounds the names that are in use at a time. It allows one for each node of the largest cluster.
	MaxColumns = 1 << 14 // limits.md: resourceNames
)

// Column is the index of a resource in the vectors of a Set.
type Column uint16

// The columns that every Set has; custom resources follow in the order in which they are first named.
const (
	CPU Column = iota
	Memory
	GPU
	builtin
)

// The reasons why a quantity or a name is invalid. Test for them with errors.Is.
var (
	// ErrNegative: a quantity is below zero.
	ErrNegative = errors.New("quantity is negative")
	// ErrNotNumber: a quantity is NaN or infinite.
	ErrNotNumber = errors.New("quantity is not a finite number")
	// ErrTooLarge: a quantity is above MaxQuantity or MaxMemory.
	ErrTooLarge = errors.New("quantity is too large")
	// ErrTooFine: a quantity is above zero and below the smallest one, 0.0001.
	ErrTooFine = errors.New("quantity is below 0.0001")
	// ErrFraction: a request for more than one GPU is not a whole number, or a node has a fractional number of GPUs.
	ErrFraction = errors.New("a fractional GPU quantity must be below 1")
	// ErrName: a name is empty, is too long, or names a built-in resource.
	ErrName = errors.New("invalid name for a custom resource")
	// ErrTooMany: there are more names or GPUs than the limits allow.
	ErrTooMany = errors.New("too many different resources")
)

// Error reports an invalid request. It names the resource and the quantity, and wraps one of the errors above.
type Error struct {
	// Resource is the name of the resource.
	Resource string
	// Quantity is the requested amount, in fixed-point units or bytes.
	Quantity int64
	// Err is the reason.
	Err error
}

// Error says which resource was refused and why.
func (e *Error) Error() string {
	return fmt.Sprintf("resource %q, quantity %d: %v", e.Resource, e.Quantity, e.Err)
}

// Unwrap returns the reason.
func (e *Error) Unwrap() error { return e.Err }

// Units converts a number such as 0.5 CPUs to fixed-point units, rounding to the nearest unit.
func Units(x float64) (int64, error) {
	switch {
	case math.IsNaN(x) || math.IsInf(x, 0):
		return 0, ErrNotNumber
	case x < 0:
		return 0, ErrNegative
	case x > MaxQuantity/Unit:
		return 0, ErrTooLarge
	}
	u := int64(math.Round(x * Unit))
	if u == 0 && x > 0 {
		return 0, ErrTooFine
	}
	return u, nil
}

// Request is the unvalidated resource need of a task or capacity of a node. Memory is in bytes, and all else is in
// fixed-point units.
type Request struct {
	// CPUs, GPUs are in units of 1/Unit.
	CPUs, GPUs int64
	// Memory is in bytes.
	Memory int64
	// Custom maps the names of custom resources to units of 1/Unit.
	Custom map[string]int64

	bundled map[string][]int64 // only in the total of a Pool: the amount of each bundle, for each accelerator
}

// need is one column of a shape; its amount is above zero.
type need struct {
	column Column
	amount int64
}

// Shape is an interned, immutable resource request. Equal requests to one Set yield the same pointer.
type Shape struct {
	needs   []need       // by column, without zeros
	devices []deviceNeed // the needs that are for accelerators
	cpu     int64        // amount in the CPU column
	set     *Set
}

// Need returns the amount in a column.
func (s *Shape) Need(c Column) int64 {
	for _, n := range s.needs {
		if n.column == c {
			return n.amount
		}
	}
	return 0
}

// Empty reports whether the shape needs nothing.
func (s *Shape) Empty() bool { return len(s.needs) == 0 }

// Len returns the number of columns that the shape needs.
func (s *Shape) Len() int { return len(s.needs) }

// At returns the ith column that the shape needs, in column order, and the needed amount.
func (s *Shape) At(i int) (Column, int64) { return s.needs[i].column, s.needs[i].amount }

// Within reports whether the shape needs at most as much of each resource as o, and exactly the same amount of each
// accelerator.
func (s *Shape) Within(o *Shape) bool {
	for _, n := range o.devices {
		if s.Need(n.column) != o.Need(n.column) {
			return false
		}
	}
	for _, n := range s.needs {
		if o.Need(n.column) < n.amount {
			return false
		}
	}
	return true
}

// Compare orders the shapes of one Set: by their number of columns, and then by their columns and amounts.
func (s *Shape) Compare(o *Shape) int {
	if len(s.needs) != len(o.needs) {
		return len(s.needs) - len(o.needs)
	}
	for i, n := range s.needs {
		if n != o.needs[i] {
			return cmp.Or(cmp.Compare(n.column, o.needs[i].column), cmp.Compare(n.amount, o.needs[i].amount))
		}
	}
	return 0
}

// String formats the shape for users, as in "CPU 1, memory 1048576 bytes".
func (s *Shape) String() string {
	if s.Empty() {
		return "nothing"
	}
	var b strings.Builder
	for i, n := range s.needs {
		if i > 0 {
			b.WriteString(", ")
		}
		b.WriteString(s.set.Name(n.column) + " " + Format(n.column, n.amount))
	}
	return b.String()
}

// Format formats an amount of a column for users.
func Format(c Column, amount int64) string {
	if c == Memory {
		return fmt.Sprintf("%d bytes", amount)
	}
	sign := ""
	if amount < 0 {
		sign, amount = "-", -amount
	}
	if amount%Unit == 0 {
		return fmt.Sprintf("%s%d", sign, amount/Unit)
	}
	return sign + strings.TrimRight(fmt.Sprintf("%d.%04d", amount/Unit, amount%Unit), "0")
}

// Set interns names to columns and requests to shapes, until Sweep frees them.
type Set struct {
	names   []string
	columns map[string]Column
	shapes  map[string]*Shape
	unused  []Column // the columns without a name, highest first
	swept   int      // the number of shapes and names that the latest Sweep has kept
}

// NewSet returns a Set that knows the built-in columns.
func NewSet() *Set {
	s := &Set{columns: make(map[string]Column), shapes: make(map[string]*Shape)}
	for _, name := range []string{CPU: "CPU", Memory: "memory", GPU: "GPU"} {
		s.columns[name] = Column(len(s.names))
		s.names = append(s.names, name)
	}
	return s
}

// Name returns the name of a column of this Set.
func (s *Set) Name(c Column) string { return s.names[c] }

// Len returns the number of columns.
func (s *Set) Len() int { return len(s.names) }

// Shape checks a request and interns it. The error is an *Error.
func (s *Set) Shape(r Request) (*Shape, error) {
	if r.GPUs > Unit && r.GPUs%Unit != 0 && r.bundled == nil {
		return nil, &Error{Resource: s.Name(GPU), Quantity: r.GPUs, Err: ErrFraction}
	}
	needs, err := s.needs(r)
	if err != nil {
		return nil, err
	}
	shape := &Shape{needs: needs, devices: s.deviceNeeds(r, needs), set: s}
	key := shape.key()
	if known, ok := s.shapes[key]; ok {
		return known, nil
	}
	shape.cpu = shape.Need(CPU)
	s.shapes[key] = shape
	return shape, nil
}

// needs validates a request and returns its non-zero columns in order. It interns names only if the whole request is
// valid.
func (s *Set) needs(r Request) ([]need, error) {
	for _, q := range []struct {
		column   Column
		quantity int64
	}{{CPU, r.CPUs}, {Memory, r.Memory}, {GPU, r.GPUs}} {
		if err := checkQuantity(s.Name(q.column), q.quantity, q.column == Memory); err != nil {
			return nil, err
		}
	}
	names := make([]string, 0, len(r.Custom))
	unknown := 0
	for name, quantity := range r.Custom {
		names = append(names, name)
		if _, known := s.columns[name]; !known && quantity > 0 {
			unknown++
		}
	}
	slices.Sort(names)
	for _, name := range names {
		if err := s.checkName(name); err != nil {
			return nil, &Error{Resource: name, Quantity: r.Custom[name], Err: err}
		}
		if err := checkQuantity(name, r.Custom[name], false); err != nil {
			return nil, err
		}
	}
	if len(s.columns)+unknown > MaxColumns {
		return nil, &Error{Resource: "names", Quantity: MaxColumns, Err: ErrTooMany}
	}
	return s.collect(r, names), nil
}

// collect turns a checked request into columns, interning the names that are new.
func (s *Set) collect(r Request, names []string) []need {
	var needs []need
	add := func(c Column, amount int64) {
		if amount > 0 {
			needs = append(needs, need{c, amount})
		}
	}
	add(CPU, r.CPUs)
	add(Memory, r.Memory)
	add(GPU, r.GPUs)
	for _, name := range names {
		if r.Custom[name] == 0 {
			continue
		}
		c, known := s.columns[name]
		if !known {
			c = s.addName(name)
		}
		add(c, r.Custom[name])
	}
	slices.SortFunc(needs, func(a, b need) int { return int(a.column) - int(b.column) })
	return needs
}

// checkName rejects a name that is invalid for a custom resource.
func (s *Set) checkName(name string) error {
	if c, known := s.columns[name]; known && c < builtin || name == "" || len(name) > MaxNameBytes {
		return ErrName
	}
	return nil
}

func checkQuantity(name string, quantity int64, memory bool) error {
	limit := int64(MaxQuantity)
	if memory {
		limit = MaxMemory
	}
	switch {
	case quantity < 0:
		return &Error{Resource: name, Quantity: quantity, Err: ErrNegative}
	case quantity > limit:
		return &Error{Resource: name, Quantity: quantity, Err: ErrTooLarge}
	}
	return nil
}

// key encodes the shape as a map key.
func (s *Shape) key() string {
	key := binary.BigEndian.AppendUint16(make([]byte, 0, 2+len(s.needs)*10), uint16(len(s.needs)))
	for _, n := range s.needs {
		key = binary.BigEndian.AppendUint16(key, uint16(n.column))
		key = binary.BigEndian.AppendUint64(key, uint64(n.amount))
	}
	for _, n := range s.devices {
		for _, units := range n.Fractions {
			key = binary.BigEndian.AppendUint16(key, uint16(units))
		}
		key = append(key, 0, 0)
	}
	return string(key)
}

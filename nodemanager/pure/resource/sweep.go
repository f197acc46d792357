package resource

import "iter"

// sweepMin is the least number of new shapes and names between two sweeps.
const sweepMin = 256

// SweepDue reports whether enough shapes and names have been added to pay for a Sweep, or whether the names are running
// out.
func (s *Set) SweepDue() bool {
	return len(s.shapes)+len(s.columns) >= 2*s.swept+sweepMin || len(s.columns) > MaxColumns-sweepMin
}

// Sweep forgets all shapes except the live ones, and all names that neither a live shape nor the node's ledger has.
// live may yield nil, and may yield a shape more than once.
//
// The columns of the forgotten names are used again. So any other Shape or Pool stays valid only if it has none of
// those names.
func (s *Set) Sweep(node *Ledger, live iter.Seq[*Shape]) {
	used := make([]bool, len(s.names))
	s.shapes = make(map[string]*Shape)
	for shape := range live {
		if shape == nil {
			continue
		}
		s.shapes[shape.key()] = shape
		for _, n := range shape.needs {
			used[n.column] = true
		}
	}
	s.unused = s.unused[:0]
	for c := len(s.names) - 1; c >= node.Columns(); c-- {
		if !used[c] {
			delete(s.columns, s.names[c])
			s.names[c], s.unused = "", append(s.unused, Column(c))
		}
	}
	s.swept = len(s.shapes) + len(s.columns)
}

// addName interns a new name in the lowest unused column.
func (s *Set) addName(name string) Column {
	c := Column(len(s.names))
	if last := len(s.unused) - 1; last >= 0 {
		c, s.unused = s.unused[last], s.unused[:last]
		s.names[c] = name
	} else {
		s.names = append(s.names, name)
	}
	s.columns[name] = c
	return c
}

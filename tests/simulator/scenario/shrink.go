package scenario

import "slices"

// Shrink returns a smaller scenario that still fails. It removes faults, jobs, operations and options one at a time,
// until no removal keeps the failure, or fails has been called attempts times. It does not change s.
func Shrink(s *Scenario, attempts int, fails func(*Scenario) bool) *Scenario {
	for progress := true; progress; {
		progress = false
		for i := 0; attempts > 0; {
			candidate := s.clone()
			edits := candidate.edits()
			if i >= len(edits) {
				break
			}
			edits[i]()
			candidate.removeUnbound()
			if attempts--; fails(candidate) {
				s, progress = candidate, true
			} else {
				i++
			}
		}
	}
	return s
}

func (s *Scenario) clone() *Scenario {
	c := new(*s)
	c.Jobs, c.Faults = slices.Clone(s.Jobs), slices.Clone(s.Faults)
	for i := range c.Jobs {
		c.Jobs[i].Script = slices.Clone(c.Jobs[i].Script)
	}
	for o := range c.Ops() {
		o.Body, o.Args, o.Refs, o.Returns = slices.Clone(o.Body), slices.Clone(o.Args), slices.Clone(o.Refs),
			slices.Clone(o.Returns)
	}
	return c
}

// removals returns one edit for each element of a list, which removes that element.
func removals[T any](list *[]T) (edits []func()) {
	for i := range *list {
		edits = append(edits, func() { *list = slices.Delete(*list, i, i+1) })
	}
	return edits
}

// edits returns the ways to make the scenario smaller, the largest steps first. Only one of them may be applied.
func (s *Scenario) edits() []func() {
	edits := slices.Concat(removals(&s.Faults), removals(&s.Jobs))
	for i := range s.Jobs {
		edits = append(edits, removals(&s.Jobs[i].Script)...)
	}
	for o := range s.Ops() {
		edits = append(edits, removals(&o.Body)...)
	}
	for o := range s.Ops() {
		edits = slices.Concat(edits, removals(&o.Args), removals(&o.Refs), removals(&o.Returns))
		for _, option := range []*bool{&o.Stored, &o.Backpressure, &o.CPU, &o.Force, &o.Hard, &o.LargeState} {
			if *option {
				edits = append(edits, func() { *option = false })
			}
		}
	}
	return edits
}

// removeUnbound removes whatever names a variable that no operation defines.
func (s *Scenario) removeUnbound() {
	for before := -1; ; {
		defined := map[Var]bool{0: true}
		for o := range s.Ops() {
			defined[o.ID] = true
		}
		if len(defined) == before {
			return
		}
		before = len(defined)
		unbound := func(v Var) bool { return !defined[v] }
		lacksTarget := func(o Op) bool { return unbound(o.Target) }
		s.Faults = slices.DeleteFunc(s.Faults, func(f Fault) bool { return unbound(f.Trigger) })
		for i := range s.Jobs {
			s.Jobs[i].Script = slices.DeleteFunc(s.Jobs[i].Script, lacksTarget)
		}
		for o := range s.Ops() {
			o.Body = slices.DeleteFunc(o.Body, lacksTarget)
			o.Args, o.Refs, o.Returns = slices.DeleteFunc(o.Args, unbound), slices.DeleteFunc(o.Refs, unbound),
				slices.DeleteFunc(o.Returns, unbound)
			if unbound(o.Group) {
				o.Group = 0
			}
		}
	}
}

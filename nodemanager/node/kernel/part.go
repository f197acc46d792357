package kernel

// Part is the place in a record for the state that one higher package keeps there. Only that package knows the type of
// the state, and it reaches the state through one function.
type Part struct{ state any }

// StateOf returns the state in a part, and creates it on first use. That needs the node's lock, unless the record is
// new.
func StateOf[T any](p *Part) *T {
	state, ok := p.state.(*T)
	if !ok {
		if p.state != nil {
			panic("invariant: a part of a record is used with two types")
		}
		state = new(T)
		p.state = state
	}
	return state
}

// StateIfAny returns the state in a part, or nil if StateOf has not created it.
func StateIfAny[T any](p *Part) *T {
	state, _ := p.state.(*T)
	return state
}

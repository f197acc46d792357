package reconstruction

// Actor is the state of an actor whose calls may have to be repeated. The zero value is ready to use.
type Actor struct {
	calls int // the calls that have lineage
	state State
}

// SpecRetained reports whether the actor is dead and its spec is retained. The caller must then call RetainSpec again whenever the
// lineage of one of the actor's calls is dropped.
func (a *Actor) SpecRetained() bool { return a.state == SpecRetained }

// RetainSpec decides whether the constructor's spec of a dead actor of the job is retained. replaceable means that a replacement actor
// may be created. If RetainSpec returns false, the caller must release the spec.
func (j *Job) RetainSpec(a *Actor, replaceable bool) bool {
	if a.calls > 0 && replaceable {
		j.step(&a.state, specNeeded)
	} else {
		j.step(&a.state, specUnneeded)
	}
	return a.SpecRetained()
}

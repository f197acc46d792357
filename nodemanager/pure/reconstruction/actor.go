package reconstruction

// Actor is the state of an actor whose calls may have to be repeated. The zero value is ready to use.
type Actor struct {
	calls  int // the calls that have lineage
	routes int // the routes, on any node, whose calls may have lineage
	state  State
}

// AddRoute records that the calls on one more route may have to be repeated. Their lineage is counted elsewhere.
func (a *Actor) AddRoute() { a.routes++ }

// RemoveRoute reverses AddRoute.
func (a *Actor) RemoveRoute() { a.routes-- }

// Needed reports whether a call of the actor may have to be repeated.
func (a *Actor) Needed() bool { return a.calls+a.routes > 0 }

// SpecRetained reports whether the actor is dead and its spec is retained. The caller must then call RetainSpec again
// whenever the lineage of one of the actor's calls is dropped, or a route is removed.
func (a *Actor) SpecRetained() bool { return a.state == SpecRetained }

// RetainSpec decides whether the constructor's spec of a dead actor of the job is retained. replaceable means that a
// replacement actor may be created. If RetainSpec returns false, the caller must release the spec.
func (j *Job) RetainSpec(a *Actor, replaceable bool) bool {
	if a.Needed() && replaceable {
		j.step(&a.state, specNeeded)
	} else {
		j.step(&a.state, specUnneeded)
	}
	return a.SpecRetained()
}

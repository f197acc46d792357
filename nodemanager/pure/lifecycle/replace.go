package lifecycle

// An actor whose code is replaced first finishes the calls that its executor has, and gets no further ones. The first
// incarnation of the new code is on trial until its constructor has returned. It takes no calls meanwhile, and it is
// not restarted, because the earlier code returns instead.

// replacement is an actor's part in that.
type replacement struct {
	callsHeld bool
	onTrial   bool
}

// CallsHeld reports whether the current incarnation gets no further calls.
func (r *replacement) CallsHeld() bool { return r.callsHeld }

// OnTrial reports whether the actor's new code has not started yet.
func (r *replacement) OnTrial() bool { return r.onTrial }

// SetOnTrial sets the result of OnTrial. The start of the incarnation clears it.
func (r *replacement) SetOnTrial(onTrial bool) { r.onTrial = onTrial }

// HoldCalls stops or resumes the sending of calls to the current incarnation of an actor.
func (r Routing) HoldCalls(a *Actor, held bool, now int64) {
	r.m.now, a.callsHeld = now, held
	r.m.sendCalls(a)
}

// AbandonConstructor stops waiting for a constructor that a remote executor has. TerminateActor then sends no kill,
// which that executor would apply to whichever incarnation it has by then.
func (r Routing) AbandonConstructor(a *Actor) {
	if t := a.CreationTask(); t.executor != nil && t.executor.remote {
		r.m.unassign(t)
	}
}

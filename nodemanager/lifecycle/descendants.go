package lifecycle

// RemoteOwner is a peer that forwards descendants of a detached actor. That work, and the work that it starts on this node, outlives the
// driver if the peer is still connected when the driver exits. A later loss of the peer stops nothing, because a detached actor may hold
// the refs and handles of that work.
type RemoteOwner struct{ lost bool }

// Lose records that the peer is disconnected.
func (o *RemoteOwner) Lose() { o.lost = true }

// Lost reports whether the peer is disconnected. The receiver is nil for work that depends on no peer.
func (o *RemoteOwner) Lost() bool { return o != nil && o.lost }

// ForwardedBy records that a task descends from a detached actor through a peer. It does nothing for a call, because the work that a call
// starts belongs to the called actor.
func (l *Machine) ForwardedBy(t *Task, o *RemoteOwner) {
	if t.Spec.Kind != Call {
		t.OutlivesDriver, l.extra(t).remoteOwner = true, o
	}
}

// SubmittedBy decides whether a task that an executor has submitted outlives the driver. parent is as for Executor.OutlivesDriver.
func (l *Machine) SubmittedBy(t *Task, x *Executor, parent *Task) {
	if o := x.RemoteOwner(parent); o != nil {
		l.ForwardedBy(t, o)
		return
	}
	t.OutlivesDriver = x.OutlivesDriver(t.Spec.Job, parent)
}

// CopyLifetime makes a reconstruction outlive the driver if the original task does.
func (l *Machine) CopyLifetime(run, original *Task) {
	run.OutlivesDriver = original.OutlivesDriver
	if o := original.remoteOwner(); o != nil {
		l.ForwardedBy(run, o)
	}
}

// RemoteOwner returns the peer on which the work that the executor submits from inside parent depends, or nil.
func (x *Executor) RemoteOwner(parent *Task) *RemoteOwner {
	if parent != nil {
		return parent.remoteOwner()
	}
	if len(x.actors) == 1 { // With several actors, the submitter is unknown.
		return x.actors[0].remoteOwner
	}
	return nil
}

// remoteOwner returns the peer on which the task depends, or nil. A constructor or a call depends on the same peer as its actor.
func (t *Task) remoteOwner() *RemoteOwner {
	switch {
	case t.actor != nil:
		return t.actor.remoteOwner
	case t.Extra != nil:
		return t.Extra.remoteOwner
	}
	return nil
}

// HasRemoteOwner reports whether the actor descends from a detached actor through a peer, and is not detached itself.
func (a *Actor) HasRemoteOwner() bool { return a.remoteOwner != nil }

// StopsWithDriver reports whether the exit of the driver would stop the actor now.
func (a *Actor) StopsWithDriver() bool { return !a.outlivesDriver || a.remoteOwner.Lost() }

// StopsWithDriver reports whether the exit of the driver would stop the task now. A constructor or a call stops with its actor.
func (t *Task) StopsWithDriver() bool {
	if t.actor != nil {
		return t.actor.StopsWithDriver()
	}
	return !t.OutlivesDriver || t.remoteOwner().Lost()
}

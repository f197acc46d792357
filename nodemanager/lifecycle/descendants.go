package lifecycle

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// RemoteOwner is a peer that forwards descendants of a detached actor. That work, and the work that it starts on this node, outlives the
// driver only while the peer is connected. Otherwise nobody could ever stop it.
type RemoteOwner struct {
	hasWork bool // the peer has forwarded such work
	lost    bool
}

// isLost reports whether the peer is disconnected. The receiver is nil for work that depends on no peer.
func (o *RemoteOwner) isLost() bool { return o != nil && o.lost }

// Lose records that the peer is disconnected. It reports whether the node manager must call StopOrphans, because the driver has already
// exited.
func (o *RemoteOwner) Lose(j *Job) bool {
	o.lost = true
	return o.hasWork && j.driverless && !j.ended
}

// ForwardedBy records that a task descends from a detached actor through a peer. It does nothing for a call, because the work that a call
// starts belongs to the called actor.
func (l *Machine) ForwardedBy(t *Task, o *RemoteOwner) {
	if t.Spec.Kind != Call {
		t.OutlivesDriver, l.extra(t).remoteOwner, o.hasWork = true, o, true
	}
}

// SubmittedBy decides whether a task that an executor has submitted outlives the driver. parent is as for Executor.OutlivesDriver.
func (l *Machine) SubmittedBy(t *Task, x *Executor, parent *Task) {
	if o := x.remoteOwner(parent); o != nil {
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

// remoteOwner returns the peer on which the work that the executor submits from inside parent depends, or nil.
func (x *Executor) remoteOwner(parent *Task) *RemoteOwner {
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
func (a *Actor) StopsWithDriver() bool { return !a.outlivesDriver || a.remoteOwner.isLost() }

// StopsWithDriver reports whether the exit of the driver would stop the task now. A constructor or a call stops with its actor.
func (t *Task) StopsWithDriver() bool {
	if t.actor != nil {
		return t.actor.StopsWithDriver()
	}
	return !t.OutlivesDriver || t.remoteOwner().isLost()
}

// StopOrphans stops those of the actors and function tasks whose RemoteOwner is lost.
func (l *Machine) StopOrphans(actors []*Actor, tasks []*Task, gone *mobulav1.ErrorValue, now int64) {
	actors = slices.DeleteFunc(actors, func(a *Actor) bool { return !a.remoteOwner.isLost() })
	tasks = slices.DeleteFunc(tasks, func(t *Task) bool { return !t.remoteOwner().isLost() })
	l.OwnerGone(actors, tasks, gone, now)
}

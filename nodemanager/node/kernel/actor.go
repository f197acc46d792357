package kernel

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/pure/errorreason"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/reconstruction"
)

// Actor is the node's record of an actor. The embedded lifecycle.Actor holds its state and its queue of calls.
type Actor struct {
	lifecycle.Actor
	ID        id.Actor
	Name      string
	Namespace string
	Template  *Template
	Job       *Job
	// The first run of the constructor, whose result is Handle; nil if another node owns the actor.
	Creation    *Task
	Handle      *ownership.Object // the actor can be called while this object is held
	LastWorker  *Worker           // the latest worker that hosted the actor, for listings
	Traceparent string            // the span of the creation, to which the spans of calls are linked
	Recorded    uint64            // the number of this node's command that creates the actor's record, or 0

	Spec         ActorSpec
	Checkpoint   ActorCheckpoint
	Lineage      ActorLineage
	Alias        ActorAliases
	Placement    ActorPlacement
	AwaitingPull []PendingRun // calls whose arguments are being pulled, and the calls behind them

	DeathRecordedByPeer bool // another node reports the actor's death to the control plane
	DeathDelivered      bool // a call of a process other than the driver has failed with the actor's death
	Retained            bool // the node holds Handle, because the actor is detached
	Killed              bool // a client has killed the actor
	Persisted           bool // the actor is restorable, and its spec was offered to the control plane
	endRequested        bool // see NoteEndRequested
}

// ActorSpec is the spec of an actor's constructor. It is retained for restarts.
type ActorSpec struct {
	Raw  []byte
	Refs []*ownership.Object // held; the first Args of them are arguments
	Args uint16
	// Stored is set on a draining node once it knows that the control plane has all that another node needs to restart
	// the actor.
	Stored bool

	AwaitsInputs bool // the constructor waits until its large inputs are stored, and storing has not begun
	Written      bool // the control plane has a spec of the actor
}

// String names the actor in messages.
func (a *Actor) String() string { return a.Identity().String() }

// Identity returns the actor as errors identify it.
func (a *Actor) Identity() errorreason.Actor {
	return errorreason.Actor{ID: a.ID, Class: a.Template.Name, Name: a.Name}
}

// Detached reports whether the actor's own options make it outlive its driver.
func (a *Actor) Detached() bool {
	return a.Template.Options.GetLifetime() == mobulav1.Lifetime_LIFETIME_DETACHED
}

// IsRecorded reports whether the control plane gets a record of an actor.
func (a *Actor) IsRecorded() bool { return a.Name != "" || !a.Job.Transient() }

// OwnWorker returns the worker of a live actor that has a process to itself on this node, or nil.
func (a *Actor) OwnWorker() *Worker {
	if w := a.LastWorker; w != nil && w.Isolated && w.Session != nil && a.Executor() == &w.Executor {
		return w
	}
	return nil
}

// Callable reports whether an actor can take calls: it is not dead, it is not about to stop because it has no handles,
// and it would survive the loss of a host that it awaits.
func (a *Actor) Callable() bool {
	return a.State() != lifecycle.Dead && a.Handle.Live() && (!a.AwaitsHost() || a.MayRestart())
}

// NoteKill notes a client's request to kill the actor. Only a request that forbids a restart counts.
func (a *Actor) NoteKill(allowRestart bool) {
	if !allowRestart {
		a.Killed = true
		a.ExpectKill()
	}
}

// Reconstructible reports whether an actor that takes no more calls may be replaced. A named actor may not, because
// another actor may have the name by now. Nor may an actor with durable calls, whose state ends with it.
func (a *Actor) Reconstructible() bool {
	return a.Spec.Raw != nil && a.MayRestart() && a.Name == "" && !a.Killed && !a.Handle.Live() &&
		!a.Creation.ForwardedHere() && !a.HasDurableCalls()
}

// ActorLineage is an actor's part in the reconstruction of lost objects.
type ActorLineage struct {
	reconstruction.Actor
	HasRecord bool // the actor has a lineage record
}

// RecordAttempted notes whether a lineage record could be created for the actor.
func (l *ActorLineage) RecordAttempted(created bool) { l.HasRecord = created }

// ActorAliases relates the actors of get-if-exists creations to the actor that already had their name.
type ActorAliases struct {
	Target *Actor   // the actor that already had the name for which this actor asked
	Of     []*Actor // for a remote actor: the actors whose target it is
}

// BecomeAliasOf makes the actor stand for target, which already has the name for which the actor asked.
func (a *Actor) BecomeAliasOf(target *Actor) {
	a.Alias.Target = target
	if target.Remote() {
		target.Alias.Of = append(target.Alias.Of, a)
	}
}

// LeaveAliases removes an alias from the list of its target.
func (a *Actor) LeaveAliases() { a.Alias.Target.Alias.Of = Without(a.Alias.Target.Alias.Of, a) }

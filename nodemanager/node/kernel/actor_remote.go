package kernel

import (
	"cmp"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
)

// NewRemoteActor returns a record of an actor that another node owns.
func NewRemoteActor(aid id.Actor, j *Job, handle *ownership.Object, class string) *Actor {
	a := &Actor{ID: aid, Job: j, Handle: handle, Template: remoteTemplate(j, class, class)}
	a.InitRemote(a)
	return a
}

// remoteTemplate returns what stands for the template of a remote actor.
func remoteTemplate(j *Job, name, class string) *Template {
	return &Template{
		Job:     j,
		Name:    name,
		Kind:    mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR,
		Frame:   &mobulav1.Template{Class: class},
		Options: new(mobulav1.Options),
	}
}

// LacksClass reports whether the record of a remote actor was created by a frame that names no class, such as a kill.
func (a *Actor) LacksClass() bool { return a.Remote() && a.Template.Name == "" }

// LearnClass gives such a record the class that a lookup has found.
func (a *Actor) LearnClass(class string) {
	a.Template = remoteTemplate(a.Job, cmp.Or(class, "actor"), class)
}

// LearnIdentity records the id and the name that a remote actor's own node has reported.
func (a *Actor) LearnIdentity(aid id.Actor, name string) { a.ID, a.Name = aid, name }

// ActorPlacement is the state of an actor whose owner and host are different nodes.
type ActorPlacement struct {
	Host peerref.Ref // on the owner: the latest host whose link has closed
	Away peerref.Ref // on the owner: the node to which the latest constructor was sent; zero if it has stayed here
	// On a host that has become the owner: the earlier owner, whose death makes the actor an orphan.
	Creator peerref.Ref
	// On the owner: the host was drained or has not got the constructor, so the next restart does not count.
	spared   bool
	kill     bool // on the owner: a kill that allows a restart waits for the host
	claiming bool // on the host: this node has asked to become the owner
	declined bool // on the host: the owner will create the actor elsewhere

	replaced  bool // the control plane finds the actor a new owner, because its code is being replaced
	replacing bool // this is a creation with the option replace, which has found an actor with its name
}

// NoteReplaced notes that the actor goes on without this node's record, which is about to die.
func (a *Actor) NoteReplaced() { a.Placement.replaced, a.DeathRecordedByPeer = true, true }

// WasReplaced reports whether NoteReplaced has been called.
func (a *Actor) WasReplaced() bool { return a.Placement.replaced }

// NoteReplacing notes that a creation replaces the code of another actor, and so never becomes an actor itself.
func (a *Actor) NoteReplacing() { a.Placement.replacing = true }

// IsReplacing reports whether NoteReplacing has been called.
func (a *Actor) IsReplacing() bool { return a.Placement.replacing }

// NoteAway notes the other node that has got the actor's latest constructor, or the zero value.
func (a *Actor) NoteAway(host peerref.Ref) { a.Placement.Away = host }

// IsAway reports whether the owner has sent the latest constructor to another node.
func (a *Actor) IsAway() bool { return a.Placement.Away.Node != id.Node{} }

// NoteHost notes the peer that ran the actor when their link closed.
func (a *Actor) NoteHost(host peerref.Ref) { a.Placement.Host = host }

// NoteHostLost notes whether the restart after the loss of the host is not counted. That restart also replaces a kill
// that has waited.
func (a *Actor) NoteHostLost(spared bool) { a.Placement.spared, a.Placement.kill = spared, false }

// TakeCauseKind returns why the current incarnation has died. A drain explains only one death, and never the final one.
func (a *Actor) TakeCauseKind(final bool) mobulav1.CauseKind {
	drained := a.Placement.spared
	a.Placement.spared = false
	if drained && !final {
		return mobulav1.CauseKind_CAUSE_KIND_DRAINED
	}
	return mobulav1.CauseKind_CAUSE_KIND_CRASHED
}

// DelayKill makes a kill that allows a restart wait until the actor's host is found.
func (a *Actor) DelayKill() { a.Placement.kill = true }

// TakeKill reports whether a kill has waited, and forgets it.
func (a *Actor) TakeKill() (waited bool) {
	waited, a.Placement.kill = a.Placement.kill, false
	return waited
}

// BeginHandover notes that this node asks to become the actor's owner. It returns false if such a claim has no answer
// yet.
func (a *Actor) BeginHandover() (first bool) {
	first, a.Placement.claiming = !a.Placement.claiming, true
	return first
}

// EndHandover notes the answer to that claim.
func (a *Actor) EndHandover() { a.Placement.claiming = false }

// NoteCreator notes the node whose death makes the actor an orphan, or the zero value.
func (a *Actor) NoteCreator(creator peerref.Ref) { a.Placement.Creator = creator }

// IsDeclinedBy reports whether an error means only that this node could not start the actor. Its owner then creates it
// elsewhere.
func (a *Actor) IsDeclinedBy(e *mobulav1.ErrorValue) bool {
	return a.Creation.ForwardedHere() && a.LastWorker == nil && a.CreationTask() == &a.Creation.Task &&
		a.Creation.Stopped() == nil && Declines(e)
}

// ReturnsToOwner reports whether the actor's handle and its calls must outlast an error of its constructor.
func (a *Actor) ReturnsToOwner(e *mobulav1.ErrorValue) bool {
	return a.State() != lifecycle.Dead && !a.OnTrial() && a.IsDeclinedBy(e)
}

// Decline notes that the actor's owner will create it elsewhere.
func (a *Actor) Decline() { a.Placement.declined, a.DeathRecordedByPeer = true, true }

// WasDeclined reports whether Decline has been called.
func (a *Actor) WasDeclined() bool { return a.Placement.declined }

// LeaveDeathToPeer keeps this node from reporting the actor's death to the control plane. Another node reports the
// death, or creates the actor again.
func (a *Actor) LeaveDeathToPeer() { a.DeathRecordedByPeer = true }

// MayRunElsewhere reports whether the actor is dead only as far as this node knows. It has stopped because this node
// lost its owner or its job, and another node may restart it. Or this node has released it, and it runs until its host
// has no handle either. Or its code is being replaced. Or this node has declined it.
func (a *Actor) MayRunElsewhere() bool {
	if a.Remote() || a.State() != lifecycle.Dead {
		return false
	}
	death := a.Death()
	cutOff := death.GetKind() == mobulav1.ErrorKind_ERROR_KIND_SESSION_CLOSED ||
		death.GetKind() == mobulav1.ErrorKind_ERROR_KIND_NODE_LOST ||
		death.GetReason() == mobulav1.ErrorReason_ERROR_REASON_ACTOR_OWNER_DIED
	return a.LivesRemotely() || a.WasReplaced() || a.WasDeclined() ||
		cutOff && a.Movable() && !a.Killed && a.Job.DriverLink != nil
}

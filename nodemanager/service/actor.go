package service

import (
	"cmp"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/errorreason"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/ownertransfer"
	"github.com/mobula-dev/mobula/nodemanager/peerref"
	"github.com/mobula-dev/mobula/nodemanager/reconstruction"
)

// actor is the node's record of an actor. The embedded lifecycle.Actor holds its state and its queue of calls.
type actor struct {
	lifecycle.Actor
	id        id.Actor
	name      string
	namespace string
	tmpl      *template
	job       *job
	// The first run of the constructor, whose result is handle; nil if another node owns the actor.
	creation    *task
	handle      *ownership.Object // the actor can be called while this object is held
	lastWorker  *worker           // the latest worker that hosted the actor, for listings
	traceparent string            // the span of the creation, to which the spans of calls are linked

	spec         actorSpec
	checkpoint   actorCheckpoint
	lineage      actorLineage
	alias        actorAliases
	placement    actorPlacement
	awaitingPull []pendingRun // calls whose arguments are being pulled, and the calls behind them

	deathRecordedByPeer bool // another node reports the actor's death to the control plane
	retained            bool // the node holds handle, because the actor is detached
	killed              bool // a client has killed the actor
	persisted           bool // the actor is durable, and its spec was offered to the control plane
}

// actorSpec is the spec of an actor's constructor. It is retained for restarts.
type actorSpec struct {
	raw  []byte
	refs []*ownership.Object // held; the first args of them are arguments
	args uint16
	// stored is set on a draining node once it knows that the control plane has all that another node needs to restart
	// the actor.
	stored bool

	code       *mobulav1.StoredCode // set once the control plane has the actor's large code
	awaitsCode bool                 // the constructor waits for that, and storing has not begun
	codeIsNew  bool                 // this node has stored the code, with an incomplete spec
}

// actorPlacement is the state of an actor whose owner and host are different nodes.
type actorPlacement struct {
	host peerref.Ref // on the owner: the latest host whose link has closed
	away id.Node     // on the owner: the node to which the latest constructor was sent; zero if it has stayed here
	// On a host that has become the owner: the earlier owner, whose death makes the actor an orphan.
	creator peerref.Ref
	// On the owner: the host was drained or has not got the constructor, so the next restart does not count.
	spared   bool
	kill     bool // on the owner: a kill that allows a restart waits for the host
	claiming bool // on the host: this node has asked to become the owner
	declined bool // on the host: the owner will create the actor elsewhere
}

// actorCheckpoint is the state that an actor has saved.
type actorCheckpoint struct {
	saved   *ownership.Object // the latest checkpoint whose bytes are on this node, or nil
	pulling bool              // the bytes of a newer checkpoint are being pulled
	next    *ownership.Object // the checkpoint to pull after that, or nil
}

// actorLineage is an actor's part in the reconstruction of lost objects.
type actorLineage struct {
	reconstruction.Actor
	hasRecord bool // the actor has a lineage record
}

// recordAttempted notes the lineage record that was created for the actor. r is nil if none could be created.
func (l *actorLineage) recordAttempted(r *ownertransfer.Record) { l.hasRecord = r != nil }

// recordRevoked notes that no new owner will restart the actor from its lineage record.
func (l *actorLineage) recordRevoked() { l.hasRecord = false }

// actorOf returns the record of a lifecycle actor, or nil if a is nil.
func actorOf(a *lifecycle.Actor) *actor {
	if a == nil {
		return nil
	}
	record, ok := a.Record.(*actor)
	if !ok {
		panic(fmt.Sprintf("invariant: the record of an actor is a %T", a.Record))
	}
	return record
}

// caller identifies a session to the lifecycle machine.
func (s *session) caller() lifecycle.Caller { return lifecycle.Caller{Session: uint32(s.id)} }

// caller returns the caller of a call whose spec is m. The reconstructions of one event have a caller of their own.
// Calls of the original caller and reconstructions of earlier events may already wait for their results on the actor's
// node.
func (t *task) caller(m *mobulav1.Submit) lifecycle.Caller {
	c := t.from.caller()
	if t.from.link != nil {
		c.Origin = m.GetCaller()
	}
	if t.original() != t {
		c.Origin = ^c.Origin ^ uint32(t.submitted)
	}
	return c
}

// earlierAttempt returns an attempt of a peer's call that could run at the same time as t, or nil. It has come over a
// link that has closed.
func (a *actor) earlierAttempt(t *task, m *mobulav1.Submit) *lifecycle.Task {
	if m.GetCallAttempt() > 1 && a.Capacity() > 1 {
		for _, call := range a.InFlight() {
			if taskBehind(call).id() == t.id() && !call.Done() {
				return call
			}
		}
	}
	return nil
}

// callerOf returns the caller of an unfinished call.
func callerOf(call *lifecycle.Task) lifecycle.Caller {
	t, m := taskBehind(call), new(mobulav1.Submit)
	if err := m.UnmarshalVTUnsafe(t.raw); err != nil {
		panic("invariant: decode a spec that was decoded before: " + err.Error())
	}
	return t.caller(m)
}

// callerNumber returns the number by which a peer tells a caller from others. If two callers share a number, their
// calls share one order.
func callerNumber(c lifecycle.Caller) uint32 {
	const oddMultiplier = 0x9e3779b1 // It spreads the small numbers of sessions over all bits.
	return c.Origin*oddMultiplier + c.Session
}

// detached reports whether the actor's own options make it outlive its driver.
func (a *actor) detached() bool {
	return a.tmpl.options.GetLifetime() == mobulav1.Lifetime_LIFETIME_DETACHED
}

// String names the actor in messages.
func (a *actor) String() string { return a.Identity().String() }

// Identity returns the actor as errors identify it.
func (a *actor) Identity() errorreason.Actor {
	return errorreason.Actor{ID: a.id, Class: a.tmpl.name, Name: a.name}
}

// leaveDeathToPeer keeps this node from reporting the actor's death to the control plane. Another node reports the
// death, or creates the actor again.
func (a *actor) leaveDeathToPeer() { a.deathRecordedByPeer = true }

// noteKill notes a client's request to kill the actor. Only a request that forbids a restart counts.
func (a *actor) noteKill(allowRestart bool) {
	if !allowRestart {
		a.killed = true
		a.ExpectKill()
	}
}

// noteHost notes the peer that ran the actor when their link closed.
func (a *actor) noteHost(host peerref.Ref) { a.placement.host = host }

// noteHostLost notes whether the restart after the loss of the host is not counted. That restart also replaces a kill
// that has waited.
func (a *actor) noteHostLost(spared bool) { a.placement.spared, a.placement.kill = spared, false }

// noteAway notes the other node that has got the actor's latest constructor, or the zero id.
func (a *actor) noteAway(host id.Node) { a.placement.away = host }

// isAway reports whether the owner has sent the latest constructor to another node.
func (a *actor) isAway() bool { return a.placement.away != id.Node{} }

// delayKill makes a kill that allows a restart wait until the actor's host is found.
func (a *actor) delayKill() { a.placement.kill = true }

// takeKill reports whether a kill has waited, and forgets it.
func (a *actor) takeKill() (waited bool) {
	waited, a.placement.kill = a.placement.kill, false
	return waited
}

// beginHandover notes that this node asks to become the actor's owner. It returns false if such a claim has no answer
// yet.
func (a *actor) beginHandover() (first bool) {
	first, a.placement.claiming = !a.placement.claiming, true
	return first
}

// endHandover notes the answer to that claim.
func (a *actor) endHandover() { a.placement.claiming = false }

// noteCreator notes the node whose death makes the actor an orphan, or the zero value.
func (a *actor) noteCreator(creator peerref.Ref) { a.placement.creator = creator }

// decline notes that the actor's owner will create it elsewhere.
func (a *actor) decline() { a.placement.declined, a.deathRecordedByPeer = true, true }

func (a *actor) wasDeclined() bool { return a.placement.declined }

// takeCauseKind returns why the current incarnation has died. A drain explains only one death, and never the final one.
func (a *actor) takeCauseKind(final bool) mobulav1.CauseKind {
	drained := a.placement.spared
	a.placement.spared = false
	if drained && !final {
		return mobulav1.CauseKind_CAUSE_KIND_DRAINED
	}
	return mobulav1.CauseKind_CAUSE_KIND_CRASHED
}

// newRemoteActor returns a record of an actor that another node owns.
func newRemoteActor(aid id.Actor, j *job, handle *ownership.Object, class string) *actor {
	a := &actor{id: aid, job: j, handle: handle, tmpl: remoteTemplate(j, class, class)}
	a.InitRemote(a)
	return a
}

// remoteTemplate returns what stands for the template of a remote actor.
func remoteTemplate(j *job, name, class string) *template {
	return &template{
		job:     j,
		name:    name,
		kind:    mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR,
		frame:   &mobulav1.Template{Class: class},
		options: new(mobulav1.Options),
	}
}

// lacksClass reports whether the record of a remote actor was created by a frame that names no class, such as a kill.
func (a *actor) lacksClass() bool { return a.Remote() && a.tmpl.name == "" }

// learnClass gives such a record the class that a lookup has found.
func (a *actor) learnClass(class string) {
	a.tmpl = remoteTemplate(a.job, cmp.Or(class, "actor"), class)
}

// learnIdentity records the id and the name that a remote actor's own node has reported.
func (a *actor) learnIdentity(aid id.Actor, name string) { a.id, a.name = aid, name }

// mayRunElsewhere reports whether the actor is dead only as far as this node knows. It has stopped because this node
// lost its owner or its job, and another node may restart it. Or this node has released it, and it runs until its host
// has no handle either.
func (a *actor) mayRunElsewhere() bool {
	if a.Remote() || a.State() != lifecycle.Dead {
		return false
	}
	death := a.Death()
	cutOff := death.GetKind() == mobulav1.ErrorKind_ERROR_KIND_SESSION_CLOSED ||
		death.GetKind() == mobulav1.ErrorKind_ERROR_KIND_NODE_LOST ||
		death.GetReason() == mobulav1.ErrorReason_ERROR_REASON_ACTOR_OWNER_DIED
	return a.LivesRemotely() || cutOff && a.Movable() && !a.killed && a.job.driverLink != nil
}

package service

import (
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/life"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// actor is the node's record of one of its actors. Its life is life.Actor.
type actor struct {
	life.Actor
	id          id.Actor
	tmpl        *template
	job         *job
	creation    *task               // the first creation: its result is the handle's object; nil when the actor lives at another node
	handle      *ownership.Object   // while it is held the actor can be called
	spec        []byte              // of the creation, kept for restarts
	specRefs    []*ownership.Object // what the spec needs, kept for restarts
	specArgs    uint16
	saved       *ownership.Object // the state that the actor saved last, or nil
	newest      *ownership.Object // one that it has saved since, and that has not come from the node where it lives
	saving      bool              // one is on its way
	arriving    []run             // calls whose arguments are on their way here, and those after them
	home        *worker           // the latest in which it lived, for listings
	mourned     bool              // its death is for another node to record
	retained    bool              // the node holds its handle, because it is detached
	drained     bool              // the node where it lived was drained: its restart does not count
	killed      bool              // somebody has asked for its end
	bequeathed  bool              // it has a will
	recorded    bool              // it is detached, and how it is made was offered to the control plane
	dormant     bool              // it is dead, and its spec is kept for a double
	lineages    int               // of its calls
	name        string
	namespace   string
	alias       *actor   // the actor of that name that existed before
	aliases     []*actor // of one that is another node's: those whose alias it is
	before      *actor   // as clients here called it while another node was to have it made, until the last of those calls has ended
	traceparent string   // of the creation, to which calls are linked
}

// actorOf is the node's record of an actor, nil for none.
func actorOf(a *life.Actor) *actor {
	if a == nil {
		return nil
	}
	record, ok := a.Record.(*actor)
	if !ok {
		panic(fmt.Sprintf("invariant: the record of an actor is a %T", a.Record))
	}
	return record
}

// createActor enters an actor and schedules its constructor.
func (n *Node) createActor(t *task) {
	before := n.actors[t.id()]
	if before != nil && before.State() != life.Dead && (t.from.link == nil || !before.Foreign()) {
		n.fail(t, t.invalid("the task's id is that of an actor that has not ended"))
		return
	}
	o := t.tmpl.options
	a := &actor{
		id: t.id(), tmpl: t.tmpl, job: t.tmpl.job, creation: t, handle: t.object(), name: o.GetName(), namespace: o.GetNamespace(),
	}
	a.Init(&t.Task, a)
	if before != nil && before.State() != life.Dead {
		a.before = before
	}
	a.tmpl.uses++
	if a.namespace == "" {
		a.namespace = a.job.namespace
	}
	n.actors[a.id] = a
	if a.detached() {
		a.retained = true
		n.dir.Retain(a.handle)
	}
	if a.MayRestart() {
		a.spec, a.specRefs, a.specArgs = t.raw, append([]*ownership.Object(nil), t.refs...), t.Args
		for _, r := range a.specRefs {
			n.dir.Retain(r)
		}
		a.takeCheckpoint()
	}
	switch {
	case t.from.link != nil || t.HasRun(): // the node that has it made, or had, has recorded it, and claimed its name
		n.schedule(t)
	case a.name != "":
		n.claimName(a)
	default:
		n.recordActor(a, nil)
		n.schedule(t)
	}
}

// callActor queues a call.
func (n *Node) callActor(s *session, t *task, actorID []byte) {
	aid, err := id.FromBytes[id.Actor](actorID)
	if err != nil {
		n.fail(t, t.invalid(err.Error()))
		return
	}
	a, handle := n.actors[aid], n.lookup(s, aid.Object(0))
	if a == nil && handle != nil {
		a = n.actorAbroad(aid, handle, t.tmpl.frame.GetClass())
	} else if a != nil && a.before != nil && s.link == nil {
		a = n.inTurn(a)
	}
	switch {
	case handle == nil:
		n.fail(t, unknownActor(aid))
		return
	case a == nil && handle.Value() != nil && handle.Value().Failed: // it could not even be entered: its options are refused
		cause := errorvalue.Decode(handle.Value().Encoded)
		n.fail(t, &mobulav1.ErrorValue{
			Kind: mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED, Message: "the actor was not made: " + cause.GetMessage(), Cause: cause,
			Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		})
		return
	case a == nil:
		n.fail(t, unknownActor(aid))
		return
	}
	if n.life.Call(&a.Actor, s.caller(), &t.Task, n.now) {
		n.dir.Retain(a.handle) // a call holds the actor until it is done
	}
	n.carry()
}

// inTurn returns what a client's call of an actor goes to that was made here after clients here had called it by way of the node that wanted it: the same
// way, until all those calls have ended. So none overtakes another.
func (n *Node) inTurn(a *actor) *actor {
	if a.before.Waiting()+len(a.before.Flying()) > 0 {
		return a.before
	}
	n.life.Forgotten(&a.before.Actor)
	a.before = nil
	return a
}

// caller names a session for the life of actors.
func (s *session) caller() life.Caller { return life.Caller{Session: uint32(s.id)} }

// detached reports whether the actor outlives its driver by its own options.
func (a *actor) detached() bool {
	return a.tmpl.options.GetLifetime() == mobulav1.Lifetime_LIFETIME_DETACHED
}

// letGo drops the node's hold on a detached actor.
func (n *Node) letGo(a *actor) {
	if a.retained {
		a.retained = false
		n.dir.Drop(a.handle)
	}
}

// made takes note that an actor lives in a worker.
func (n *Node) made(a *actor, w *worker) {
	a.home = w
	a.Lane().Record = a
	n.recordAlive(a)
	n.recordLasting(a)
}

// forgetActor takes an actor out of the table, unless its id is another's by now.
func (n *Node) forgetActor(aid id.Actor, a *actor) {
	if n.actors[aid] == a {
		delete(n.actors, aid)
	}
}

// handleDropped is told when no handle of an actor and no call to it is left.
func (n *Node) handleDropped(a *actor) {
	if a != nil && a.before != nil {
		n.life.Forgotten(&a.before.Actor)
		a.before = nil
	}
	switch {
	case a == nil:
		return
	case a.alias != nil:
		n.forgetActor(a.id, a.alias)
		a.alias.aliases = without(a.alias.aliases, a)
		n.dir.Drop(a.alias.handle)
		return
	case a.State() == life.Dead:
		n.forgetActor(a.id, a)
		return
	}
	n.life.Unreachable(&a.Actor, n.now)
	n.carry()
}

// endActor makes an actor dead for good, and with kill the process that it has for itself.
func (n *Node) endActor(a *actor, death *mobulav1.ErrorValue, kill bool) {
	n.life.End(&a.Actor, death, kill, n.now)
	n.carry()
}

// actorEnded gives back what an actor held that is dead for good.
func (n *Node) actorEnded(a *actor, death *mobulav1.ErrorValue) {
	if a.Foreign() {
		return // it was that node's to say so
	}
	if o := a.creation.object(); o.Value() == nil {
		n.resolve(o, failedValue(n.describe(a.creation, a.DeathOf(mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED))))
	}
	n.revokeWill(a.job, a.handle.ID)
	if n.lasting(a) && !n.closed && !a.mourned {
		n.eraseLasting(a.id)
	}
	n.dropCheckpoint(&a.newest)
	n.dropSpec(a)
	if !a.Left() && !a.mourned {
		n.recordDeath(a, death, true)
		n.deadActors = appendBounded(n.deadActors, a)
	}
	if a.Unreachable() {
		n.forgetActor(a.id, a)
	}
	n.letGo(a)
	if a.creation.from.link != nil {
		n.deaths = append(n.deaths, departed{a, death})
	}
}

// remake runs the constructor of an actor's next incarnation.
func (n *Node) remake(a *actor) {
	if a.State() == life.Dead {
		return
	}
	t := &task{
		first: ownership.Object{ID: a.id.Object(0), CallSite: a.creation.first.CallSite}, tmpl: a.tmpl, from: a.creation.from,
		submitted: n.now, parent: a.creation.parent,
	}
	t.Init(&a.tmpl.life)
	t.Sched.Record = t
	t.raw, t.refs, t.Args = a.resumed()
	for _, r := range t.refs {
		n.dir.Retain(r)
	}
	a.job.charge(len(t.raw))
	a.job.count(t, 1)
	a.tmpl.uses++
	if l := t.from.link; l != nil {
		l.take(a.tmpl)
	}
	n.life.Remade(&a.Actor, &t.Task, n.now)
}

// String names the actor for people.
func (a *actor) String() string {
	if a.name != "" {
		return fmt.Sprintf("%s %q (%s)", a.tmpl.name, a.name, a.id)
	}
	return fmt.Sprintf("%s (%s)", a.tmpl.name, a.id)
}

// unknownActor is the outcome of a call to an actor that the node does not have.
func unknownActor(aid id.Actor) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED, Message: fmt.Sprintf("actor %s is not known to this node", aid),
		Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
	}
}

package service

import (
	"context"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/life"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// When a node is lost that has given refs to objects of its own, this one reads their wills and becomes their owner: it takes the values, runs the tasks, and
// makes the actors, of which the control plane must agree to each. Until then the objects are pending and calls wait.

// successionMax is how long that may wait for the control plane: the lost node may have been its leader.
const successionMax = 10 * time.Second

// succession is the taking over of what one lost node has left.
type succession struct {
	link    *link // nil for a detached actor
	cause   *mobulav1.ErrorValue
	lost    *session // of the link: what it held stays to the end, since wills may need it
	claimed []*ownership.Object
	wills   map[id.Object]*mobulav1.Will
	actors  map[id.Actor]uint32 // that were granted, with their next incarnations
	self    *session            // submits in the place of the lost node's tasks
	over    bool
}

// testate reports whether the other node of a link may have left wills to this one.
func (n *Node) testate(l *link) bool {
	return l != nil && l.gaveRefs && l != l.job.home && !l.job.Ended() && !n.closed
}

// succeed claims the objects of a node that is lost, and has their wills read.
func (n *Node) succeed(l *link, lost *session, cause *mobulav1.ErrorValue) {
	x := &succession{link: l, cause: cause, lost: lost, actors: make(map[id.Actor]uint32)}
	var wanted []id.Object
	for _, oid := range n.abroadAt(l) {
		o := n.abroad[oid].object
		f, ok := o.Maker.(*foreign)
		if !ok || !o.Live() {
			continue
		}
		delete(n.abroad, oid)
		f.asked, f.claimed = true, true
		if v := o.Value(); v != nil && v.Stored {
			n.dir.Lose(o)
			n.dir.Drop(o) // nobody here makes it
		}
		if a := n.strangerOf(o); a != nil {
			n.life.Suspend(&a.Actor, n.now)
		}
		if f.name != nil {
			n.refind(o, f.name, l, cause)
			continue
		}
		x.claimed, wanted = append(x.claimed, o), append(wanted, oid)
	}
	n.carry()
	n.aside(func() {
		ctx, cancel := context.WithTimeout(n.ctx, successionMax)
		defer cancel()
		if err := n.probate(ctx, x, wanted); err != nil && n.ctx.Err() == nil {
			n.log.Warn("what a lost node has left cannot be taken over: the control plane does not answer", "node", l.node, "error", err)
		}
		n.locked(func() { n.inherit(x) })
	})
}

// strangerOf returns the actor of another node whose handle an object is, if somebody here has called it.
func (n *Node) strangerOf(o *ownership.Object) *actor {
	if a := n.actors[o.ID.Task()]; a != nil && a.Foreign() && a.handle == o {
		return a
	}
	return nil
}

// probate reads the wills, and asks for the actors among them.
func (n *Node) probate(ctx context.Context, x *succession, wanted []id.Object) (err error) {
	for pause := recordRetry; ; pause = min(2*pause, recordRetryMax) {
		if x.wills, err = n.readWills(ctx, estate{x.link.job.id, x.link.node, n.id}, wanted); err == nil {
			break
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return err
		}
	}
	for oid, w := range x.wills {
		if m := x.template(w); m.GetKind() == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
			n.locked(func() { n.claimActor(x, oid.Task(), m) })
		}
	}
	return n.recorded(ctx)
}

// template returns the template of a task's will, or nil.
func (x *succession) template(w *mobulav1.Will) *mobulav1.Template {
	if len(w.GetSubmit()) == 0 {
		return nil
	}
	m, encoded := new(mobulav1.Template), x.wills[id.Object(w.GetNeeds()[:id.ObjectSize])].GetTemplate()
	if len(encoded) == 0 || m.UnmarshalVT(encoded) != nil {
		return nil
	}
	return m
}

// claimActor asks the control plane whether this node may make the next incarnation of an actor.
func (n *Node) claimActor(x *succession, aid id.Actor, m *mobulav1.Template) {
	c := &mobulav1.InheritActor{ActorId: aid[:], From: x.link.node[:], Node: n.nodeRef()}
	n.record(&mobulav1.Command{Kind: &mobulav1.Command_InheritActor{InheritActor: c}}, func(r *mobulav1.CommandResult, _ *mobulav1.ErrorValue) {
		switch {
		case r.GetCode() != mobulav1.ResultCode_RESULT_CODE_OK:
			n.log.Info("an actor of a lost node is not taken over", "class", m.GetClass(), "actor", aid, "reason", r.GetMessage())
		case x.over:
			n.forgoActor(x, aid, r.GetIncarnation())
		default:
			x.actors[aid] = r.GetIncarnation()
		}
	})
}

// forgoActor records that an actor which was granted is not made after all.
func (n *Node) forgoActor(x *succession, aid id.Actor, incarnation uint32) {
	n.record(&mobulav1.Command{Kind: &mobulav1.Command_MarkActorDead{MarkActorDead: &mobulav1.MarkActorDead{
		ActorId: aid[:], Incarnation: incarnation, NoRestart: true,
		Cause: &mobulav1.Cause{Kind: mobulav1.CauseKind_CAUSE_KIND_NODE_LOST, Message: x.cause.GetMessage(), Node: n.nodeRef()},
	}}}, nil)
}

// inherit carries out the wills. What has none is lost.
func (n *Node) inherit(x *succession) {
	j := x.link.job
	x.over, x.self = true, n.standIn(j)
	for _, o := range x.claimed {
		if f, ok := o.Maker.(*foreign); ok && f.stopped {
			delete(x.wills, o.ID)
		}
	}
	for _, o := range x.claimed {
		if o.Live() && !j.Ended() && !n.closed {
			n.enact(x, o.ID)
		}
	}
	for _, o := range x.claimed {
		n.disclaim(o, x.link, x.cause)
	}
	for aid, incarnation := range x.actors {
		n.forgoActor(x, aid, incarnation)
	}
	n.dir.SessionGone(x.self.id)
	n.templatesGone(x.lost)
	n.dir.SessionGone(x.lost.id)
}

// disclaim gives an object up, and its actor, unless it has found an owner.
func (n *Node) disclaim(o *ownership.Object, lost *link, cause *mobulav1.ErrorValue) {
	f, ok := o.Maker.(*foreign)
	if !ok || !f.claimed {
		return
	}
	f.claimed = false
	if a := n.strangerOf(o); a != nil {
		n.life.Unclaimed(&a.Actor, cause, n.now)
		n.carry()
	}
	if o.Live() && o.Value() == nil {
		n.lose(o, lostWith(o, lost, cause))
	}
}

// standIn returns a session without a client, in whose name the node submits. Whoever has asked for it drops its holds.
func (n *Node) standIn(j *job) *session {
	n.nextSession++
	return &session{id: n.nextSession, job: j}
}

// enact carries out the will of an object unless that is here, after those that it needs, and reports whether it is here or on its way.
func (n *Node) enact(x *succession, oid id.Object) bool {
	w, o := x.wills[oid], n.dir.Lookup(oid)
	if len(w.GetTemplate()) > 0 {
		return n.enactNeeds(x, w)
	}
	here := o != nil && !vacant(o)
	if w == nil || here && x.actors[oid.Task()] == 0 {
		return here
	}
	delete(x.wills, oid) // each is tried once
	switch m := x.template(w); {
	case !n.enactNeeds(x, w):
		return false
	case m != nil:
		return n.enactTask(x, oid.Task(), m, w.GetSubmit())
	default:
		return n.enactValue(x, oid, w.GetValue())
	}
}

func (n *Node) enactNeeds(x *succession, w *mobulav1.Will) bool {
	for need := range slices.Chunk(w.GetNeeds(), id.ObjectSize) {
		if !n.enact(x, id.Object(need)) {
			return false
		}
	}
	return true
}

// claimed reports whether the owner of an object is lost, and its wills are being read.
func claimed(o *ownership.Object) bool {
	f, ok := o.Maker.(*foreign)
	return ok && f.claimed
}

// vacant reports whether an object waits for that.
func vacant(o *ownership.Object) bool { return claimed(o) && o.Value() == nil }

func (n *Node) enactValue(x *succession, oid id.Object, encoded []byte) bool {
	v, err := n.value(x.self, oid, encoded)
	if err != nil {
		return false
	}
	o, err := n.enterPut(x.self, oid, 0)
	if err == nil {
		n.resolve(o, v)
	}
	return err == nil
}

// enactTask submits a task of the lost node once more, or makes its actor.
func (n *Node) enactTask(x *succession, tid id.Task, m *mobulav1.Template, spec []byte) bool {
	if env := m.GetOptions().GetRuntimeEnv(); env != "" {
		m.Options.RuntimeEnv = n.localize(env)
	}
	tmpl := n.intern(x.self, m)
	tmpl.uses++
	defer n.unuse(tmpl)
	if tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		return n.enactActor(x, tid, tmpl, spec)
	}
	for i := range tmpl.returns {
		if o := n.dir.Lookup(tid.Object(i)); o != nil && o.Value() == nil && !vacant(o) {
			return false // somebody else makes it
		}
	}
	n.log.Info("a task runs again, because its owner was lost", "function", tmpl.name, "task", tid)
	return n.resubmit(x.self, tmpl, spec, 2) != nil
}

// enactActor makes the next incarnation of an actor, which gets the calls that wait.
func (n *Node) enactActor(x *succession, aid id.Actor, tmpl *template, spec []byte) bool {
	before, handle := n.actors[aid], n.dir.Lookup(aid.Object(0))
	if x.actors[aid] == 0 || before != nil && !before.Foreign() && before.State() != life.Dead {
		return false
	}
	if handle != nil {
		if f, ok := handle.Maker.(*foreign); !ok || f.stopped || n.abroad[handle.ID] != nil && x.link != nil {
			return false
		}
		n.leaveAbroad(handle.ID)
	}
	if before != nil && before.State() == life.Alive { // it is reached by way of a node that has not noticed the loss
		n.life.Suspend(&before.Actor, n.now)
	}
	delete(n.actors, aid)
	t := n.resubmit(x.self, tmpl, spec, x.actors[aid])
	if t == nil || t.actor() == nil {
		if before != nil {
			n.life.Unclaimed(&before.Actor, x.cause, n.now)
			n.carry()
		}
		return false
	}
	n.log.Info("an actor is made again, because its owner was lost", "actor", t.actor().String())
	delete(x.actors, aid)
	if before != nil {
		n.passCalls(before, t.actor(), tmpl.options, x.cause)
	}
	return true
}

// resubmit enters a task for a stand-in, as an attempt or an incarnation. It returns nil for a spec that cannot be read.
func (n *Node) resubmit(s *session, tmpl *template, spec []byte, attempt uint32) *task {
	m := new(mobulav1.Submit)
	if m.UnmarshalVT(spec) != nil || len(m.GetTaskId()) != id.TaskSize {
		return nil
	}
	t := &task{first: ownership.Object{ID: id.Task(m.GetTaskId()).Object(0)}, tmpl: tmpl, from: s, raw: spec, submitted: n.now}
	t.Sched.Record = t
	t.Init(&tmpl.life)
	t.Remakes(attempt)
	if n.enter(s, t, 0) != nil {
		return nil
	}
	m.TimeoutNs = 0
	n.start(s, t, m)
	return t
}

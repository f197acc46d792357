package service

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/life"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// An actor of another node has a record here while somebody here can call it. Its calls wait here for their arguments, in each caller's order, and go there in
// that order; all else is decided there.

// actorAbroad returns the record of an actor whose handle came from another node, nil when the actor is none of that.
func (n *Node) actorAbroad(aid id.Actor, handle *ownership.Object, class string) *actor {
	f, ok := handle.Maker.(*foreign)
	var at *life.Executor
	if x := n.abroad[handle.ID]; x != nil && x.link.session != nil {
		at = &x.link.Executor
	}
	if !ok || at == nil && !f.claimed {
		return nil
	}
	a := &actor{id: aid, job: f.job, handle: handle, tmpl: &template{
		job: f.job, name: class, kind: mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR, frame: &mobulav1.Template{Class: class}, options: new(mobulav1.Options),
	}}
	a.InitForeign(at, a)
	n.actors[aid] = a
	return a
}

// strangerDropped forgets the actor of a handle that came from another node, when nobody here has the handle any more.
func (n *Node) strangerDropped(o *ownership.Object) {
	if a := n.actors[o.ID.Task()]; a != nil && a.handle == o {
		n.life.Forgotten(&a.Actor)
		n.forgetActor(a.id, a)
	}
}

// endAway has another node end an actor that it has for this one.
func (n *Node) endAway(l *link, aid id.Actor) {
	n.send(l.session, mobulav1.FrameKind_FRAME_KIND_KILL_ACTOR, &mobulav1.KillActor{ActorId: aid[:], NoRestart: true})
}

// killAbroad passes the end of an actor on to the node where it lives, and reports whether that is another one.
func (n *Node) killAbroad(s *session, m *mobulav1.KillActor, aid id.Actor) bool {
	x := n.abroad[aid.Object(0)]
	if x == nil || x.link == s.link || n.lookup(s, aid.Object(0)) == nil {
		return false
	}
	if a := n.actors[aid]; a == nil || a.State() != life.Dead {
		n.send(x.link.session, mobulav1.FrameKind_FRAME_KIND_KILL_ACTOR, m)
	}
	return true
}

// restarts takes note that an actor makes a new start, and tells the node that had it made: should this one be lost, that one goes on from there.
func (n *Node) restarts(a *actor, cause *mobulav1.ErrorValue) {
	n.recordDeath(a, cause, false)
	if l := a.creation.from.link; l != nil {
		n.send(l.session, mobulav1.FrameKind_FRAME_KIND_ACTOR_GONE, &mobulav1.ActorGone{ActorId: a.id[:], Incarnation: a.Incarnation() + 1})
	}
}

// departed is an actor that was made for another node and is dead for good.
type departed struct {
	actor *actor
	death *mobulav1.ErrorValue
}

// tellDeaths tells other nodes which of the actors that they had made here are dead. The outcomes of their calls are sent by now.
func (n *Node) tellDeaths() {
	for _, d := range n.deaths {
		if s := d.actor.creation.from.link.session; s != nil && !n.closed {
			n.send(s, mobulav1.FrameKind_FRAME_KIND_ACTOR_GONE, &mobulav1.ActorGone{ActorId: d.actor.id[:], Incarnation: d.actor.Incarnation(), Death: d.death})
		}
	}
	clear(n.deaths)
	n.deaths = n.deaths[:0]
}

// onActorGone hears of the restart or the death of an actor that this node had made at another one.
func (n *Node) onActorGone(s *session, m *mobulav1.ActorGone) error {
	aid, err := id.FromBytes[id.Actor](m.GetActorId())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	a := n.actors[aid]
	if a == nil || a.Foreign() || a.Executor() != &s.link.Executor {
		return nil
	}
	if m.GetIncarnation() > a.Incarnation() {
		a.Lived(m.GetIncarnation())
	}
	if m.GetDeath() != nil {
		a.mourned = true
		n.endActor(a, m.GetDeath(), false)
	}
	return nil
}

package service

import (
	"fmt"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/life"
)

// cancelGrace is how long a running task that was cancelled may take to return before it is abandoned.
const cancelGrace = time.Second

// interruptGrace is the same for Python, where the function gets a KeyboardInterrupt and may clean up.
const interruptGrace = 5 * time.Second

func (n *Node) onCancel(s *session, m *mobulav1.Cancel) error {
	oid, err := id.ObjectFromBytes(m.GetObjectId())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	if o := n.lookup(s, oid); o != nil {
		switch maker := o.Maker.(type) {
		case *task:
			n.cancel(maker.latest(), m.GetForce(), m.GetRecursive())
		case *item:
			n.cancel(maker.task.latest(), m.GetForce(), m.GetRecursive())
		case *foreign:
			maker.stopped = maker.stopped || o.Value() == nil
			if x := n.abroad[oid]; x != nil && o.Value() == nil {
				n.send(x.link.session, mobulav1.FrameKind_FRAME_KIND_CANCEL, m)
			}
		}
	}
	return nil
}

// cancel ends a task, and with recursive those that it submitted.
func (n *Node) cancel(t *task, force, recursive bool) {
	if recursive && t.Run != 0 {
		parent := t.Run
		for _, c := range slices.Clone(n.children[parent]) {
			n.cancel(c, force, true)
		}
	}
	if t.Done() || t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		return
	}
	if force && t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		force = false // an actor is killed by Kill, not by cancelling one of its calls
	}
	n.stopTask(t, &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_CANCELLED, Message: t.tmpl.name + " was cancelled",
	}, force)
}

// stopTask ends a task with an error: at once when it has not begun; when its worker returns it, or after a grace, when it runs.
func (n *Node) stopTask(t *task, e *mobulav1.ErrorValue, force bool) {
	n.life.Stop(&t.Task, e, force, n.now)
	n.carry()
}

func (n *Node) onKillActor(s *session, m *mobulav1.KillActor) error {
	aid, err := id.FromBytes[id.Actor](m.GetActorId())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	a, handle := n.actors[aid], n.lookup(s, aid.Object(0))
	if handle == nil || claimed(handle) && !m.GetNoRestart() {
		return nil
	}
	if f, ok := handle.Maker.(*foreign); ok && m.GetNoRestart() {
		if f.stopped = true; f.name != nil { // its node may be lost already
			n.eraseLasting(aid)
		}
	} else if a != nil && m.GetNoRestart() {
		a.killed = true
	}
	if n.killAbroad(s, m, aid) || a == nil || a.State() == life.Dead {
		return nil
	}
	n.life.KillActor(&a.Actor, &mobulav1.ErrorValue{Message: fmt.Sprintf("actor %s was killed", a)}, !m.GetNoRestart(), n.now)
	n.carry()
	return nil
}

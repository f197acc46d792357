package service

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// A place that this node has promised is not reserved: an actor or a placement group may take the resources while the task is on its way. What came from
// another node is not passed on, so it goes back there, and waits where any node that has room can get it.

// declineQueued returns the queued tasks of a class to the nodes that have sent them.
func (n *Node) declineQueued(c *scheduler.Class) {
	for _, s := range c.Job().Tasks(func(other *scheduler.Class) bool { return other == c }) {
		if t := taskOf(s); s.State() == scheduler.Queued && t.returnable() {
			n.decline(t, "actors or placement groups hold what it needs")
		}
	}
}

// returnable reports whether a task of another node has left no trace here: it has not run, and nobody here has the handle of an actor that it makes.
func (t *task) returnable() bool {
	if t.tmpl.kind != mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		return !t.HasRun()
	}
	a := t.actor()
	if a == nil || a.creation != t || a.handle != &t.first {
		return false
	}
	sessions, internal := a.handle.Holders()
	if a.retained {
		internal--
	}
	return len(sessions) == 1 && internal == 1 // the other node, and the task itself
}

// decline tells the node that has sent a task that it does not run here.
func (n *Node) decline(t *task, why string) {
	if a := t.actor(); a != nil && t.returnable() {
		a.mourned = true // it is not dead: it will live elsewhere
		n.forgetActor(a.id, a)
	}
	n.fail(t, &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE, Message: "the node cannot run it: " + why, Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
	})
}

// declined has a task wait here again that another node has not begun. One that lacked resources is asked for places anew; one that could not start it gets no
// more of its kind.
func (n *Node) declined(l *link, t *task, e *mobulav1.ErrorValue) {
	if p := l.places[t.tmpl]; e.GetKind() == mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE {
		p.total, p.told, p.next = 0, true, n.now+int64(vacancyPause)
	} else {
		p.declined = true
		n.log.Warn("another node cannot run this: it does not go there again", "node", l.node, "function", t.tmpl.name, "reason", e.GetMessage())
	}
	n.life.Declined(&t.Task, n.now)
	n.carry()
}

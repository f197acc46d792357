package service

import (
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
)

// Nodes tell each other how many tasks of a template they take, so that what would wait waits where it was submitted, and goes to whoever has room first.

// places is how many tasks of a template the other node takes.
type places struct {
	total, taken uint32
	asked        bool  // the other node was asked whether there are more
	told         bool  // it has said how many
	declined     bool  // it cannot run them
	next         int64 // when it may be asked again, since there were none
}

// passedOnMax is how many tasks of a template another node may send here that only wait to be passed on.
const passedOnMax = 64

// vacancyPause is how long a node that has no place for a task is not asked again: less than the scheduler takes to tell again that there is a surplus.
const vacancyPause = 40 * time.Millisecond

// order is how many tasks of a template this node has for the other one, and how many it said that it takes.
type order struct {
	number, taken, told uint32
}

// placesAt returns how many more tasks of a template the other node of a link takes, and asks for more places when there are none.
func (n *Node) placesAt(l *link, t *template) int {
	p := l.places[t]
	if p == nil {
		p = &places{asked: true} // it says how many when it hears of the template
		if l.sought == t {
			p.total, l.sought = l.hint, nil
		}
		l.places[t] = p
		n.numberOf(l, t)
	}
	switch free := int(p.total) - int(p.taken); {
	case p.declined || l.draining:
		return 0
	case free > 0:
		return free
	case !p.asked && n.now >= p.next:
		p.asked = true
		n.send(l.session, mobulav1.FrameKind_FRAME_KIND_VACANCY, &mobulav1.Vacancy{Template: n.numberOf(l, t), Asks: true})
	}
	return 0
}

// occupy takes note that an actor was made at the other node. It keeps its place, and what it holds may be what was promised to other templates:
// the other node is asked again before it gets more.
func (x *errands) occupy(actor *template) {
	holds := actor.classes.plain != nil && !actor.classes.plain.Spec().Shape.Empty()
	for t, p := range x.places {
		switch {
		case t == actor && p.total > 0:
			p.total--
		case holds:
			p.total = 0
		}
	}
}

// onVacancy takes from another node how many tasks of a template it takes, or tells it how many this one does.
func (n *Node) onVacancy(s *session, m *mobulav1.Vacancy) error {
	l := s.link
	if m.GetDraining() != mobulav1.Draining_DRAINING_UNSPECIFIED {
		n.onDraining(l, m.GetDraining())
		return nil
	}
	if m.GetAsks() {
		t := s.template(m.GetTemplate())
		if t == nil {
			return &wire.ProtocolError{Reason: fmt.Sprintf("unknown template %d", m.GetTemplate())}
		}
		n.tellPlaces(s, t, true)
		return nil
	}
	for t, number := range l.numbers {
		if p := l.places[t]; number == m.GetTemplate() && p != nil {
			p.total, p.asked, p.told = m.GetTasks(), false, true
			if p.total <= p.taken {
				p.next = n.now + int64(vacancyPause)
			} else if t.classes.plain.Queued() > 0 {
				n.offload(t.classes.plain)
			}
			break
		}
	}
	return nil
}

// tellPlaces tells another node how many tasks of a template it may have here: when it asks, or when it runs short and there are more.
func (n *Node) tellPlaces(s *session, t *template, asked bool) {
	o := s.link.orders[t]
	groupless := t.refused.GetKind() == mobulav1.ErrorKind_ERROR_KIND_PLACEMENT_GROUP_REMOVED // its tasks come to be told so
	if o == nil || t.classes.plain == nil && !groupless || !asked && 2*o.taken > o.told {
		return
	}
	total := max(o.taken, passedOnMax)
	if len(t.targets) == 0 && !groupless {
		total = o.taken + uint32(n.sched.Room(t.classes.plain, n.now))
	}
	if asked || total != o.told {
		o.told = total
		n.send(s, mobulav1.FrameKind_FRAME_KIND_VACANCY, &mobulav1.Vacancy{Template: o.number, Tasks: total})
	}
}

// take and give count the tasks that this node has for the other one.
func (x *errands) take(t *template) {
	if o := x.orders[t]; o != nil {
		o.taken++
	}
}

func (x *errands) give(t *template) {
	if o := x.orders[t]; o != nil {
		o.taken--
	}
}

// ordered takes note of a template for which another node will have tasks.
func (n *Node) ordered(s *session, t *template, number uint32) {
	if s.link.orders[t] == nil {
		s.link.orders[t] = &order{number: number}
	}
	n.tellPlaces(s, t, true)
}

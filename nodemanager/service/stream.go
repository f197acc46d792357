package service

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// A task whose results are a stream has them as objects: object 0 is the stream, which resolves when no more items come, to their number or to the
// error that ended them. Item i, from 1, is object i. What holds a stream back is nodemanager/life's.

// item is one item of a stream.
type item struct {
	object *ownership.Object // own, unless it was known here before its task came from another node
	own    ownership.Object
	away   bool // its bytes lie at another node, or are lost
	task   *task
	lost   *mobulav1.ErrorValue // while it waits for the next run of its task
}

// onYield takes an item of a stream from a worker.
func (n *Node) onYield(s *session, payload []byte) error {
	var m mobulav1.Yield
	if err := m.UnmarshalVT(payload); err != nil {
		return err
	}
	w := s.worker
	if w == nil {
		return &wire.ProtocolError{Reason: "frame that only a worker sends"}
	}
	size, err := n.sizeOf(m.GetValue())
	if err != nil {
		return err
	}
	t := n.handles.get(m.GetHandle())
	if t == nil { // given up
		_, _ = n.life.Item(&w.Executor, nil, m.GetIndex(), size) // which is never wrong
		n.giveBack(s, m.GetValue())
		return nil
	}
	wanted, err := n.life.Item(&w.Executor, &t.Task, m.GetIndex(), size)
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	if n.repeated(t, m.GetIndex()) && n.lostItem(t, m.GetIndex()) == nil {
		n.giveBack(s, m.GetValue())
		return nil
	}
	return n.yield(s, t.owner(), m.GetIndex(), m.GetValue(), wanted)
}

// streamSent says that a task is on its way to its executor, if its results are a stream.
func (n *Node) streamSent(t *task) {
	if t.Stream() != nil {
		n.life.StreamSent(&t.Task, n.sessions[t.from.id] == t.from || t.owner() != t)
		n.carry()
	}
}

// onItem takes an item of a stream from the node that runs its task. That one keeps it, too, until nobody needs it here: so its producer is held back when
// there are many.
func (n *Node) onItem(l *link, e *errand, m *mobulav1.Result) error {
	if e.task != nil {
		wanted, err := n.life.Item(&l.Executor, &e.task.Task, m.GetIndex(), 0)
		if err != nil {
			return &wire.ProtocolError{Reason: err.Error()}
		}
		if !n.repeated(e.task, m.GetIndex()) && wanted || n.lostItem(e.task, m.GetIndex()) != nil {
			return n.yield(l.session, e.task.owner(), m.GetIndex(), m.GetValue(), wanted)
		}
	}
	oid := e.id.Object(m.GetIndex())
	n.send(l.session, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: oid[:]})
	return nil
}

// sizeOf returns how many bytes an encoded value has, in the object store or outside.
func (n *Node) sizeOf(encoded []byte) (uint64, error) {
	m := &n.scratchValue
	resetValue(m)
	if err := m.UnmarshalVTUnsafe(encoded); err != nil {
		return 0, err
	}
	if b := m.GetBlock(); b != nil {
		return b.GetSize(), nil
	}
	return uint64(len(encoded)), nil
}

// yield enters an item and tells the submitter of it if it is wanted, who then has a hold on it.
func (n *Node) yield(s *session, t *task, index uint32, encoded []byte, wanted bool) error {
	oid := t.id().Object(index)
	o := n.dir.Lookup(oid)
	if o != nil {
		x, _ := o.Maker.(*item)
		own := x != nil && x.task == t
		if own && x.lost != nil {
			return n.replaceItem(s, x, encoded)
		}
		if v := o.Value(); own || v != nil && v.Stored && n.abroad[oid] == nil { // the latter: what an earlier run gave is here
			n.giveBack(s, encoded)
			n.offerItem(t, o, wanted && !own)
			return nil
		}
	}
	x := n.enterItem(t, oid, o)
	n.dir.Retain(x.object)
	defer n.dir.Drop(x.object) // frees what nobody wants
	if s.link != nil {
		n.abroad[oid] = &abroad{link: s.link, object: x.object, held: true}
	}
	v, err := n.value(s, oid, encoded)
	if err != nil {
		n.resolve(x.object, emptyValue()) // or it would stay for ever
		return err
	}
	x.setAway(s.link != nil && v.Stored)
	n.offerItem(t, x.object, wanted)
	n.resolve(x.object, v)
	return nil
}

// enterItem enters a pending item. old is the object that has its id, or nil: who waits here for another node's hears of this one.
func (n *Node) enterItem(t *task, oid id.Object, old *ownership.Object) *item {
	x := &item{task: t, object: old}
	switch there := n.abroad[oid]; {
	case old != nil && (vacant(old) || there != nil && there.object == old && taskOfObject(old) == nil && (old.Value() == nil || old.Value().Stored)):
		n.dir.Lose(old)
		n.leaveAbroad(oid)
	default:
		if x.object = &x.own; old != nil {
			n.dir.Supersede(old) // of a task with this id that failed
		}
		if err := n.dir.Create(x.object, oid); err != nil {
			panic("invariant: " + err.Error())
		}
		if old != nil {
			n.dir.MoveHolds(old, x.object)
		}
	}
	x.object.Maker, x.object.CallSite = x, t.first.CallSite
	return x
}

func (n *Node) offerItem(t *task, o *ownership.Object, wanted bool) {
	if wanted {
		n.dir.Hold(o, t.from.id)
		n.dir.Subscribe(o, t.from.id, t.Stream().Sequence, false)
	}
}

// chargeItem enters what an object occupies if it is an item of a stream, or takes it back.
func (n *Node) chargeItem(o *ownership.Object, v *ownership.Value, enter bool) {
	x, ok := o.Maker.(*item)
	if !ok {
		return
	}
	if j := &x.task.tmpl.job.Job; enter {
		n.life.Occupy(j, v.Size, v.Stored)
	} else {
		n.life.Vacate(j, v.Size, v.Stored)
		n.carry()
	}
}

// onConsumed takes from a client how far it has read a stream.
func (n *Node) onConsumed(s *session, m *mobulav1.Consumed) error {
	oid, err := id.ObjectFromBytes(m.GetObjectId())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	if o := n.lookup(s, oid); o != nil { // else its submitter has dropped it
		if t, ok := o.Maker.(*task); ok {
			n.life.Read(&t.Task, m.GetItems())
			n.carry()
		}
	}
	return nil
}

// readerGone tells the executors that a reader of streams has ended.
func (n *Node) readerGone(s *session) {
	for _, wid := range sortedIDs(n.workers) {
		n.life.ReaderGone(&n.workers[wid].Executor, s.caller())
	}
	for _, l := range s.job.links {
		n.life.ReaderGone(&l.Executor, s.caller())
	}
	n.carry()
}

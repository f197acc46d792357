package execution

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// StreamRouter turns the items that a streaming task yields into objects, and passes the reader's progress to the
// producer. Object 0 of the task is the stream itself. It resolves when the task finishes, to the number of items or to
// the task's error. Item i, counted from 1, is object i. Credit and backpressure are decided in package lifecycle.
//
// Invariants:
//   - An item belongs to the original task, even if a reconstruction has yielded it.
//   - The reader is given each item at most once. A repeated item is discarded, unless it replaces a lost one.
type StreamRouter struct {
	*kernel.Shared
	running *kernel.RunningTasks
	storage *objects.Storage
	objects *objects.Table
	workers *workers.Table
}

// OnYield handles an item that a worker has yielded.
func (sr *StreamRouter) OnYield(s *kernel.Session, payload []byte) error {
	var m mobulav1.Yield
	if err := m.UnmarshalVT(payload); err != nil {
		return err
	}
	w := s.Worker
	if w == nil {
		return &wire.ProtocolError{Reason: "frame that only a worker sends"}
	}
	size, err := sr.objects.SizeOf(m.GetValue())
	if err != nil {
		return err
	}
	t := sr.running.Get(m.GetHandle())
	if t == nil { // the task was abandoned
		_, _ = sr.Lifecycle.Item(&w.Executor, nil, m.GetIndex(), size) // cannot fail without a task
		sr.storage.DiscardValue(s, m.GetValue())
		return nil
	}
	wanted, err := sr.Lifecycle.Item(&w.Executor, &t.Task, m.GetIndex(), size)
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	if sr.ReadIfReconstruction(t, m.GetIndex()) &&
		!sr.AwaitsItem(t, m.GetIndex()) && !CollectsItems(t) {
		sr.storage.DiscardValue(s, m.GetValue())
		return nil
	}
	return sr.Yield(s, t.Original(), m.GetIndex(), m.GetValue(), wanted)
}

// OnSent records that a streaming task was sent to its executor. The caller must apply the lifecycle effects.
func (sr *StreamRouter) OnSent(t *kernel.Task) {
	state := lifecycle.ReaderConnected
	if sr.Loop.Session(t.From.ID) != t.From && t.Original() == t && !hasNoReader(t) {
		state = endedReader(t.From)
	}
	sr.Lifecycle.StreamSent(&t.Task, state)
}

// Yield creates the object of an item that session s has sent. If the item is wanted, the task's submitter is notified
// and gets a hold on it.
func (sr *StreamRouter) Yield(s *kernel.Session, t *kernel.Task, index uint32, encoded []byte, wanted bool) error {
	oid := t.ID().Object(index)
	o := sr.Dir.Lookup(oid)
	if o != nil {
		x, _ := o.Producer.(*kernel.Item)
		own := x != nil && x.Task == t
		if own && x.Recovery.Awaited() {
			sr.offerItem(t, o, false)
			return sr.Cluster.Tasks.ReplaceItem(s, x, encoded)
		}
		// In the second case, the value from an earlier run is local.
		if v := o.Value(); own || v != nil && v.Stored && sr.IsLocal(oid) {
			sr.storage.DiscardValue(s, encoded)
			sr.offerItem(t, o, wanted && !own)
			return nil
		}
	}
	x := sr.enterItem(t, oid, o)
	sr.Dir.Retain(x.Object)
	defer sr.Dir.Drop(x.Object) // frees the item unless it is wanted
	v, err := sr.admit(s, x, encoded)
	if err != nil {
		sr.objects.Resolve(x.Object, objects.EmptyValue()) // a pending object is never freed
		return err
	}
	sr.offerItem(t, x.Object, wanted)
	sr.objects.Resolve(x.Object, v)
	return nil
}

// admit decodes the value of a new item.
func (sr *StreamRouter) admit(s *kernel.Session, x *kernel.Item, encoded []byte) (*ownership.Value, error) {
	if s.Link != nil {
		return sr.Cluster.Tasks.AdmitItem(s, x, encoded)
	}
	return sr.objects.Decode(s, x.Object.ID, encoded)
}

// enterItem adds a pending item to the directory. old is the object that has the item's id, or nil. If old is a
// borrowed object without a local value, it becomes the item, so that its waiters get the new value.
func (sr *StreamRouter) enterItem(t *kernel.Task, oid id.Object, old *ownership.Object) *kernel.Item {
	x := &kernel.Item{Task: t, Object: old}
	x.Recovery.Record = x
	if old == nil || !sr.Cluster.Tasks.AdoptItem(old) {
		if x.Object = &x.Own; old != nil {
			sr.Dir.Supersede(old) // old belongs to a failed task with the same id
		}
		if err := sr.Dir.Create(x.Object, oid); err != nil {
			panic("invariant: " + err.Error())
		}
		if old != nil {
			sr.Dir.MoveHolds(old, x.Object)
		}
	}
	x.Object.Producer, x.Object.CallSite = x, t.First.CallSite
	return x
}

// offerItem gives the submitter of a stream a hold on a wanted item, and subscribes it to the outcome. A stream that
// collects its items holds each one itself.
func (sr *StreamRouter) offerItem(t *kernel.Task, o *ownership.Object, wanted bool) {
	if CollectsItems(t) {
		t.Latest().Extend().Collect(sr.Dir, o)
	}
	if wanted && !hasNoReader(t) {
		sr.Dir.Hold(o, t.From.ID)
		sr.Dir.Subscribe(o, t.From.ID, t.Stream().Sequence, false)
	}
}

// OnConsumed handles a reader's report of how many items it has read.
func (sr *StreamRouter) OnConsumed(s *kernel.Session, m *mobulav1.Consumed) error {
	oid, err := id.ObjectFromBytes(m.GetObjectId())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	if o := sr.objects.Lookup(s, oid); o != nil { // otherwise the submitter has released the stream
		if t, ok := o.Producer.(*kernel.Task); ok {
			sr.Lifecycle.Read(&t.Task, m.GetItems())
			sr.Loop.ApplyLifecycleEffects()
		}
	}
	return nil
}

// ReportProgress passes a read count to the worker of a stream. It sends no signal, which would interrupt native calls.
func (sr *StreamRouter) ReportProgress(w *kernel.Worker, handle, count uint64) {
	sr.Loop.Send(w.Session, mobulav1.FrameKind_FRAME_KIND_CONSUMED, &mobulav1.Consumed{Handle: handle, Items: count})
}

// endedReader says how a session that is no longer open has ended. A link counts like a client, because no node takes
// over the streams of a lost owner, and an owner that has only lost the link submits them again.
func endedReader(s *kernel.Session) lifecycle.ReaderState {
	switch {
	case s.Conn == nil:
		return lifecycle.ReaderInternal
	case s.Goodbye:
		return lifecycle.ReaderExited
	default:
		return lifecycle.ReaderDied
	}
}

// ReaderGone stops or unblocks the producers of all streams that a closed session was reading.
func (sr *StreamRouter) ReaderGone(s *kernel.Session) {
	for _, wid := range sr.workers.SortedIDs() {
		sr.Lifecycle.ReaderGone(&sr.workers.Get(wid).Executor, s.Caller(), endedReader(s))
	}
	for _, peer := range sr.Loop.AllSessions() { // A call may have used the link of another job.
		if peer.Link != nil {
			sr.Lifecycle.ReaderGone(&peer.Link.Executor, s.Caller(), endedReader(s))
		}
	}
	sr.Loop.ApplyLifecycleEffects()
}

// ReadIfReconstruction reports whether a stream's run is a reconstruction. Such a run has no client as its reader, so
// the node marks the item with the given index as read.
func (sr *StreamRouter) ReadIfReconstruction(t *kernel.Task, index uint32) bool {
	if t.Original() == t {
		return false
	}
	read := uint64(index)
	if t.Original().Stream().Abandoned() && !t.Recovery().AwaitsItems() {
		read = t.Original().Stream().ReadCount() // an endless stream would otherwise never stop
	}
	sr.Lifecycle.Read(&t.Task, read)
	sr.Loop.ApplyLifecycleEffects()
	return true
}

// AwaitsItem reports whether the item with the given index is lost and waits for run t.
func (sr *StreamRouter) AwaitsItem(t *kernel.Task, index uint32) bool {
	o := sr.Dir.Lookup(t.ID().Object(index))
	if o == nil {
		return false
	}
	x, ok := o.Producer.(*kernel.Item)
	return ok && x.Task == t.Original() && x.Recovery.Awaited()
}

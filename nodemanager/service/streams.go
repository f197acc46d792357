package service

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/reconstruction"
)

// streamRouter turns the items that a streaming task yields into objects, and passes the reader's progress to the
// producer. Object 0 of the task is the stream itself. It resolves when the task finishes, to the number of items or to
// the task's error. Item i, counted from 1, is object i. Credit and backpressure are decided in package lifecycle.
//
// Invariants:
//   - An item belongs to the original task, even if a reconstruction has yielded it.
//   - The reader is given each item at most once. A repeated item is discarded, unless it replaces a lost one.
type streamRouter struct {
	*shared
	loop    *eventLoop
	running *runningTasks
	storage *storeDriver
	objects *objectTable
	workers *workerTable

	remote         remoteItems
	reconstruction itemReconstructor
}

// remoteItems tracks the items that a peer has yielded, and the borrowed objects that turn out to be local items.
// remoteObjects implements it.
type remoteItems interface {
	get(key id.Object) *remoteObject
	release(oid id.Object)
	trackHeld(l *link, o *ownership.Object)
}

// itemReconstructor is told about remote items, and takes the items that replace lost ones. The reconstructor
// implements it.
type itemReconstructor interface {
	readIfReconstruction(t *task, index uint32) bool
	awaitsItem(t *task, index uint32) bool
	itemStoredRemotely(x *item)
	replaceItem(s *session, x *item, encoded []byte) error
}

// item is one item of a stream.
type item struct {
	object   *ownership.Object // points to own, unless the node had borrowed the object before it got the task
	own      ownership.Object
	task     *task
	recovery reconstruction.Item
}

// onYield handles an item that a worker has yielded.
func (sr *streamRouter) onYield(s *session, payload []byte) error {
	var m mobulav1.Yield
	if err := m.UnmarshalVT(payload); err != nil {
		return err
	}
	w := s.worker
	if w == nil {
		return &wire.ProtocolError{Reason: "frame that only a worker sends"}
	}
	size, err := sr.objects.sizeOf(m.GetValue())
	if err != nil {
		return err
	}
	t := sr.running.get(m.GetHandle())
	if t == nil { // the task was abandoned
		_, _ = sr.lifecycle.Item(&w.Executor, nil, m.GetIndex(), size) // cannot fail without a task
		sr.storage.discardValue(s, m.GetValue())
		return nil
	}
	wanted, err := sr.lifecycle.Item(&w.Executor, &t.Task, m.GetIndex(), size)
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	if sr.reconstruction.readIfReconstruction(t, m.GetIndex()) &&
		!sr.reconstruction.awaitsItem(t, m.GetIndex()) && !collectsItems(t) {
		sr.storage.discardValue(s, m.GetValue())
		return nil
	}
	return sr.yield(s, t.original(), m.GetIndex(), m.GetValue(), wanted)
}

// onSent records that a task was sent to its executor. It does nothing unless the task is a stream.
func (sr *streamRouter) onSent(t *task) {
	if t.Stream() != nil {
		state := lifecycle.ReaderConnected
		if sr.loop.session(t.from.id) != t.from && t.original() == t && !hasNoReader(t) {
			state = endedReader(t.from)
		}
		sr.lifecycle.StreamSent(&t.Task, state)
		// The effect may come only after a task with the same id was sent.
		if l := t.forwardedTo(); l != nil && t.Stream().Abandoned() {
			sr.forwardProgress(l, t, t.Stream().ReadCount())
		}
		sr.loop.applyLifecycleEffects()
	}
}

// yield creates the object of an item that session s has sent. If the item is wanted, the task's submitter is notified
// and gets a hold on it.
func (sr *streamRouter) yield(s *session, t *task, index uint32, encoded []byte, wanted bool) error {
	oid := t.id().Object(index)
	o := sr.dir.Lookup(oid)
	if o != nil {
		x, _ := o.Producer.(*item)
		own := x != nil && x.task == t
		if own && x.recovery.Awaited() {
			sr.offerItem(t, o, false)
			return sr.reconstruction.replaceItem(s, x, encoded)
		}
		// In the second case, the value from an earlier run is local.
		if v := o.Value(); own || v != nil && v.Stored && sr.remote.get(oid) == nil {
			sr.storage.discardValue(s, encoded)
			sr.offerItem(t, o, wanted && !own)
			return nil
		}
	}
	x := sr.enterItem(t, oid, o)
	sr.dir.Retain(x.object)
	defer sr.dir.Drop(x.object) // frees the item unless it is wanted
	if s.link != nil {
		sr.remote.trackHeld(s.link, x.object)
	}
	v, err := sr.objects.decode(s, oid, encoded)
	if err != nil {
		sr.objects.resolve(x.object, emptyValue()) // a pending object is never freed
		return err
	}
	if s.link != nil && v.Stored {
		sr.reconstruction.itemStoredRemotely(x)
	}
	sr.offerItem(t, x.object, wanted)
	sr.objects.resolve(x.object, v)
	return nil
}

// enterItem adds a pending item to the directory. old is the object that has the item's id, or nil. If old is a
// borrowed object without a local value, it becomes the item, so that its waiters get the new value.
func (sr *streamRouter) enterItem(t *task, oid id.Object, old *ownership.Object) *item {
	x := &item{task: t, object: old}
	x.recovery.Record = x
	switch remote := sr.remote.get(oid); {
	case old != nil && (awaitingOwner(old) ||
		remote != nil && remote.object == old && taskOfObject(old) == nil &&
			(old.Value() == nil || old.Value().Stored)):
		sr.dir.MarkLost(old)
		sr.remote.release(oid)
	default:
		if x.object = &x.own; old != nil {
			sr.dir.Supersede(old) // old belongs to a failed task with the same id
		}
		if err := sr.dir.Create(x.object, oid); err != nil {
			panic("invariant: " + err.Error())
		}
		if old != nil {
			sr.dir.MoveHolds(old, x.object)
		}
	}
	x.object.Producer, x.object.CallSite = x, t.first.CallSite
	return x
}

// offerItem gives the submitter of a stream a hold on a wanted item, and subscribes it to the outcome. A stream that
// collects its items holds each one itself.
func (sr *streamRouter) offerItem(t *task, o *ownership.Object, wanted bool) {
	if collectsItems(t) {
		t.latest().extend().collect(sr.dir, o)
	}
	if wanted && !hasNoReader(t) {
		sr.dir.Hold(o, t.from.id)
		sr.dir.Subscribe(o, t.from.id, t.Stream().Sequence, false)
	}
}

// onConsumed handles a reader's report of how many items it has read.
func (sr *streamRouter) onConsumed(s *session, m *mobulav1.Consumed) error {
	oid, err := id.ObjectFromBytes(m.GetObjectId())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	if o := sr.objects.lookup(s, oid); o != nil { // otherwise the submitter has released the stream
		if t, ok := o.Producer.(*task); ok {
			sr.lifecycle.Read(&t.Task, m.GetItems())
			sr.loop.applyLifecycleEffects()
		}
	}
	return nil
}

// reportProgress passes a read count to the worker of a stream. It sends no signal, which would interrupt native calls.
func (sr *streamRouter) reportProgress(w *worker, handle, count uint64) {
	sr.loop.send(w.session, mobulav1.FrameKind_FRAME_KIND_CONSUMED, &mobulav1.Consumed{Handle: handle, Items: count})
}

// forwardProgress passes a read count to the peer that has a stream. The frame names the stream by its id. It is
// therefore not sent if the peer has got a later task with that id, because it could stop that task, whose reader would
// then miss items.
func (sr *streamRouter) forwardProgress(l *link, t *task, count uint64) {
	if oid := t.id().Object(0); l.latestStreams[t.id()] <= t.Run {
		sr.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_CONSUMED,
			&mobulav1.Consumed{ObjectId: oid[:], Items: count})
	}
}

// endedReader says how a session that is no longer open has ended. A link counts like a client, because no node takes
// over the streams of a lost owner, and an owner that has only lost the link submits them again.
func endedReader(s *session) lifecycle.ReaderState {
	switch {
	case s.conn == nil:
		return lifecycle.ReaderInternal
	case s.goodbye:
		return lifecycle.ReaderExited
	default:
		return lifecycle.ReaderDied
	}
}

// readerGone stops or unblocks the producers of all streams that a closed session was reading.
func (sr *streamRouter) readerGone(s *session) {
	for _, wid := range sr.workers.sortedIDs() {
		sr.lifecycle.ReaderGone(&sr.workers.get(wid).Executor, s.caller(), endedReader(s))
	}
	for _, peer := range sr.loop.allSessions() { // A call may have used the link of another job.
		if peer.link != nil {
			sr.lifecycle.ReaderGone(&peer.link.Executor, s.caller(), endedReader(s))
		}
	}
	sr.loop.applyLifecycleEffects()
}

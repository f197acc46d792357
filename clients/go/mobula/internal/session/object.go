package session

import (
	"bytes"
	"context"
	"fmt"
	"runtime"
	"sync/atomic"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/cause"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
)

// State of an object in this process.
const (
	// stateUnknown: the ref arrived inside a value, and nobody has asked for the object yet.
	stateUnknown uint32 = iota
	// statePending: a result or an answer will come.
	statePending
	// stateReady: the object is ready at the node; its value is not here, or it is stored and store.places may know
	// where.
	stateReady
	// stateHere: value is set.
	stateHere
)

// Object is this process's handle of an object. The process's hold on the object is dropped when the handle is
// collected or released. For a ref that arrived inside a value, the hold is dropped with that value's handle.
type Object struct {
	s        *Session
	id       id.Object
	state    atomic.Uint32 // next to id, to fill its padding
	keep     any           // holds the object if this handle does not: a container's handle or a task's scope
	ended    *atomic.Bool  // says whether the context of the task's submission is done; nil if it never is
	value    []byte        // encoded Value; immutable once state is stateHere
	waiters  []*waiter     // guarded by s.mu
	shared   bool          // one cleanup serves several handles
	interest interest      // guarded by s.mu
	released atomic.Bool
	cleanup  runtime.Cleanup
}

// waiter waits until need more objects are ready.
type waiter struct {
	ch   chan struct{} // closed when need is 0
	need int           // guarded by the session's mu; 0 or less means done or abandoned
	here bool          // whether values are wanted, not only readiness
	poll bool          // a driver waits for its only call, so no task needs the core
	on   Awaited
	lent *[]byte // the value, if the object does not keep it; set before ch is closed
}

// Awaited describes what a task waits for, from Blocker.Block to Blocker.Unblock. Next and Since belong to the blocker.
type Awaited struct {
	one  *Object
	many []*Object
	need int // how many objects of many are needed

	Next  *Awaited
	Since int64
}

const (
	// AskedMax is the most objects that are reported to the node when a wait begins.
	AskedMax = 16
	// AwaitedMax is the most objects that are reported for a long wait. A wait for more objects is not checked for
	// deadlock.
	AwaitedMax = 1000
)

// Frame describes the missing objects for the node. It returns nil if none is missing, or if more than the given number
// are.
func (a *Awaited) Frame(most int) *mobulav1.Awaited {
	if a == nil {
		return nil
	}
	m := new(mobulav1.Awaited)
	if a.one != nil {
		m.ObjectIds = a.one.id[:]
	}
	ready := 0
	for _, o := range a.many {
		if o.Ready() {
			ready++
		} else {
			m.ObjectIds = append(m.ObjectIds, o.id[:]...)
		}
		if len(m.ObjectIds) > most*id.ObjectSize {
			return nil
		}
	}
	if a.many != nil {
		m.Need = uint32(max(1, a.need-ready))
	}
	if len(m.ObjectIds) == 0 {
		return nil
	}
	return m
}

// ID returns the object's id.
func (o *Object) ID() id.Object { return o.id }

// Session returns the session that the object belongs to.
func (o *Object) Session() *Session { return o.s }

// Ready reports whether the outcome is known to this process.
func (o *Object) Ready() bool { return o.state.Load() >= stateReady }

// EndWith names the flag that is set when the context of the task's submission is done. Only the submitter calls it,
// before it shares the handle.
func (o *Object) EndWith(ended *atomic.Bool) { o.ended = ended }

// TaskEnds reports whether the context of the task's submission is done, which cancels the task.
func (o *Object) TaskEnds() bool { return o.ended != nil && o.ended.Load() }

// Blocker is notified when a task is about to wait and when it continues, so that the task can release its CPU while it
// is blocked.
type Blocker interface {
	// Block says that the task waits. The argument describes the objects, and is nil if the wait is not for objects.
	Block(on *Awaited)
	// Unblock says that the wait that began with the same argument is over.
	Unblock(on *Awaited)
}

// Await waits for the value and returns its encoded form. The caller passes that to EndRead when it is done with it. A
// nil Blocker is allowed.
func (o *Object) Await(ctx context.Context, b Blocker) ([]byte, error) {
	s := o.s
	for o.state.Load() != stateHere {
		s.mu.Lock()
		if value := s.store.readLocked(o.id); value != nil {
			s.mu.Unlock()
			return value, nil
		}
		if err := s.wantLocked(o, false); err != nil {
			s.mu.Unlock()
			return nil, err
		}
		if o.state.Load() == stateHere { // the value has arrived meanwhile, or the session has closed
			s.mu.Unlock()
			break
		}
		w := &waiter{
			ch:   make(chan struct{}),
			need: 1,
			here: true,
			poll: b == nil && s.remote == nil && s.pending.count == 1,
			on:   Awaited{one: o},
		}
		o.addWaiterLocked(w)
		s.mu.Unlock()
		if err := s.wait(ctx, w, b); err != nil {
			return nil, err
		}
		if w.lent != nil {
			return *w.lent, nil
		}
	}
	o.MarkRead()
	return o.value, nil
}

// wait flushes the connection, notifies the blocker and waits for w.
func (s *Session) wait(ctx context.Context, w *waiter, b Blocker) error {
	if b != nil {
		b.Block(&w.on)
		defer b.Unblock(&w.on)
	}
	if err := s.conn.Flush(); err != nil && s.Err() == nil {
		<-s.done // the reading goroutine resolves everything
	}
	if w.poll {
		s.poller.Poll(w.told)
	}
	select {
	case <-w.ch:
		return nil
	case <-ctx.Done():
		s.mu.Lock()
		done := w.need <= 0
		w.need = 0
		s.mu.Unlock()
		if done {
			return nil
		}
		return cause.Of(ctx)
	}
}

// Err returns why the session ended, or nil.
func (s *Session) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// Wait waits until k of the objects are ready or ctx is done, and returns how many are ready, up to k. Running out of
// time is not an error here.
//
// If the caller waits for just one more object, its waiter stays registered for the next Wait, which is usually for the
// remaining objects. A loop that takes results one by one then does not register with all of them each time. As a
// result, the waiter may be woken by an object that is not in the current list.
func (s *Session) Wait(ctx context.Context, objects []*Object, k int, b Blocker) (int, error) {
	s.mu.Lock()
	var w *waiter
	for ready := countReady(objects, k); ready < k; ready = countReady(objects, k) {
		if w = nil; k-ready == 1 {
			w, s.standing = s.standing, nil
		}
		if w == nil {
			w = new(waiter)
		}
		w.ch, w.need, w.on = make(chan struct{}), k-ready, Awaited{many: objects, need: k}
		for _, o := range objects {
			if o.Ready() {
				continue
			}
			if err := s.wantLocked(o, true); err != nil {
				s.mu.Unlock()
				return ready, err
			}
			if o.Ready() { // the session has ended
				w.tell()
				continue
			}
			if n := len(o.waiters); k-ready > 1 || n == 0 || o.waiters[n-1] != w {
				o.addWaiterLocked(w)
			}
		}
		s.mu.Unlock()
		if err := s.wait(ctx, w, b); err != nil {
			return countReady(objects, k), err
		}
		s.mu.Lock()
	}
	if w != nil {
		w.on, s.standing = Awaited{}, w
	}
	s.mu.Unlock()
	return k, nil
}

// countReady counts the objects that are ready, up to k.
func countReady(objects []*Object, k int) int {
	ready := 0
	for _, o := range objects {
		if o.Ready() {
			if ready++; ready == k {
				break
			}
		}
	}
	return ready
}

// wantLocked ensures that an answer for the object is on its way.
func (s *Session) wantLocked(o *Object, readyOnly bool) error {
	state := o.state.Load()
	switch {
	case s.err != nil && state != stateHere:
		s.resolveLocked(o, errorvalue.Encode(s.lostError()))
		return nil
	case state == statePending || state == stateHere, readyOnly && state == stateReady:
		return s.upgradeLocked(o, readyOnly)
	}
	if state == stateUnknown {
		o.state.Store(statePending)
	}
	w := s.wanted[o.id]
	if w == nil {
		w = &want{readyOnly: readyOnly}
		s.wanted[o.id] = w
	} else if !w.readyOnly || readyOnly {
		w.objects = append(w.objects, o)
		return nil
	}
	w.readyOnly = readyOnly
	w.objects = append(w.objects, o)
	s.sendGetLocked(o, readyOnly)
	return nil
}

// sendGetLocked asks the node for an object. If the connection has failed, the reading goroutine resolves the object.
func (s *Session) sendGetLocked(o *Object, readyOnly bool) {
	_ = s.conn.Send(mobulav1.FrameKind_FRAME_KIND_GET, &mobulav1.Get{ObjectIds: o.id[:], ReadyOnly: readyOnly})
}

// upgradeLocked asks for the value of an object for which only readiness was asked.
func (s *Session) upgradeLocked(o *Object, readyOnly bool) error {
	if readyOnly {
		return nil
	}
	w := s.wanted[o.id]
	if w == nil || !w.readyOnly {
		return nil
	}
	w.readyOnly = false
	s.sendGetLocked(o, false)
	return nil
}

// addWaiterLocked registers w. Abandoned waiters are dropped when too many have accumulated.
func (o *Object) addWaiterLocked(w *waiter) { o.waiters = addWaiter(o.waiters, w) }

func addWaiter(list []*waiter, w *waiter) []*waiter {
	if len(list) >= 8 {
		live := list[:0]
		for _, x := range list {
			if x.need > 0 {
				live = append(live, x)
			}
		}
		list = live
	}
	return append(list, w)
}

// resolveLocked gives the object its value and wakes its waiters.
func (s *Session) resolveLocked(o *Object, value []byte) {
	if o.state.Load() == stateHere {
		return
	}
	o.value = value
	o.state.Store(stateHere)
	o.tellLocked()
}

// lendLocked gives a value that overflows the job's budget to the object's waiters. The object does not keep it, so a
// later get asks again.
func (o *Object) lendLocked(value []byte) {
	o.state.CompareAndSwap(statePending, stateReady)
	for _, w := range o.waiters {
		if w.here && w.need > 0 {
			w.lent = &value
		}
	}
	o.tellLocked()
}

func (o *Object) tellLocked() {
	for _, w := range o.waiters {
		w.tell()
	}
	o.waiters = nil
}

// placedLocked records that the location of an object's value is known. If the handle does not hold the object, the
// location is forgotten with the handle.
func (s *Session) placedLocked(o *Object) {
	if o.state.Load() != stateHere {
		o.state.Store(stateReady)
	}
	if o.keep != nil || o.released.Load() {
		runtime.AddCleanup(o, s.releases.addForgotten, bytes.Clone(o.id[:]))
	}
	o.tellLocked()
}

// readyLocked notes that the object is ready at the node.
func (s *Session) readyLocked(o *Object) {
	if o.state.Load() >= stateReady {
		return
	}
	o.state.Store(stateReady)
	rest := o.waiters[:0]
	for _, w := range o.waiters {
		if w.here {
			rest = append(rest, w)
		} else {
			w.tell()
		}
	}
	o.waiters = rest
}

// told reports whether the wait is over. It needs no lock.
func (w *waiter) told() bool {
	select {
	case <-w.ch:
		return true
	default:
		return false
	}
}

func (w *waiter) tell() {
	if w.need--; w.need == 0 {
		close(w.ch)
	}
}

// resultLocked handles a Result frame.
func (s *Session) resultLocked(payload []byte) error {
	var r mobulav1.Result
	if err := r.UnmarshalVT(payload); err != nil {
		return err
	}
	s.consumeLocked(uint64(len(r.GetValue())))
	if r.GetSequence() == 0 {
		return s.answerLocked(&r)
	}
	if i := s.pending.streams[r.GetSequence()]; i != nil && r.GetIndex() > 0 {
		s.itemLocked(i, &r)
		return nil
	}
	o := s.pending.object(r.GetSequence(), r.GetIndex())
	if o == nil {
		return fmt.Errorf("result %d of submission %d, which waits for none", r.GetIndex(), r.GetSequence())
	}
	stored := s.storedLocked(o.id, r.GetValue())
	if isError(r.GetValue()) {
		s.unread.add(o.id, r.GetValue(), o.interestLocked(), o.released.Load())
	}
	s.completeLocked(o, r.GetValue(), stored)
	s.arguments.finishedLocked(r.GetSequence())
	s.pending.removeIfComplete(r.GetSequence())
	return nil
}

// storedLocked reports whether a value is in the object store, and records its location if it is.
func (s *Session) storedLocked(oid id.Object, value []byte) bool {
	b := blockIn(value)
	if b == nil {
		return false
	}
	s.store.cameLocked(b.GetSize())
	s.store.placeLocked(oid, value)
	return true
}

// completeLocked gives an object its value. If the value was not sent, it only marks the object ready.
func (s *Session) completeLocked(o *Object, value []byte, stored bool) {
	switch {
	case stored:
		s.placedLocked(o)
		return
	case value != nil:
		s.resolveLocked(o, value)
		return
	}
	s.readyLocked(o)
	if len(o.waiters) > 0 { // somebody wants the value already
		if err := s.wantLocked(o, false); err != nil {
			s.resolveLocked(o, errorvalue.Encode(s.lostError()))
		}
		s.conn.Kick() // the waiter has already flushed the connection, so flush it again
	}
}

// answerLocked handles a Result that answers a Get.
func (s *Session) answerLocked(r *mobulav1.Result) error {
	oid, err := id.ObjectFromBytes(r.GetObjectId())
	if err != nil {
		return err
	}
	stored := s.storedLocked(oid, r.GetValue())
	w := s.wanted[oid]
	if w == nil || (r.GetValue() == nil && !w.readyOnly) {
		return nil // a late answer to a question about readiness only
	}
	delete(s.wanted, oid)
	for _, o := range w.objects {
		if r.GetOverflowing() && r.GetValue() != nil {
			o.lendLocked(r.GetValue())
			continue
		}
		s.completeLocked(o, r.GetValue(), stored)
	}
	return nil
}

// consumeLocked counts pushed bytes, and lets the node push more when half of the window is used.
func (s *Session) consumeLocked(n uint64) {
	s.consumed += n
	if s.granted-s.consumed > resultWindow/2 {
		return
	}
	s.granted = s.consumed + resultWindow
	if err := s.conn.Send(mobulav1.FrameKind_FRAME_KIND_CREDIT, &mobulav1.Credit{Bytes: s.granted}); err == nil {
		s.conn.Kick()
	}
}

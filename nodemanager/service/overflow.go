package service

import (
	"context"
	"crypto/rand"
	"hash/crc32"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/segment"
	"github.com/mobula-dev/mobula/nodemanager/objectstore"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

const (
	// movedMin is the size of the smallest value that is moved. The record of a smaller value's place would be larger
	// than the value.
	movedMin = 32
	// inlineQuarters is how many quarters of its budget a job's inline values may fill.
	inlineQuarters = 3 // limits.md: inlineQuarters
	// cachedMax is the size up to which clients keep their copy of any value. It is about what a ref costs them.
	cachedMax = 256
	// batchBytesMax limits a batch of several values, and so the space that its last live value can keep in use.
	batchBytesMax = 256 << 10
	// moveTimeout is how long a batch waits for room in the store. The next attempt begins moveRetry later.
	moveTimeout, moveRetry = 5 * time.Second, time.Second
	// throttleMax limits one pause in reading a session. The store may need that session's next frames in order to make
	// room.
	throttleMax = 100 * time.Millisecond
)

// overflowStore accounts for inline values, and moves those that overflow their job's budget to the object store, which
// may spill them. It packs them into batches, each of which is one object of the store. A moved value stays inline for
// clients and peers: the node reads it back whenever it sends the value (overflow_read.go). ADR 28 has the reasons.
//
// Invariants:
//   - An inline value counts against its job's budget from add until it is moved or removed.
//   - A value has an entry in places exactly while it is ownership.Moved. A batch is freed with its last value.
//   - Errors are never moved, so any component may decode them.
type overflowStore struct {
	*shared
	loop *eventLoop
	jobs *jobTable

	client storeClient // opened for the first batch
	places map[*ownership.Value]batchPlace
	loaded map[*ownership.Value][]byte // what load has read; set only while it calls back

	queue       []queuedValue // oldest first; it may include values that are no longer queued
	queuedBytes uint64        // the size of the values in queue
	moving      bool          // a goroutine is in run
	refusal     error         // why the latest batch was not stored, or nil
	behind      bool          // the current event has queued a value although its job's values exceed the whole budget
	caughtUp    chan struct{} // closed when run has no more work; nil if nobody waits for that
}

// queuedValue is a value that will be moved unless it is removed first.
type queuedValue struct {
	job     *job
	value   *ownership.Value
	encoded []byte // the value's bytes, for use without the lock
	sum     uint32
}

// batch is an object of the store that consists of encoded values.
type batch struct {
	id   id.Object
	live int // the number of its values that have not been removed
}

// batchPlace is where a moved value is.
type batchPlace struct {
	batch       *batch
	offset, sum uint32
}

// overflows reports whether clients should keep no copy of a value.
func overflows(v *ownership.Value) bool {
	return v.Residence != ownership.Resident && v.Size > cachedMax
}

// add charges an inline value to its job. If the job's values then fill three quarters of the budget, the value is
// queued to be moved. The last quarter is left for the specs of tasks.
func (ov *overflowStore) add(j *job, v *ownership.Value) {
	j.chargeValue(len(v.Encoded))
	if j.budget.values <= j.MaxBytes/4*inlineQuarters || v.Failed || len(v.Encoded) < movedMin {
		return
	}
	v.Residence = ownership.Queued
	j.budget.overflowing++
	ov.queue = append(ov.queue, queuedValue{job: j, value: v, encoded: v.Encoded})
	ov.queuedBytes += v.Size
	ov.behind = ov.behind || j.budget.values > j.MaxBytes
	if !ov.moving && ov.due() {
		ov.start()
	}
}

// remove reverses add.
func (ov *overflowStore) remove(j *job, v *ownership.Value) {
	if v.Residence != ownership.Moved {
		ov.keep(j, v)
		j.refundValue(len(v.Encoded))
		ov.jobs.resumeCredit(j)
		return
	}
	j.budget.overflowing--
	b := ov.places[v].batch
	delete(ov.places, v)
	v.Residence = ownership.Resident
	if b.live--; b.live == 0 {
		ov.store.Free(b.id)
	}
	if len(ov.places) == 0 {
		ov.places = make(map[*ownership.Value]batchPlace) // A map never shrinks.
	}
}

// keep cancels the move of a value that is still queued. v may be nil.
func (*overflowStore) keep(j *job, v *ownership.Value) {
	if v != nil && v.Residence == ownership.Queued {
		v.Residence = ownership.Resident
		j.budget.overflowing--
	}
}

// reassign charges a value to another job.
func (ov *overflowStore) reassign(v *ownership.Value, from, to *job) {
	if ov.keep(from, v); v.Residence == ownership.Moved {
		from.budget.overflowing--
		to.budget.overflowing++
	} else if !v.Stored {
		from.refundValue(len(v.Encoded))
		to.chargeValue(len(v.Encoded))
	}
}

// batchBytes returns the size up to which values share a batch.
func (ov *overflowStore) batchBytes() uint64 { return min(batchBytesMax, ov.cfg.StoreBytes/32) }

// due reports whether the queue is long enough for a move. The newest values wait, because most values are freed soon.
func (ov *overflowStore) due() bool { return ov.queuedBytes > ov.cfg.JobBytes/32 }

// start starts the goroutine that moves values.
func (ov *overflowStore) start() {
	if ov.client.writer == nil && !ov.loop.closing() {
		if err := ov.client.open(ov.loop, ov.store, ov.log); err != nil {
			panic("invariant: " + err.Error())
		}
	}
	ov.moving = ov.loop.goBackground(ov.run)
}

// run moves batches until the queue is short. It runs without the lock.
func (ov *overflowStore) run() {
	for ov.ctx.Err() == nil {
		ov.loop.lock()
		values, size := ov.next()
		ov.loop.unlock()
		if size == 0 {
			return
		}
		if err := ov.move(values, size); err != nil {
			ov.loop.locked(func() { ov.requeue(values, err) })
			select {
			case <-time.After(moveRetry):
			case <-ov.ctx.Done():
			}
		}
	}
}

// next takes the values of one batch from the queue. If it returns none, run must return.
func (ov *overflowStore) next() (values []queuedValue, size uint64) {
	for len(ov.queue) > 0 && (size == 0 && ov.due() || size > 0 && size+ov.queue[0].value.Size <= ov.batchBytes()) {
		q := ov.queue[0]
		ov.queue[0], ov.queue = queuedValue{}, ov.queue[1:]
		ov.queuedBytes -= q.value.Size
		if q.value.Residence == ownership.Queued {
			values, size = append(values, q), size+q.value.Size
		}
	}
	if size == 0 {
		ov.moving, ov.refusal = false, nil
		if ov.caughtUp != nil {
			close(ov.caughtUp)
			ov.caughtUp = nil
		}
	}
	return values, size
}

// requeue takes back the values of a batch that was not stored. It also drops the entries of removed values, which
// would otherwise pile up while the store is full.
func (ov *overflowStore) requeue(values []queuedValue, why error) {
	values = append(values, ov.queue...)
	ov.queue, ov.queuedBytes, ov.refusal = nil, 0, why
	for _, q := range values {
		if q.value.Residence == ownership.Queued {
			ov.queue = append(ov.queue, q)
			ov.queuedBytes += q.value.Size
		}
	}
}

// move writes a batch to the store. It runs without the lock.
func (ov *overflowStore) move(values []queuedValue, size uint64) error {
	ctx, cancel := context.WithTimeout(ov.ctx, moveTimeout)
	defer cancel()
	// A segment has at most one object for each page.
	block, memory, err := ov.client.writer.Acquire(ctx, max(size, segment.PageBytes))
	if err != nil {
		return err
	}
	for i, q := range values {
		values[i].sum = crc32.ChecksumIEEE(q.encoded)
		memory = memory[copy(memory, q.encoded):]
	}
	if err = ov.client.writer.Seal(block); err == nil {
		ov.loop.locked(func() { err = ov.commit(values, block) })
	}
	if err != nil {
		ov.client.free([]segment.Block{block}, false)
	}
	return err
}

// commit enters a written batch into the store, and drops the bytes of those of its values that are still queued.
func (ov *overflowStore) commit(values []queuedValue, block segment.Block) error {
	b := new(batch)
	_, _ = rand.Read(b.id[:]) // Read never returns an error.
	if err := ov.store.Seal(ov.client.session, b.id, block, objectstore.Meta{
		Name: "small values", CallSite: "the limit --job-bytes",
	}); err != nil {
		return err
	}
	ov.refusal = nil
	offset := uint32(0)
	for _, q := range values {
		if v := q.value; v.Residence == ownership.Queued {
			v.Residence, v.Encoded = ownership.Moved, nil
			ov.places[v] = batchPlace{batch: b, offset: offset, sum: q.sum}
			b.live++
			q.job.budget.progress.moved++
			q.job.refundValue(len(q.encoded))
			ov.jobs.resumeCredit(q.job)
		}
		offset += uint32(len(q.encoded))
	}
	if b.live == 0 {
		ov.store.Free(b.id)
	}
	return nil
}

// throttle is called after the frames of a session have been handled. If they brought values faster than the store
// takes them, it returns a channel for pause. Results need no credit, so nothing else slows their senders down.
func (ov *overflowStore) throttle() <-chan struct{} {
	if !ov.behind {
		return nil
	}
	if ov.behind = false; !ov.moving || ov.refusal != nil {
		return nil
	}
	if ov.caughtUp == nil {
		ov.caughtUp = make(chan struct{})
	}
	return ov.caughtUp
}

// pause waits for a channel from throttle. The caller must not hold the lock.
func (*overflowStore) pause(caughtUp <-chan struct{}) {
	select {
	case <-caughtUp:
	case <-time.After(throttleMax):
	}
}

// refused reports whether the store had no room for the latest batch.
func (ov *overflowStore) refused() bool { return ov.refusal != nil }

// storeEffect applies an effect of the object store that concerns the segments of batches, and reports whether it was
// one.
func (ov *overflowStore) storeEffect(e objectstore.Effect) bool {
	e.GiveBack = e.GiveBack || len(ov.places) == 0
	return ov.client.effect(e)
}

// close frees the segments. The node's background goroutines must have stopped.
func (ov *overflowStore) close() error { return ov.client.close() }

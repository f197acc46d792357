package objects

import (
	"context"
	"crypto/rand"
	"hash/crc32"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/segment"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/system/objectstore"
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

// Overflow accounts for inline values, and moves those that overflow their job's budget to the object store, which
// may spill them. It packs them into batches, each of which is one object of the store. A moved value stays inline for
// clients and peers: the node reads it back whenever it sends the value (overflow_read.go). ADR 28 has the reasons.
//
// Invariants:
//   - An inline value counts against its job's budget from add until it is moved or removed.
//   - A value has an entry in places exactly while it is ownership.Moved. A batch is freed with its last value.
//   - Errors are never moved, so any component may decode them.
type Overflow struct {
	*kernel.Shared
	jobs *kernel.JobTable

	client StoreClient // opened for the first batch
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
	job     *kernel.Job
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
func (ov *Overflow) add(j *kernel.Job, v *ownership.Value) {
	j.ChargeValue(len(v.Encoded))
	if j.Budget.Values <= j.MaxBytes/4*inlineQuarters || v.Failed || len(v.Encoded) < movedMin {
		return
	}
	v.Residence = ownership.Queued
	j.Budget.Overflowing++
	ov.queue = append(ov.queue, queuedValue{job: j, value: v, encoded: v.Encoded})
	ov.queuedBytes += v.Size
	ov.behind = ov.behind || j.Budget.Values > j.MaxBytes
	if !ov.moving && ov.due() {
		ov.start()
	}
}

// Remove reverses add.
func (ov *Overflow) Remove(j *kernel.Job, v *ownership.Value) {
	if v.Residence != ownership.Moved {
		ov.Keep(j, v)
		j.RefundValue(len(v.Encoded))
		ov.jobs.ResumeCredit(j)
		return
	}
	j.Budget.Overflowing--
	b := ov.places[v].batch
	delete(ov.places, v)
	v.Residence = ownership.Resident
	if b.live--; b.live == 0 {
		ov.Store.Free(b.id)
	}
	if len(ov.places) == 0 {
		ov.places = make(map[*ownership.Value]batchPlace) // A map never shrinks.
	}
}

// Keep cancels the move of a value that is still queued. v may be nil.
func (*Overflow) Keep(j *kernel.Job, v *ownership.Value) {
	if v != nil && v.Residence == ownership.Queued {
		v.Residence = ownership.Resident
		j.Budget.Overflowing--
	}
}

// Reassign charges a value to another job.
func (ov *Overflow) Reassign(v *ownership.Value, from, to *kernel.Job) {
	if ov.Keep(from, v); v.Residence == ownership.Moved {
		from.Budget.Overflowing--
		to.Budget.Overflowing++
	} else if !v.Stored {
		from.RefundValue(len(v.Encoded))
		to.ChargeValue(len(v.Encoded))
	}
}

// batchBytes returns the size up to which values share a batch.
func (ov *Overflow) batchBytes() uint64 { return min(batchBytesMax, ov.Config.StoreBytes/32) }

// due reports whether the queue is long enough for a move. The newest values wait, because most values are freed soon.
func (ov *Overflow) due() bool { return ov.queuedBytes > ov.Config.JobBytes/32 }

// start starts the goroutine that moves values.
func (ov *Overflow) start() {
	if ov.client.writer == nil && !ov.Loop.Closing() {
		if err := ov.client.Open(ov.Loop, ov.Store, ov.Log); err != nil {
			panic("invariant: " + err.Error())
		}
	}
	ov.moving = ov.Loop.GoBackground(ov.run)
}

// run moves batches until the queue is short. It runs without the lock.
func (ov *Overflow) run() {
	for ov.Ctx.Err() == nil {
		ov.Loop.Lock()
		values, size := ov.next()
		ov.Loop.Unlock()
		if size == 0 {
			return
		}
		if err := ov.move(values, size); err != nil {
			ov.Loop.Locked(func() { ov.requeue(values, err) })
			select {
			case <-time.After(moveRetry):
			case <-ov.Ctx.Done():
			}
		}
	}
}

// next takes the values of one batch from the queue. If it returns none, run must return.
func (ov *Overflow) next() (values []queuedValue, size uint64) {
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
func (ov *Overflow) requeue(values []queuedValue, why error) {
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
func (ov *Overflow) move(values []queuedValue, size uint64) error {
	ctx, cancel := context.WithTimeout(ov.Ctx, moveTimeout)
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
		ov.Loop.Locked(func() { err = ov.commit(values, block) })
	}
	if err != nil {
		ov.client.Free([]segment.Block{block}, false)
	}
	return err
}

// commit enters a written batch into the store, and drops the bytes of those of its values that are still queued.
func (ov *Overflow) commit(values []queuedValue, block segment.Block) error {
	b := new(batch)
	_, _ = rand.Read(b.id[:]) // Read never returns an error.
	if err := ov.Store.Seal(ov.client.session, b.id, block, objectstore.Meta{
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
			q.job.Budget.Progress.Moved++
			q.job.RefundValue(len(q.encoded))
			ov.jobs.ResumeCredit(q.job)
		}
		offset += uint32(len(q.encoded))
	}
	if b.live == 0 {
		ov.Store.Free(b.id)
	}
	return nil
}

// Throttle is called after the frames of a session have been handled. If they brought values faster than the store
// takes them, it returns a channel for Pause. Results need no credit, so nothing else slows their senders down.
func (ov *Overflow) Throttle() <-chan struct{} {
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

// Pause waits for a channel from Throttle. The caller must not hold the lock.
func (*Overflow) Pause(caughtUp <-chan struct{}) {
	select {
	case <-caughtUp:
	case <-time.After(throttleMax):
	}
}

// Refused reports whether the store had no room for the latest batch.
func (ov *Overflow) Refused() bool { return ov.refusal != nil }

// storeEffect applies an effect of the object store that concerns the segments of batches, and reports whether it was
// one.
func (ov *Overflow) storeEffect(e objectstore.Effect) bool {
	e.GiveBack = e.GiveBack || len(ov.places) == 0
	return ov.client.Effect(e)
}

// Close frees the segments. The node's background goroutines must have stopped.
func (ov *Overflow) Close() error { return ov.client.Close() }

package lifecycle

import (
	"errors"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Stream is the state of a task that yields its results one item at a time. Items of earlier attempts stay valid when
// the task is retried. The next attempt yields them again, and these duplicates are dropped.
//
// Stream items may use only a part of their job's budgets. Otherwise a fast producer would leave no space for the tasks
// that its slow reader submits. Executors spend credit on items, and credit is granted while there is space. A producer
// without credit may still yield the item that follows the last one read. A reader therefore always gets the item that
// it waits for, however many items it holds, and cannot deadlock.
type Stream struct {
	// Sequence is for the node manager's use.
	Sequence uint64
	// Reader is the session that reads the stream.
	Reader Caller

	yielded uint32 // number of items that exist
	next    uint32 // index of the item that the current attempt yields next
	read    uint64 // number of items that the reader reports as read
	awaited bool   // the reader has asked for the end of the stream, whether or not it reads the items
}

// ReaderState says whether the session that reads a stream has ended, and how.
type ReaderState uint8

const (
	// ReaderConnected means that the session is open.
	ReaderConnected ReaderState = iota
	// ReaderInternal means that the node itself has submitted the stream, so it continues.
	ReaderInternal
	// ReaderExited means that a client or a peer has closed its session. The streams that it had begun to read stop.
	ReaderExited
	// ReaderDied means that a client or a peer has disconnected without a goodbye. The streams that it still held stop.
	ReaderDied
)

// loseReader stops or abandons a stream. A stream that its reader has left to run to its end is never stopped.
func (s *Stream) loseReader(state ReaderState) {
	switch {
	case state == ReaderConnected || s.Abandoned():
	case !s.awaited && (state == ReaderDied || state == ReaderExited && s.read > 0):
		s.read = ReadStopped
	default:
		s.read = ReadAbandoned
	}
}

// streamStopped reports whether the task is a stream that was asked to finish.
func (t *Task) streamStopped() bool { return t.Stream() != nil && t.Stream().read == ReadStopped }

// mayRetry reports whether a failed attempt may be followed by another.
func (t *Task) mayRetry() bool { return t.retries != 0 && !t.streamStopped() }

const (
	// ReadAll is the read count of a reader that waits for the end of the stream. No stream has that many items.
	ReadAll = 1 << 32
	// ReadAbandoned is the read count of a reader that will read no more. Neither credit nor backpressure limits its
	// stream, and further items are dropped.
	ReadAbandoned = 1 << 63
	// ReadStopped is like ReadAbandoned, and also asks the producer to finish when it yields its next item.
	ReadStopped = 3 << 62
	// ItemOverhead is the number of bytes charged for each item in addition to its value, so that small items count
	// too.
	ItemOverhead = 512
	// ItemWindow is the credit that an executor is granted at a time, in bytes of items.
	ItemWindow = 8 << 20
	// Items may use 1/inlineShare of the job's byte budget and 1/storedShare of the object store.
	inlineShare, storedShare = 2, 4
)

// items counts the bytes that the live stream items of a job occupy.
type items struct {
	inline, stored uint64
	stalled        []*Executor // executors that wait for these counts to fall
}

// producer is the part of an executor's state that concerns stream items.
type producer struct {
	streams           []*Task // streaming tasks that the executor runs
	received, granted uint64  // total bytes of items that were received and that are allowed
	stalledBy         *Job    // the job whose items are over budget, or nil
}

// Granted returns the total number of bytes of items that the executor may yield.
func (p *producer) Granted() uint64 { return max(p.granted, ItemWindow) }

// Stream returns the task's stream, or nil.
func (t *Task) Stream() *Stream {
	if t.Extra == nil {
		return nil
	}
	return t.Extra.Stream
}

// Abandoned reports whether the reader has announced that it will read no more.
func (s *Stream) Abandoned() bool { return s.read >= ReadAbandoned }

// ReadCount returns the reader's last report: a number of items, ReadAbandoned or ReadStopped.
func (s *Stream) ReadCount() uint64 { return s.read }

// HasYielded reports whether a streaming task is running and its current attempt has yielded the item with the given
// index.
func (t *Task) HasYielded(index uint32) bool { return t.executor != nil && index < t.Stream().next }

// StreamSent records that a streaming task has been sent to its executor.
func (l *Machine) StreamSent(t *Task, state ReaderState) {
	s := t.Stream()
	s.next = 1
	s.loseReader(state)
	t.executor.streams = append(t.executor.streams, t)
	l.forwardAwaited(t)
	l.progress(t)
}

// forwardAwaited tells a remote node that the reader has asked for the end of a stream, so that the stream continues if
// this node is lost. Without backpressure, the read count says that.
func (l *Machine) forwardAwaited(t *Task) {
	if x := t.executor; t.Stream().awaited && t.Spec.Backpressure && x != nil && x.remote &&
		!x.disconnected && t.phase != unsent {
		l.emit(Effect{Kind: Progress, Task: t, Executor: x, Count: ReadAll})
	}
}

// Item records that an executor has yielded item number index of task t, with a value of size bytes. t is nil for an
// abandoned task. Item reports whether the item is new and still has a reader. An error means that the executor has
// violated the protocol.
func (l *Machine) Item(x *Executor, t *Task, index uint32, size uint64) (wanted bool, err error) {
	overdrawn := x.received >= x.Granted()
	if !x.remote { // a remote node enforces the credit of its own workers
		x.received += size + ItemOverhead
	}
	if t == nil {
		return false, nil
	}
	s := t.Stream()
	switch {
	case t.executor != x:
		return false, errors.New("item of a task that another worker has")
	case s == nil:
		return false, errors.New("item of a task that has no stream")
	case index != s.next:
		return false, fmt.Errorf("got item %d, expected item %d", index, s.next)
	case overdrawn && uint64(index) > s.read+1:
		return false, errors.New("item exceeds the granted credit")
	}
	s.next++
	wanted = index > s.yielded && s.read < ReadAbandoned
	s.yielded = max(s.yielded, index)
	if x.remote && t.Spec.Backpressure && uint64(index) <= s.read && s.read < ReadAbandoned {
		// This attempt repeats an item that was read. The remote node has ignored the read count, which exceeded the
		// items that it had seen (see Read), and the reader will report no other before it gets a new item.
		l.emit(Effect{Kind: Progress, Task: t, Executor: x, Count: uint64(index)})
	}
	return wanted, nil
}

// Read records how many items of a task's stream have been read.
func (l *Machine) Read(t *Task, count uint64) {
	s := t.Stream()
	if s == nil || count <= s.read {
		return
	}
	if !s.awaited && count >= ReadAll && count < ReadAbandoned {
		s.awaited = true
		l.forwardAwaited(t)
	}
	if count > uint64(s.yielded) && count < ReadAbandoned && t.Spec.Backpressure {
		return // the reader waits for the end of the stream, but backpressure still applies
	}
	if s.read = count; count != ReadStopped {
		s.read = min(count, ReadAbandoned)
	}
	if count == ReadStopped && t.PausedUntil() != 0 {
		l.Fail(t, &mobulav1.ErrorValue{
			Kind: mobulav1.ErrorKind_ERROR_KIND_CANCELLED, Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
			Message: "the stream was not retried because its reader has left",
		}, l.now)
		return
	}
	l.progress(t)
}

// ReaderGone stops or unblocks the executor's streams whose reader has disconnected. Their further items are dropped
// and need no space.
func (l *Machine) ReaderGone(x *Executor, reader Caller, state ReaderState) {
	var freed []*Task
	for _, t := range x.streams {
		if s := t.Stream(); s.Reader == reader {
			s.loseReader(state)
			freed = append(freed, t)
		}
	}
	if len(freed) > 0 {
		l.Replenish(x)
	}
	for _, t := range freed {
		l.progress(t) // lifts backpressure
	}
}

// progress tells an executor how many items of a stream were read, if the executor may be waiting for that.
func (l *Machine) progress(t *Task) {
	s, x := t.Stream(), t.executor
	if s.read == 0 || x == nil || x.disconnected || t.phase == unsent {
		return
	}
	// An abandoned stream is always reported, because the producer may then stop its loop.
	if s.read < ReadAbandoned && !x.remote && !t.Spec.Backpressure &&
		(x.stalledBy == nil || s.read+1 < uint64(s.next)) {
		return
	}
	l.emit(Effect{Kind: Progress, Task: t, Executor: x, Count: s.read})
}

// streamLeft records that an executor no longer runs a streaming task.
func (l *Machine) streamLeft(x *Executor, t *Task) {
	x.streams = without(x.streams, t)
	l.Replenish(x)
}

// Replenish grants an executor more credit once it has used half of its window. It grants none while the executor runs
// a stream of a job whose items are over budget.
func (l *Machine) Replenish(x *Executor) {
	if x.Granted() > x.received+ItemWindow/2 || x.disconnected {
		return
	}
	for _, t := range x.streams {
		// items of abandoned streams are dropped and need no space
		if j := t.Spec.Job; l.itemsOverBudget(j) && t.Stream().read < ReadAbandoned {
			l.stall(x, j)
			return
		}
	}
	x.stalledBy = nil
	x.granted = x.received + ItemWindow
	l.emit(Effect{Kind: Grant, Executor: x, Count: x.granted})
}

// stall makes an executor wait until a job has space for items. The executor is told the read counts of its streams now
// and whenever they grow.
func (l *Machine) stall(x *Executor, j *Job) {
	if x.stalledBy == j {
		return
	}
	x.stalledBy = j
	j.items.stalled = append(j.items.stalled, x)
	for _, t := range x.streams {
		l.progress(t)
	}
}

// ItemsStalled reports whether a producer has used up its credit because the job's items are over budget. yielded is
// the total size of the items of those producers, which still grows while their readers read.
func (j *Job) ItemsStalled() (yielded uint64, stalled bool) {
	for _, x := range j.items.stalled {
		if x.stalledBy == j && !x.disconnected && len(x.streams) > 0 && x.received >= x.Granted() {
			yielded, stalled = yielded+x.received, true
		}
	}
	return yielded, stalled
}

// itemsOverBudget reports whether a job's items have used up one of their budgets.
func (l *Machine) itemsOverBudget(j *Job) bool {
	return j.items.inline >= j.MaxBytes/inlineShare || j.items.stored >= l.cfg.StoreBytes/storedShare
}

// ItemAdded charges a stream item with a value of size bytes to its job. stored is set if the value is in the object
// store.
func (l *Machine) ItemAdded(j *Job, size uint64, stored bool) {
	*j.items.of(stored) += size + ItemOverhead
}

// ItemFreed reverses ItemAdded. Executors that were waiting for space get credit again.
func (l *Machine) ItemFreed(j *Job, size uint64, stored bool) {
	*j.items.of(stored) -= size + ItemOverhead
	if len(j.items.stalled) == 0 || l.itemsOverBudget(j) {
		return
	}
	stalled := j.items.stalled
	j.items.stalled = nil
	for _, x := range stalled {
		if x.stalledBy == j {
			x.stalledBy = nil
			l.Replenish(x)
		}
	}
}

func (i *items) of(stored bool) *uint64 {
	if stored {
		return &i.stored
	}
	return &i.inline
}

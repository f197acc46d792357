package life

import (
	"errors"
	"fmt"
)

// Stream is the life of a stream, which are results that a task gives one by one. Items that an attempt gave stay when the task runs again: the next
// attempt gives them again, and those are dropped.
//
// The items of streams have a part of the budgets of their job, or a quick producer would leave no room for what its slow reader calls meanwhile.
// Executors spend credit on them, which is granted while there is room. Beyond it a producer may still give the one item after the last that was
// read: so whoever waits for an item gets it, whatever it holds, and there is no deadlock.
type Stream struct {
	// Sequence is the owner's.
	Sequence uint64
	// Reader is who reads the stream.
	Reader Caller

	yielded uint32 // items that there are
	next    uint32 // item that the current attempt gives next
	read    uint64 // items that the reader has read, as it says
}

const (
	// Nobody is what a reader that will read no more says that it has read: neither credit nor backpressure holds its stream back, and its items
	// are dropped.
	Nobody = 1 << 63
	// ItemOverhead is what an item costs besides its value, in bytes, and spends besides: small ones count too.
	ItemOverhead = 512
	// ItemWindow is how many bytes of items an executor may be ahead.
	ItemWindow = 8 << 20
	// inlineShare and storedShare: so much of the job's bytes, and of the object store, is for items.
	inlineShare, storedShare = 2, 4
)

// items is what the living items of a job occupy, in bytes.
type items struct {
	inline, stored uint64
	stalled        []*Executor // that wait until it is less
}

// producer is the part of an executor that gives items.
type producer struct {
	streams       []*Task // that it runs
	came, granted uint64  // bytes of items since it began: what came, and what may
	stalledBy     *Job    // whose items leave no room for more; nil while there is
}

// Granted returns how many bytes of items the executor may give, in all.
func (p *producer) Granted() uint64 { return max(p.granted, ItemWindow) }

// Stream returns what the task has of a stream, or nil.
func (t *Task) Stream() *Stream {
	if t.Rare == nil {
		return nil
	}
	return t.Rare.Stream
}

// Abandoned reports whether the reader has said that it reads no more.
func (s *Stream) Abandoned() bool { return s.read == Nobody }

// HasGiven reports whether a task, whose results are a stream, runs and is past an item.
func (t *Task) HasGiven(index uint32) bool { return t.on != nil && index < t.Stream().next }

// StreamSent says that a task whose results are a stream has been sent to its executor. read says whether its reader is still there.
func (l *Life) StreamSent(t *Task, read bool) {
	s := t.Stream()
	if s.next = 1; !read {
		s.read = Nobody
	}
	t.on.streams = append(t.on.streams, t)
	l.progress(t)
}

// Item takes note of an item of a stream, with a value of so many bytes: the one with that index of a task, nil for one that was given up. It reports
// whether the item is new to somebody. An error says what the executor does wrong.
func (l *Life) Item(x *Executor, t *Task, index uint32, size uint64) (wanted bool, err error) {
	overdrawn := x.came >= x.Granted()
	if !x.away { // another node sees to what its executors may give
		x.came += size + ItemOverhead
	}
	if t == nil {
		return false, nil
	}
	s := t.Stream()
	switch {
	case t.on != x:
		return false, errors.New("item of a task that another worker has")
	case s == nil:
		return false, errors.New("item of a task that has no stream")
	case index != s.next:
		return false, fmt.Errorf("item %d in place of %d", index, s.next)
	case overdrawn && uint64(index) > s.read+1:
		return false, errors.New("credit for items overdrawn")
	}
	s.next++
	wanted = index > s.yielded && s.read < Nobody
	s.yielded = max(s.yielded, index)
	return wanted, nil
}

// Read says how many items of a task's stream have been read.
func (l *Life) Read(t *Task, count uint64) {
	s := t.Stream()
	if s == nil || count <= s.read {
		return
	}
	if count > uint64(s.yielded) && count < Nobody && t.Spec.Backpressure {
		return // its reader waits for the end: what the option says holds all the same
	}
	s.read = min(count, Nobody)
	l.progress(t)
}

// ReaderGone lets the streams of an executor go on whose reader has ended: what they still yield needs no room.
func (l *Life) ReaderGone(x *Executor, reader Caller) {
	var freed []*Task
	for _, t := range x.streams {
		if s := t.Stream(); s.Reader == reader {
			s.read = Nobody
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

// progress tells an executor how far a stream was read, if that is what it may be waiting for.
func (l *Life) progress(t *Task) {
	s, x := t.Stream(), t.on
	if s.read == 0 || x == nil || x.deaf || t.phase == unsent {
		return
	}
	// A producer may end its loop when it hears that nobody reads.
	if s.read < Nobody && !x.away && !t.Spec.Backpressure && (x.stalledBy == nil || s.read+1 < uint64(s.next)) {
		return
	}
	l.emit(Effect{Kind: Progress, Task: t, Executor: x, Count: s.read})
}

// streamLeft takes note that an executor has a stream no more.
func (l *Life) streamLeft(x *Executor, t *Task) {
	x.streams = without(x.streams, t)
	l.Replenish(x)
}

// Replenish grants an executor credit for items when half of the window is used, unless the items of a job whose streams it runs leave no room.
func (l *Life) Replenish(x *Executor) {
	if x.Granted() > x.came+ItemWindow/2 || x.deaf {
		return
	}
	for _, t := range x.streams {
		if j := t.Spec.Job; l.crowded(j) && t.Stream().read < Nobody { // what nobody reads is dropped, and needs no room
			l.stall(x, j)
			return
		}
	}
	x.stalledBy = nil
	x.granted = x.came + ItemWindow
	l.emit(Effect{Kind: Grant, Executor: x, Count: x.granted})
}

// stall has an executor wait until a job has room for items. It is told now what its streams' readers have read, and whenever they read more.
func (l *Life) stall(x *Executor, j *Job) {
	if x.stalledBy == j {
		return
	}
	x.stalledBy = j
	j.items.stalled = append(j.items.stalled, x)
	for _, t := range x.streams {
		l.progress(t)
	}
}

// crowded reports whether the items of a job leave no room for more.
func (l *Life) crowded(j *Job) bool {
	return j.items.inline >= j.MaxBytes/inlineShare || j.items.stored >= l.cfg.StoreBytes/storedShare
}

// Occupy says that an item of a job's streams is there, with a value of so many bytes in the object store or beside it.
func (l *Life) Occupy(j *Job, size uint64, stored bool) {
	*j.items.of(stored) += size + ItemOverhead
}

// Vacate says that it is gone. Executors that waited for room go on.
func (l *Life) Vacate(j *Job, size uint64, stored bool) {
	*j.items.of(stored) -= size + ItemOverhead
	if len(j.items.stalled) == 0 || l.crowded(j) {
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

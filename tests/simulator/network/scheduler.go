// Package network delivers the messages of a simulation one at a time, in virtual time. It must be used inside a
// synctest bubble, under seeded.Run. No goroutine is preempted there, so the package has no locks.
package network

import (
	"container/heap"
	"hash/fnv"
	"math/rand/v2"
	"testing/synctest"
	"time"

	"github.com/mobula-dev/mobula/tests/simulator/seeded"
)

// Scheduler runs the steps of a simulation. A step delivers a message or runs a timer. It begins when all goroutines
// are blocked.
type Scheduler struct {
	seed    uint64
	began   time.Time
	events  events
	serial  uint64
	wake    chan struct{} // signals an event that may be earlier than the one for which Run waits
	timer   *time.Timer
	uses    map[string]uint64 // how many queues have had each name
	blocked []*Queue

	// Steps counts the steps, and Digest is a hash of their times and their queues.
	Steps, Digest uint64
}

type event struct {
	at     time.Duration
	serial uint64
	source uint64
	run    func()
}

// events implements heap.Interface.
type events []event

func (h *events) Len() int      { return len(*h) }
func (h *events) Swap(i, j int) { (*h)[i], (*h)[j] = (*h)[j], (*h)[i] }
func (h *events) Push(x any)    { *h = append(*h, x.(event)) } //nolint:errcheck // Only events are pushed.
func (h *events) Less(i, j int) bool {
	a, b := &(*h)[i], &(*h)[j]
	return a.at < b.at || a.at == b.at && a.serial < b.serial
}

func (h *events) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

// NewScheduler returns a scheduler whose delays follow from a seed.
func NewScheduler(seed uint64) *Scheduler {
	return &Scheduler{
		seed:  seed,
		began: time.Now(),
		wake:  make(chan struct{}, 1),
		timer: time.NewTimer(0),
		uses:  make(map[string]uint64),
	}
}

// Now returns the virtual time since the simulation began.
func (s *Scheduler) Now() time.Duration { return time.Since(s.began) }

// After runs f as a step after a delay. f must not block.
func (s *Scheduler) After(d time.Duration, f func()) { s.schedule(s.Now()+d, 0, f) }

func (s *Scheduler) schedule(at time.Duration, source uint64, f func()) {
	s.serial++
	heap.Push(&s.events, event{at, s.serial, source, f})
	if s.events[0].serial == s.serial {
		select {
		case s.wake <- struct{}{}:
		default:
		}
	}
}

// Run runs steps until some time has passed.
func (s *Scheduler) Run(d time.Duration) {
	over := false
	s.After(d, func() { over = true })
	for !over {
		if wait := s.events[0].at - s.Now(); wait > 0 {
			s.timer.Reset(wait)
			select {
			case <-s.timer.C:
			case <-s.wake:
			}
			continue
		}
		synctest.Wait()
		e, _ := heap.Pop(&s.events).(event)
		s.Steps++
		s.Digest = (s.Digest ^ uint64(e.at) ^ e.source) * 0x100000001b3
		seeded.Advance()
		e.run()
	}
}

// Rand returns random numbers for one purpose. They do not depend on the numbers that were drawn for other purposes, so
// that a shrunk scenario keeps most of its schedule.
func (s *Scheduler) Rand(name string) *rand.Rand {
	h := fnv.New64a()
	_, _ = h.Write([]byte(name)) // A hash never fails.
	s.uses[name]++
	return rand.New(rand.NewPCG(s.seed, h.Sum64()+s.uses[name])) //nolint:gosec // The seed must decide.
}

// Reopen continues the queues that were closed. Call it whenever a queue may have opened.
func (s *Scheduler) Reopen() {
	blocked := s.blocked
	s.blocked = nil
	for _, q := range blocked {
		q.scheduleHead()
	}
}

// Queue delivers messages in order, each after a random delay.
type Queue struct {
	s       *Scheduler
	id      uint64
	rand    *rand.Rand
	latency time.Duration
	open    func() bool
	waiting []message
	deliver func() // deliverHead, allocated once
}

type message struct {
	due     time.Duration
	deliver func()
}

// NewQueue returns a queue with a typical delay. While open returns false, the queue keeps its messages.
func (s *Scheduler) NewQueue(name string, latency time.Duration, open func() bool) *Queue {
	q := &Queue{s: s, rand: s.Rand(name), latency: latency, open: open}
	// A slow queue is overtaken by long chains of other messages.
	if q.id, q.deliver = q.rand.Uint64(), q.deliverHead; q.rand.IntN(10) == 0 {
		q.latency *= 20
	}
	return q
}

// Post appends a message. deliver must not block.
func (q *Queue) Post(deliver func()) {
	delay := 1 + time.Duration(q.rand.Int64N(int64(2*q.latency)))
	if q.rand.IntN(50) == 0 {
		delay *= 10
	}
	if q.waiting = append(q.waiting, message{q.s.Now() + delay, deliver}); len(q.waiting) == 1 {
		q.scheduleHead()
	}
}

func (q *Queue) scheduleHead() {
	q.s.schedule(max(q.waiting[0].due, q.s.Now()+time.Duration(q.rand.Int64N(int64(q.latency/4)))), q.id, q.deliver)
}

func (q *Queue) deliverHead() {
	if !q.open() {
		q.s.blocked = append(q.s.blocked, q)
		return
	}
	head := q.waiting[0]
	if q.waiting = q.waiting[1:]; len(q.waiting) > 0 {
		q.scheduleHead()
	}
	head.deliver()
}

package kernel

import (
	"math"
	"time"

	"github.com/mobula-dev/mobula/internal/telemetry"
)

// RunningTasks gives a handle to each task that a worker has, so that the worker's frames find their task without a
// map.
//
// The lower half of a handle is the index of a slot, and the upper half counts the uses of that slot. So a handle is
// never valid twice, and a late frame for an abandoned task finds nothing.
type RunningTasks struct {
	table []HandleSlot
	free  []uint32 // the indexes of the empty slots
}

// HandleSlot is what the node notes about a task while a worker has it.
type HandleSlot struct {
	Task       *Task       // nil if the slot is empty
	Sent       int64       // when the task was sent, on the node's clock
	Span       *OpenSpan   // nil unless the task is traced
	Limit      *time.Timer // the timer of the task's time limit, or nil
	Lane       uint32      // the number of the worker's lane that has the task
	use        uint32      // the upper half of the slot's latest handle
	ArgsPinned bool        // the task's stored arguments are pinned, and cannot be spilled
}

// PinArgs notes that the task's stored arguments are pinned.
func (s *HandleSlot) PinArgs() { s.ArgsPinned = true }

// TakePins reports whether the task's arguments are pinned. If they are, the caller must unpin them later.
func (s *HandleSlot) TakePins() bool {
	pinned := s.ArgsPinned
	s.ArgsPinned = false
	return pinned
}

// StartLimit starts the timer of the task's time limit. expire runs without the lock.
func (s *HandleSlot) StartLimit(limit time.Duration, expire func()) {
	s.Limit = time.AfterFunc(limit, expire)
}

// reset stops the timer of the time limit, and forgets the pins.
func (s *HandleSlot) reset() {
	if s.Limit != nil {
		s.Limit.Stop()
		s.Limit = nil
	}
	s.ArgsPinned = false
}

// Add returns a new handle for a task.
func (rt *RunningTasks) Add(t *Task) uint64 {
	var i uint32
	if n := len(rt.free); n > 0 {
		i, rt.free = rt.free[n-1], rt.free[:n-1]
	} else {
		i = uint32(len(rt.table))
		rt.table = append(rt.table, HandleSlot{})
	}
	s := &rt.table[i]
	s.Task = t
	s.use++
	return uint64(s.use)<<32 | uint64(i)
}

// Get returns the task with that handle, or nil if the handle is not valid.
func (rt *RunningTasks) Get(handle uint64) *Task {
	i := uint32(handle & math.MaxUint32)
	if int(i) >= len(rt.table) || uint64(rt.table[i].use) != handle>>32 {
		return nil
	}
	return rt.table[i].Task
}

// Slot returns the slot of a valid handle.
func (rt *RunningTasks) Slot(handle uint64) *HandleSlot { return &rt.table[uint32(handle)] }

// Remove makes a valid handle invalid.
func (rt *RunningTasks) Remove(handle uint64) {
	i := uint32(handle)
	s := &rt.table[i]
	s.Task = nil
	s.reset()
	rt.free = append(rt.free, i)
}

// Slots returns all slots, including the empty ones. The caller must not change them.
func (rt *RunningTasks) Slots() []HandleSlot { return rt.table }

// Count returns the number of tasks that workers have.
func (rt *RunningTasks) Count() int { return len(rt.table) - len(rt.free) }

// OpenSpan is the queue span of a task that a worker has.
type OpenSpan struct {
	Span  telemetry.Pending
	Begun int64 // on the node's clock; 0 while the task waits for its turn
}

package service

import (
	"math"
	"time"
)

// runningTasks gives a handle to each task that a worker has, so that the worker's frames find their task without a
// map.
//
// The lower half of a handle is the index of a slot, and the upper half counts the uses of that slot. So a handle is
// never valid twice, and a late frame for an abandoned task finds nothing.
type runningTasks struct {
	table []handleSlot
	free  []uint32 // the indexes of the empty slots
}

// handleSlot is what the node notes about a task while a worker has it.
type handleSlot struct {
	task       *task       // nil if the slot is empty
	sent       int64       // when the task was sent, on the node's clock
	span       *openSpan   // nil unless the task is traced
	limit      *time.Timer // the timer of the task's time limit, or nil
	lane       uint32
	use        uint32
	argsPinned bool // the task's stored arguments are pinned, and cannot be spilled
}

// pinArgs notes that the task's stored arguments are pinned.
func (s *handleSlot) pinArgs() { s.argsPinned = true }

// takePins reports whether the task's arguments are pinned. If they are, the caller must unpin them later.
func (s *handleSlot) takePins() bool {
	pinned := s.argsPinned
	s.argsPinned = false
	return pinned
}

// startLimit starts the timer of the task's time limit. expire runs without the lock.
func (s *handleSlot) startLimit(limit time.Duration, expire func()) {
	s.limit = time.AfterFunc(limit, expire)
}

// reset stops the timer of the time limit, and forgets the pins.
func (s *handleSlot) reset() {
	if s.limit != nil {
		s.limit.Stop()
		s.limit = nil
	}
	s.argsPinned = false
}

// add returns a new handle for a task.
func (rt *runningTasks) add(t *task) uint64 {
	var i uint32
	if n := len(rt.free); n > 0 {
		i, rt.free = rt.free[n-1], rt.free[:n-1]
	} else {
		i = uint32(len(rt.table))
		rt.table = append(rt.table, handleSlot{})
	}
	s := &rt.table[i]
	s.task = t
	s.use++
	return uint64(s.use)<<32 | uint64(i)
}

// get returns the task with that handle, or nil if the handle is not valid.
func (rt *runningTasks) get(handle uint64) *task {
	i := uint32(handle & math.MaxUint32)
	if int(i) >= len(rt.table) || uint64(rt.table[i].use) != handle>>32 {
		return nil
	}
	return rt.table[i].task
}

// slot returns the slot of a valid handle.
func (rt *runningTasks) slot(handle uint64) *handleSlot { return &rt.table[uint32(handle)] }

// remove makes a valid handle invalid.
func (rt *runningTasks) remove(handle uint64) {
	i := uint32(handle)
	s := &rt.table[i]
	s.task = nil
	s.reset()
	rt.free = append(rt.free, i)
}

// slots returns all slots, including the empty ones. The caller must not change them.
func (rt *runningTasks) slots() []handleSlot { return rt.table }

// count returns the number of tasks that workers have.
func (rt *runningTasks) count() int { return len(rt.table) - len(rt.free) }

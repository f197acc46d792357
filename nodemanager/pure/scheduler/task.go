package scheduler

// State is the state of a task in the scheduler. The package comment shows the transitions.
type State uint8

const (
	// Idle: the scheduler does not know the task.
	Idle State = iota
	// Waiting: arguments are missing.
	Waiting
	// Queued: the task is ready to run and waits for resources or a worker.
	Queued
	// Dispatched: a worker has the task, which is running or is pipelined behind the head of its lane.
	Dispatched
	// Blocked: the task is blocked in a get and has released its CPUs.
	Blocked
)

// String returns a description of the state.
func (s State) String() string {
	switch s {
	case Idle:
		return "idle"
	case Waiting:
		return "waiting for arguments"
	case Queued:
		return "queued"
	case Dispatched:
		return "dispatched"
	case Blocked:
		return "blocked"
	default:
		return "unknown state"
	}
}

// Task is the scheduler's state of a task. It takes 56 bytes and is meant to be embedded in the caller's record. Unless
// it is Idle, it is linked into the scheduler's lists and must not be copied.
type Task struct {
	// Class is the task's class. The caller sets it before Submit. Requeue changes it if isolate is set.
	Class *Class
	// Record points to the caller's record that embeds the task. The scheduler never reads it.
	Record any

	next, prev *Task
	lane       *Lane // set while Dispatched or Blocked
	missing    int32 // number of missing arguments, while Waiting
	state      State
}

// State returns the task's state.
func (t *Task) State() State { return t.state }

// Lane returns the lane of a task that is Dispatched or Blocked, and nil otherwise.
func (t *Task) Lane() *Lane { return t.lane }

// Pipelined reports whether the task is in a lane, behind its head.
func (t *Task) Pipelined() bool { return t.lane != nil && t.prev != nil }

// taskList is a doubly linked list through Task.next and Task.prev. A task is in at most one list: its job's waiting
// list, its class's queue or its lane.
type taskList struct {
	first, last *Task
	n           int
}

func (l *taskList) pushBack(t *Task) {
	t.prev, t.next = l.last, nil
	if l.last == nil {
		l.first = t
	} else {
		l.last.next = t
	}
	l.last = t
	l.n++
}

func (l *taskList) pushFront(t *Task) {
	t.prev, t.next = nil, l.first
	if l.first == nil {
		l.last = t
	} else {
		l.first.prev = t
	}
	l.first = t
	l.n++
}

func (l *taskList) remove(t *Task) {
	if t.prev == nil {
		l.first = t.next
	} else {
		t.prev.next = t.next
	}
	if t.next == nil {
		l.last = t.prev
	} else {
		t.next.prev = t.prev
	}
	t.next, t.prev = nil, nil
	l.n--
}

// drain empties the list into a slice, making every task Idle.
func (l *taskList) drain(to []*Task) []*Task {
	for t := l.first; t != nil; t = l.first {
		l.remove(t)
		t.lane, t.missing, t.state = nil, 0, Idle
		to = append(to, t)
	}
	return to
}

package lifecycle

// crash describes the death of a process from the view of one task that the process had started.
type crash struct {
	// Alone means that the process had started no other task.
	Alone bool
	// Isolated means that the process never runs two tasks at a time. Any other task that it had started was blocked in
	// a get.
	Isolated bool
	// Blameless means that the node killed the process for a reason other than this task.
	Blameless bool
	// OOM means that the process was killed for lack of memory, to which everything on the machine contributes.
	OOM bool
	// OverLimit means that the task has exceeded its own memory limit, as a retry would.
	OverLimit bool
}

// attempts is the part of a task's history that determines whether it may be retried.
type attempts struct {
	// Once means that the task must not run twice, whatever killed its process.
	Once bool
	// Retries is the number of retries left for crashes that the task causes; -1 means no limit.
	Retries int32
	// Suspected counts crashes that happened while other tasks ran in the same process. They are charged to Retries
	// once the task crashes alone.
	Suspected int32
	// OOMKills counts kills for lack of memory, which have a separate budget.
	OOMKills int32
}

// OOMRetryPolicy limits the retries of a task that is killed for lack of memory. The zero value allows none.
type OOMRetryPolicy struct {
	// Retries is the number of retries; a negative value means no limit.
	Retries int32
	// Backoff is the pause before the first retry, in nanoseconds. It doubles with each retry, up to a minute.
	Backoff int64
}

// pauseMax is the longest pause, in nanoseconds.
const pauseMax = 60e9

// verdict is the decision about a task whose process has died.
type verdict struct {
	// Retry means that the task runs again. Otherwise it fails with the crash.
	Retry bool
	// Isolate means that the retry gets its own process, so that another crash can be blamed on the task.
	Isolate bool
	// Pause is the delay before the retry, in nanoseconds.
	Pause int64
}

// blame decides about a task that a dead process had started, and returns the task's updated history. If the process
// ran several tasks, the cause of the crash is unknown. Each task is then retried in its own process, and only a task
// that crashes that process too is blamed.
func (y attempts) blame(c crash, p OOMRetryPolicy) (verdict, attempts) {
	switch {
	case y.Once, c.OverLimit:
		return verdict{}, y
	case c.OOM:
		if p.Retries >= 0 && y.OOMKills >= p.Retries {
			return verdict{}, y
		}
		pause := min(p.Backoff<<min(y.OOMKills, 10), pauseMax)
		y.OOMKills++
		return verdict{Retry: true, Isolate: true, Pause: pause}, y
	case c.Blameless:
		return verdict{Retry: true}, y
	case !c.Alone && !c.Isolated:
		y.Suspected++
		return verdict{Retry: true, Isolate: true}, y
	case y.Retries < 0:
		return verdict{Retry: true, Isolate: true}, y
	}
	left := y.Retries - 1 - y.Suspected
	y.Retries, y.Suspected = max(left, 0), 0
	return verdict{Retry: left >= 0, Isolate: left >= 0}, y
}

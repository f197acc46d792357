package speculation

import mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

// startMax is the time that an extra attempt gets for the start of its worker, before it can count as slow itself.
const startMax = 3e9 // limits.md: speculationStart

// Attempt describes one attempt of a task.
type Attempt struct {
	// Age is the time since the attempt was given to its node or its worker.
	Age int64
	// Silent means that its node is silent.
	Silent bool
	// Waits means that it has no resources, and competes with other work for them.
	Waits bool
	// Committed means that it may publish its results, or has sent the first of them.
	Committed bool
}

// Task describes an unfinished task that may have extra attempts.
type Task struct {
	Kind *Kind
	// Left is how many more extra attempts may start.
	Left int
	// First is the only attempt, or the earlier of two.
	First Attempt
	// Extra is the later attempt. It is valid if HasExtra is set.
	Extra    Attempt
	HasExtra bool
}

// Action is what the owner of a task must do.
type Action uint8

const (
	// Continue: nothing changes.
	Continue Action = iota
	// StartForSilence: start an extra attempt if a CPU is idle on another node, because the first one's node is silent.
	StartForSilence
	// StartForSlowness: do so because the first attempt has run much longer than others of its kind.
	StartForSlowness
	// DropFirst: cancel the first attempt. The extra attempt takes its place.
	DropFirst
	// DropExtra: cancel the extra attempt.
	DropExtra
)

// Decide returns the next action for a task.
func Decide(t *Task) Action {
	if t.HasExtra {
		return decideBetween(t)
	}
	switch first := t.First; {
	case t.Left <= 0 || first.Committed || first.Waits:
		return Continue
	case first.Silent: // It needs no budget, because the task would run again after the node's lease anyway.
		return StartForSilence
	case t.Kind.isSlow(first.Age) && t.Kind.affords(t.Kind.median):
		return StartForSlowness
	default:
		return Continue
	}
}

// decideBetween is Decide for a task with two attempts.
func decideBetween(t *Task) Action {
	switch first, extra := t.First, t.Extra; {
	case first.Waits && !extra.Silent:
		return DropFirst
	case extra.Waits, extra.Silent && !first.Silent:
		return DropExtra
	case extra.Silent && t.Left > 0: // Both nodes are silent, so the task needs room for a third attempt.
		return DropFirst
	case !first.Silent && t.Kind.isSlow(extra.Age-startMax) && !t.Kind.affords(extra.Age-t.Kind.median):
		return DropExtra // The task is slow on both nodes, so the cause is probably its input.
	default:
		return Continue
	}
}

// FailsTask reports whether the failure of one of two attempts is the outcome of their task. That holds for an error of
// the user's code, for a failed argument, which has no error of its own, and for an attempt that was cancelled or has
// missed its deadline. After any other failure, the other attempt continues alone.
func FailsTask(e *mobulav1.ErrorValue, stopped bool) bool {
	return stopped || e == nil || e.GetKind() == mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED
}

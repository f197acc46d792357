package kernel

import "github.com/mobula-dev/mobula/nodemanager/pure/activity"

// TaskUse has what observation.UseMeter has measured for a task.
type TaskUse struct {
	attempt uint32
	task    *activity.Use // of that attempt
	actor   *activity.Use // on the first constructor of an actor: of all its incarnations on this node
}

// OfAttempt returns the use of an attempt, for writing. It forgets that of an earlier attempt.
func (u *TaskUse) OfAttempt(attempt uint32) *activity.Use {
	if u.task == nil || u.attempt != attempt {
		u.attempt, u.task = attempt, new(activity.Use)
	}
	return u.task
}

// OfActor returns the use of the actor that the task has created, for writing.
func (u *TaskUse) OfActor() *activity.Use {
	if u.actor == nil {
		u.actor = new(activity.Use)
	}
	return u.actor
}

// MeasuredUse returns the use of the task's current attempt, or nil if that was not measured.
func (t *Task) MeasuredUse() *activity.Use {
	if t.Extra == nil || t.Extend().Use.attempt != t.Attempt() {
		return nil
	}
	return t.Extend().Use.task
}

// MeasuredUse returns the use of the actor, or nil if it was not measured on this node.
func (a *Actor) MeasuredUse() *activity.Use {
	if a.Creation == nil || a.Creation.Extra == nil {
		return nil
	}
	return a.Creation.Extend().Use.actor
}

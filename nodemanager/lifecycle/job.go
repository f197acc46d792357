package lifecycle

import (
	"cmp"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// Job is the lifecycle state of the work that one driver has started. The node manager embeds it in its own record of the job.
//
// A detached actor outlives its driver and still needs its job. The job therefore continues without a driver until its last detached
// actor has died. Work that descends from a detached actor, through any number of calls, also outlives the driver. All other work of the
// job stops when the driver exits.
type Job struct {
	// Record is the node manager's record. It names the job in messages.
	Record fmt.Stringer
	// MaxBytes is the budget for the job's specs and inline values.
	MaxBytes uint64
	// StopReason says who has stopped the job. It is empty if the driver has ended by itself.
	StopReason string

	items      items
	sched      *scheduler.Job
	detached   int     // number of detached actors that are not dead
	paused     []*Task // tasks that are waiting out a pause before a retry
	driverless bool
	ended      bool
}

// Init initializes a job.
func (j *Job) Init(s *scheduler.Job, record fmt.Stringer) { j.sched, j.Record = s, record }

// Ended reports whether the job has finished, which is the case from the event JobEnding on.
func (j *Job) Ended() bool { return j.ended }

// HasDetached reports whether the job has a detached actor that is not dead.
func (j *Job) HasDetached() bool { return j.detached > 0 }

// DriverReturned records that a job which has continued without its driver is connected to the driver's node again.
func (j *Job) DriverReturned() { j.driverless = false }

// PausedTasks returns the tasks that are waiting out a pause before a retry. The scheduler does not know them.
func (j *Job) PausedTasks() []*Task { return j.paused }

// OutlivesDriver reports whether work that the executor submits from inside the task parent outlives the driver. parent is nil for work
// that is submitted outside any task.
func (x *Executor) OutlivesDriver(j *Job, parent *Task) bool {
	if j.driverless {
		return true // only work that outlives the driver remains
	}
	if parent != nil {
		return parent.OutlivesDriver || parent.actor != nil && parent.actor.outlivesDriver
	}
	for _, a := range x.actors { // the submitter is a goroutine or thread of one of these actors
		if a.outlivesDriver {
			return true
		}
	}
	return false
}

// DriverGone records that a job's driver has exited. It emits DetachJob or EndJob.
func (l *Machine) DriverGone(j *Job) {
	switch {
	case j.ended || j.driverless:
	case j.detached > 0:
		l.emit(Effect{Kind: DetachJob, Job: j})
	default:
		l.emit(Effect{Kind: EndJob, Job: j})
	}
}

// JobDetached stops the work that does not outlive the driver. actors and tasks are all those of the job.
func (l *Machine) JobDetached(j *Job, actors []*Actor, tasks []*Task, now int64) {
	gone := j.EndError()
	j.driverless = true
	for _, a := range actors {
		if a.StopsWithDriver() && a.state == Alive && len(a.inFlight) == 0 {
			l.TerminateActor(a, gone, false, now) // Its process is not killed, so that the actor can clean up.
		}
	}
	l.OwnerGone(actors, tasks, gone, now)
}

// OwnerGone stops actors and function tasks whose owner is gone, except those that outlive the driver.
func (l *Machine) OwnerGone(actors []*Actor, tasks []*Task, gone *mobulav1.ErrorValue, now int64) {
	for _, a := range actors {
		if a.StopsWithDriver() {
			l.TerminateActor(a, gone, true, now)
		}
	}
	for _, t := range tasks {
		if t.StopsWithDriver() && t.Spec.Kind == Function {
			l.Stop(t, gone, t.executor != nil && t.executor.isolated, now)
		}
	}
}

// JobEnding terminates the actors of a job. The node manager calls JobGone after it has released the job's other state.
func (l *Machine) JobEnding(j *Job, actors []*Actor, now int64) {
	j.ended = true
	for _, a := range actors {
		l.TerminateActor(a, j.EndError(), false, now)
	}
}

// JobGone fails all tasks of a job that the scheduler has or that are paused.
func (l *Machine) JobGone(j *Job, now int64) {
	l.now = now
	gone := j.EndError()
	for _, s := range l.sched.JobGone(j.sched, now) {
		t := taskOf(s)
		if t == nil || t.phase == done {
			continue
		}
		e := t.stoppedError(gone)
		l.unassign(t)
		l.fail(t, e)
	}
	for len(j.paused) > 0 {
		l.fail(j.paused[0], gone)
	}
}

// detachedActorDied counts the death of an actor if it is detached. A job without a driver finishes with its last detached actor.
func (l *Machine) detachedActorDied(a *Actor) {
	if !a.class.Detached {
		return
	}
	j := a.creation.Spec.Job
	if j.detached--; j.driverless && j.detached == 0 {
		l.emit(Effect{Kind: EndJob, Job: j})
	}
}

// EndError returns the error for work that is stopped because its job has finished or lost its driver.
func (j *Job) EndError() *mobulav1.ErrorValue {
	why := cmp.Or(j.StopReason, fmt.Sprintf("the driver of job %v has exited", j.Record))
	if j.driverless {
		why = fmt.Sprintf("job %v finished when its last detached actor died", j.Record)
	}
	return &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_SESSION_CLOSED, Message: why,
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
	}
}

package lifecycle

import (
	"cmp"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// Job is the lifecycle state of the work that one driver has started. The node manager embeds it in its own record of
// the job.
//
// A detached actor outlives its driver and still needs its job. The job therefore continues without a driver until its
// last detached actor has died. If the job has reached several nodes, only its record in the control plane says when
// that is. Work that descends from a detached actor, through any number of tasks and actors, also outlives the driver.
// All other work of the job stops when the driver exits.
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
	open       bool    // another node may have a detached actor of the job
	outlived   bool    // a detached actor is known to have outlived the driver
	driverless bool
	ended      bool
}

// Init initializes a job.
func (j *Job) Init(s *scheduler.Job, record fmt.Stringer) { j.sched, j.Record = s, record }

// Ended reports whether the job has finished, which is the case from the event JobEnding on.
func (j *Job) Ended() bool { return j.ended }

// HasDetached reports whether the job has a detached actor that is not dead.
func (j *Job) HasDetached() bool { return j.detached > 0 }

// Driverless reports whether the job continues although its driver has exited.
func (j *Job) Driverless() bool { return j.driverless }

// Share records that the job has reached another node. It then does not end before JobRecorded says that it is closed.
func (j *Job) Share() { j.open = true }

// Open reports whether another node may have a detached actor of the job.
func (j *Job) Open() bool { return j.open }

// PausedTasks returns the tasks that are waiting out a pause before a retry. The scheduler does not know them.
func (j *Job) PausedTasks() []*Task { return j.paused }

// OutlivesDriver reports whether work that the executor submits from inside the task parent outlives the driver. parent
// is nil for work that is submitted outside any task. The work that a call starts belongs to the called actor.
func (x *Executor) OutlivesDriver(j *Job, parent *Task) bool {
	if parent != nil {
		return !parent.StopsWithDriver()
	}
	// The submitter is a goroutine or thread of one of the actors. After the driver's exit, only work that outlives the
	// driver remains.
	return x.HasActorThatOutlivesDriver() || j.driverless
}

// HasActorThatOutlivesDriver reports whether the executor hosts an actor that outlives the driver.
func (x *Executor) HasActorThatOutlivesDriver() bool {
	for _, a := range x.actors {
		if a.outlivesDriver {
			return true
		}
	}
	return false
}

// StopsWithDriver reports whether the exit of the driver stops the task. A constructor or a call stops with its actor.
func (t *Task) StopsWithDriver() bool {
	if t.actor != nil {
		return !t.actor.outlivesDriver
	}
	return !t.OutlivesDriver
}

// DriverGone records that a job's driver has exited. It emits DetachJob or EndJob.
func (l *Machine) DriverGone(j *Job) {
	switch {
	case j.ended || j.driverless:
	case j.detached > 0 || j.open:
		l.emit(Effect{Kind: DetachJob, Job: j})
	default:
		l.emit(Effect{Kind: EndJob, Job: j})
	}
}

// JobRecorded records whether any node has a detached actor of a job. It emits EndJob if the driver has exited and
// nothing keeps the job. A detached actor on this node keeps the job even if it has no record yet.
func (l *Machine) JobRecorded(j *Job, open bool) {
	j.open, j.outlived = open, j.outlived || open
	l.endIfClosed(j)
}

func (l *Machine) endIfClosed(j *Job) {
	if j.driverless && !j.open && j.detached == 0 && !j.ended {
		l.emit(Effect{Kind: EndJob, Job: j})
	}
}

// JobDetached stops the work that does not outlive the driver. actors and tasks are all those of the job. An idle actor
// ends in an orderly way.
func (l *Machine) JobDetached(j *Job, actors []*Actor, tasks []*Task, now int64) {
	gone := j.ExitError()
	j.driverless, j.outlived = true, j.detached > 0
	for _, a := range actors {
		if !a.outlivesDriver {
			l.TerminateActor(a, gone, a.state != Alive || len(a.inFlight) > 0, now)
		}
	}
	for _, t := range tasks {
		if t.StopsWithDriver() {
			l.stopFunction(t, gone, now)
		}
	}
}

// OwnerGone stops function tasks whose owner is gone.
func (l *Machine) OwnerGone(tasks []*Task, gone *mobulav1.ErrorValue, now int64) {
	for _, t := range tasks {
		l.stopFunction(t, gone, now)
	}
}

// stopFunction stops a task if it is a function task. It kills no process that may have other work.
func (l *Machine) stopFunction(t *Task, gone *mobulav1.ErrorValue, now int64) {
	if t.Spec.Kind == Function {
		l.Stop(t, gone, t.executor != nil && t.executor.isolated, now)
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

// detachedActorDied counts the death of an actor if it is detached. A job without a driver finishes with its last
// detached actor.
func (l *Machine) detachedActorDied(a *Actor) {
	if !a.class.Detached {
		return
	}
	j := a.creation.Spec.Job
	j.detached--
	l.endIfClosed(j)
}

// ExitError returns the error for work that is stopped because the job's driver has exited.
func (j *Job) ExitError() *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_SESSION_CLOSED,
		Message:   cmp.Or(j.StopReason, fmt.Sprintf("the driver of job %v has exited", j.Record)),
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
	}
}

// EndError returns the error for work that is stopped because its job has finished.
func (j *Job) EndError() *mobulav1.ErrorValue {
	e := j.ExitError()
	if j.outlived {
		e.Message = fmt.Sprintf("job %v finished when its last detached actor died", j.Record)
	}
	return e
}

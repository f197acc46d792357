package service

import (
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
)

// stopGrace is how long the session of a stopped job stays open, so that a driver that is busy writing can still read
// why.
const stopGrace = time.Second

// stopper stops jobs, cancels tasks and kills actors at an operator's request. The affected program gets an error that
// names the requester.
//
// Invariant: for each job, task and actor, at most one node acts. All other nodes answer NOT_FOUND.
type stopper struct {
	*shared
	loop   *eventLoop
	jobs   *jobTable
	tasks  *taskTable
	actors *actorTable
}

// jobStoppedError is why the session of a stopped job's driver has closed.
type jobStoppedError struct{ message string }

// Error implements error.
func (e *jobStoppedError) Error() string { return e.message }

// stop carries out a validated request. The caller must not hold the lock.
func (st *stopper) stop(r *mobulav1.StopRequest) (*mobulav1.StopResponse, error) {
	var name string
	var err error
	st.loop.locked(func() {
		switch {
		case len(r.GetJobId()) > 0:
			name, err = st.stopJob(id.Job(r.GetJobId()), r.GetRequester())
		case len(r.GetTaskId()) > 0:
			name, err = st.cancelTask(id.Task(r.GetTaskId()), r.GetForce(), r.GetRequester())
		default:
			name, err = st.killActor(id.Actor(r.GetActorId()), r.GetAllowRestart(), r.GetRequester())
		}
	})
	if err != nil {
		return nil, err
	}
	st.log.Info("work is stopped on request", "name", name, "id",
		fmt.Sprintf("%x%x%x", r.GetJobId(), r.GetTaskId(), r.GetActorId()), "requester", r.GetRequester())
	return &mobulav1.StopResponse{Name: name}, nil
}

// stopJob closes the session of a job's driver, if the driver is on this node. The job then ends as if the driver had
// exited.
func (st *stopper) stopJob(jid id.Job, requester string) (string, error) {
	j := st.jobs.get(jid)
	if j == nil || j.driver == nil || j.driverLink != nil || j.driver.stopped != nil {
		return "", status.Errorf(codes.NotFound, "no job %v is running", jid)
	}
	conn, why := j.driver.conn, &jobStoppedError{fmt.Sprintf("job %v was stopped by %s", jid, requester)}
	j.driver.stopped, j.StopReason = why, why.message
	st.loop.send(j.driver,
		mobulav1.FrameKind_FRAME_KIND_GOODBYE, &mobulav1.Goodbye{Reason: why.message, Error: &mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_SESSION_CLOSED,
			Message:   why.message,
			Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
		}})
	time.AfterFunc(stopGrace, func() { conn.Fail(why) })
	return j.program, nil
}

// cancelTask cancels a task that this node owns, and the tasks that it has submitted.
func (st *stopper) cancelTask(tid id.Task, force bool, requester string) (string, error) {
	var t *task
	if o := st.dir.Lookup(tid.Object(0)); o != nil {
		t, _ = o.Producer.(*task)
	}
	switch {
	case t == nil || t.forwardedHere() || t.latest().Done():
		return "", status.Errorf(codes.NotFound, "no task %v is waiting or running", tid)
	case t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR:
		return "", status.Errorf(codes.FailedPrecondition,
			"task %v is the constructor of %s, and cannot be cancelled: kill the actor, which has the same id", tid,
			t.tmpl.name)
	case force && t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD:
		return "", status.Errorf(codes.FailedPrecondition,
			"task %v is a call of an actor, and cannot be cancelled by force: cancel it without force, "+
				"or kill the actor", tid)
	}
	st.tasks.cancel(t.latest(), force, true, "was cancelled by "+requester)
	return t.tmpl.name, nil
}

// killActor kills an actor that runs or waits on this node. If its owner is another node, that node learns of it as of
// any other death.
func (st *stopper) killActor(aid id.Actor, allowRestart bool, requester string) (string, error) {
	a := st.actors.get(aid)
	if a == nil || a.Remote() || a.State() == lifecycle.Dead || a.hostedByPeer() {
		return "", status.Errorf(codes.NotFound, "no actor %v is alive", aid)
	}
	a.noteKill(allowRestart)
	st.lifecycle.KillActor(&a.Actor, a.Identity().Stopped(requester+" killed it"), allowRestart, st.loop.now())
	st.loop.applyLifecycleEffects()
	return a.tmpl.name, nil
}

// hostedByPeer reports whether an actor that this node owns, or its constructor, has been sent to a peer.
func (a *actor) hostedByPeer() bool {
	if x := a.Executor(); x != nil {
		return linkBehind(x) != nil
	}
	t := taskBehind(a.CreationTask())
	return t.forwardedTo() != nil && t.Run != 0
}

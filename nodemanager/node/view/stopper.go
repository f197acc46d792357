package view

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

// stopGrace is how long the session of a stopped job stays open, so that a driver that is busy writing can still read
// why.
const stopGrace = time.Second

// Stopper stops jobs, cancels tasks and kills actors at an operator's request. The affected program gets an error that
// names the requester.
//
// Invariant: for each job, task and actor, at most one node acts. All other nodes answer NOT_FOUND.
type Stopper struct {
	*kernel.Shared
	recorder *recorder.Recorder
	jobs     *kernel.JobTable
	tasks    *execution.TaskTable
	actors   *execution.ActorTable
}

// Stop carries out a validated request. The caller must not hold the lock.
func (st *Stopper) Stop(r *mobulav1.StopRequest) (*mobulav1.StopResponse, error) {
	var name string
	var err error
	lasting := false
	st.Loop.Locked(func() {
		switch {
		case len(r.GetJobId()) > 0:
			name, err = st.stopJob(id.Job(r.GetJobId()), r.GetRequester())
		case len(r.GetTaskId()) > 0:
			name, err = st.cancelTask(id.Task(r.GetTaskId()), r.GetForce(), r.GetRequester())
		default:
			a := st.actors.Get(id.Actor(r.GetActorId()))
			lasting = a != nil && !r.GetAllowRestart() && st.actors.IsRestorable(a)
			name, err = st.killActor(id.Actor(r.GetActorId()), r.GetAllowRestart(), r.GetRequester())
		}
	})
	if err == nil && lasting {
		err = st.awaitRecord(name)
	}
	if status.Code(err) == codes.NotFound && len(r.GetActorId()) > 0 && !r.GetAllowRestart() {
		if class, killed := st.killWaiting(id.Actor(r.GetActorId()), r.GetRequester()); killed {
			name, err = class, nil
		}
	}
	if err != nil {
		return nil, err
	}
	st.Log.Info("work is stopped on request", "name", name, "id",
		fmt.Sprintf("%x%x%x", r.GetJobId(), r.GetTaskId(), r.GetActorId()), "requester", r.GetRequester())
	return &mobulav1.StopResponse{Name: name}, nil
}

// stopJob closes the session of a job's driver, if the driver is on this node. The job then ends as if the driver had
// exited.
func (st *Stopper) stopJob(jid id.Job, requester string) (string, error) {
	j := st.jobs.Get(jid)
	if j == nil || j.Driver == nil || j.DriverLink != nil || j.Driver.Stopped != nil {
		return "", status.Errorf(codes.NotFound, "no job %v is running", jid)
	}
	conn := j.Driver.Conn
	why := &kernel.JobStoppedError{Message: fmt.Sprintf("job %v was stopped by %s", jid, requester)}
	j.Driver.Stopped, j.StopReason = why, why.Message
	st.Loop.Send(j.Driver,
		mobulav1.FrameKind_FRAME_KIND_GOODBYE, &mobulav1.Goodbye{Reason: why.Message, Error: &mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_SESSION_CLOSED,
			Message:   why.Message,
			Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
		}})
	time.AfterFunc(stopGrace, func() { conn.Fail(why) })
	return j.Program, nil
}

// cancelTask cancels a task that this node owns, and the tasks that it has submitted.
func (st *Stopper) cancelTask(tid id.Task, force bool, requester string) (string, error) {
	var t *kernel.Task
	if o := st.Dir.Lookup(tid.Object(0)); o != nil {
		t, _ = o.Producer.(*kernel.Task)
	}
	switch {
	case t == nil || t.ForwardedHere() || t.Latest().Done():
		return "", status.Errorf(codes.NotFound, "no task %v is waiting or running", tid)
	case t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR && t.Template.Options.GetDurable():
		return "", status.Errorf(codes.FailedPrecondition,
			"task %v is the constructor of %s, which has a durable state, and cannot be cancelled", tid,
			t.Template.Name)
	case force && t.Target() != nil && t.Target().HasDurableCalls():
		return "", status.Errorf(codes.FailedPrecondition,
			"task %v is a call of an actor, and cannot be cancelled by force: cancel it without force", tid)
	case t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR:
		return "", status.Errorf(codes.FailedPrecondition,
			"task %v is the constructor of %s, and cannot be cancelled: kill the actor, which has the same id", tid,
			t.Template.Name)
	case force && t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD:
		return "", status.Errorf(codes.FailedPrecondition,
			"task %v is a call of an actor, and cannot be cancelled by force: cancel it without force, "+
				"or kill the actor", tid)
	}
	st.tasks.Cancel(t.Latest(), force, true, "was cancelled by "+requester)
	return t.Template.Name, nil
}

// killActor kills an actor that runs or waits on this node. If its owner is another node, that node learns of it as of
// any other death.
func (st *Stopper) killActor(aid id.Actor, allowRestart bool, requester string) (string, error) {
	a := st.actors.Get(aid)
	if a == nil || a.Remote() || a.State() == lifecycle.Dead || hostedByPeer(a) {
		return "", status.Errorf(codes.NotFound, "no actor %v is alive", aid)
	}
	a.NoteKill(allowRestart)
	st.Lifecycle.KillActor(&a.Actor, a.Identity().Stopped(requester+" killed it"), allowRestart, st.Loop.Now())
	st.Loop.ApplyLifecycleEffects()
	return a.Template.Name, nil
}

// awaitRecord waits until the control plane has the kill of an actor, which another node would restart if this node
// were lost before that. It runs without the lock.
func (st *Stopper) awaitRecord(class string) error {
	ctx, cancel := context.WithTimeout(st.Ctx, st.Limits.Answer)
	defer cancel()
	if err := st.recorder.Flush(ctx); err != nil {
		return status.Errorf(codes.Unavailable, "the actor of class %s has stopped, but the control plane has not "+
			"recorded that yet, so it may restart if its node is lost: %v", class, err)
	}
	return nil
}

// killWaiting kills an actor that waits for a node. The control plane grants that to one node only. It runs without the
// lock.
func (st *Stopper) killWaiting(aid id.Actor, requester string) (class string, killed bool) {
	ctx, cancel := context.WithTimeout(st.Ctx, st.Limits.Answer)
	defer cancel()
	record, err := kernel.ReadActor(ctx, st.Shared, aid)
	if err != nil || !record.GetWaiting() {
		return "", false
	}
	m := &mobulav1.EndActor{ActorId: aid[:], NoRestart: true, Reason: requester + " killed it"}
	err = kernel.ApplyKeyCommand(ctx, st.recorder, &mobulav1.Command{Kind: &mobulav1.Command_EndActor{EndActor: m}})
	return record.GetClass(), err == nil
}

// hostedByPeer reports whether an actor that this node owns, or its constructor, has been sent to a peer.
func hostedByPeer(a *kernel.Actor) bool {
	if x := a.Executor(); x != nil {
		return kernel.LinkBehind(x) != nil
	}
	t := kernel.TaskBehind(a.CreationTask())
	return t.ForwardedTo() != nil && t.Run != 0
}

package recovery

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

// ReplaceRequests asks the control plane to give an actor the code of a creation on this node, and waits for the
// outcome (ADR 68). The replacement does not depend on this node once it is requested. It has no state.
//
// The methods that take a context run without the lock.
type ReplaceRequests struct {
	*kernel.Shared
	recorder *recorder.Recorder
	actors   *execution.ActorTable
	peers    *peers.Links
	specs    *specEncoder
	inputs   *largeInputs
	files    *RestorableFiles
}

// Begin implements kernel.ActorPort.Replace.
func (rr *ReplaceRequests) Begin(a *kernel.Actor, target id.Actor, then func(*mobulav1.ErrorValue)) bool {
	if !rr.actors.IsRestorable(a) {
		return false
	}
	spec, large, err := rr.specs.describe(a)
	hello := rr.peers.DescribeJob(a.Job)
	environment, name, u := environmentOf(hello, a.Template.Frame), a.Name, rr.inputs.begin(a.ID, large)
	m := &mobulav1.ReplaceActor{
		ActorId: target[:], Kind: mobulav1.ReplaceActor_KIND_REQUEST, RequestId: a.ID[:], JobId: a.Job.ID[:],
		MaxRestarts: a.Template.Options.GetMaxRestarts(), Class: a.Template.Frame.GetClass(),
	}
	started := rr.Loop.GoBackground(func() {
		if err == nil {
			err = rr.inputs.store(u)
		}
		ctx, cancel := context.WithTimeout(rr.Ctx, 2*execution.LookupTimeout(rr.Shared))
		defer cancel()
		if err == nil {
			err = rr.request(ctx, a.Job, m, spec, hello)
		}
		if err == nil {
			_ = rr.files.storeSnapshots(ctx, environment) // The actor's new owner tries again, and warns of an error.
			err = rr.awaitOutcome(ctx, m)
		}
		rr.Loop.Locked(func() {
			rr.inputs.end(u)
			rr.files.CollectLater() // The inputs of one of the two versions are no longer needed.
			then(notReplacedError(name, err))
		})
	})
	if !started {
		rr.inputs.end(u)
	}
	return started
}

// errUndecided is wrapped by the errors after which the new code may run.
var errUndecided = errors.New("its outcome is not known")

// errEnded is wrapped by the error of a request whose actor has died for good.
var errEnded = errors.New("it has ended")

// notReplacedError returns the error of the creation, or nil if err is nil.
func notReplacedError(name string, err error) *mobulav1.ErrorValue {
	if err == nil {
		return nil
	}
	e := &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED, Execution: mobulav1.Execution_EXECUTION_FAILED,
		Message: fmt.Sprintf("the code of the actor %q was not replaced: %v", name, err),
		Hint:    "the actor keeps its code and its state; get it by its name, or remove the cause and try again",
	}
	if errors.Is(err, errUndecided) {
		e.Execution = mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED
		e.Message = fmt.Sprintf("the code of the actor %q may not have been replaced: %v", name, err)
		e.Hint = "get the actor by its name, or try again"
	} else if errors.Is(err, errEnded) {
		e.Hint = "create the actor again"
	}
	return e
}

// request records a replacement. It waits while another one is under way, and while the actor has no node.
func (rr *ReplaceRequests) request(
	ctx context.Context, j *kernel.Job, m *mobulav1.ReplaceActor, spec *mobulav1.DetachedActor, hello *mobulav1.Hello,
) error {
	if hello.GetSendsExecutable() {
		hello.ExecutableHash = j.Code.Digest()
	}
	spec.Hello = kernel.MustEncode(hello)
	spec.Submit = kernel.AppendToSpec(spec.GetSubmit(), &mobulav1.Submit{TaskId: m.GetActorId()})
	if m.Spec = kernel.MustEncode(spec); len(m.GetSpec()) > specBytesMax {
		return errSpecTooLarge
	}
	rr.files.keepProgram(j, hello)
	waiting, cancel := context.WithTimeout(ctx, rr.Limits.Answer)
	defer cancel()
	for retry := backoff.New(kernel.RecordRetry, kernel.RecordRetryMax); ; {
		r, err := rr.send(ctx, m)
		switch code := r.GetCode(); {
		case err != nil || code == mobulav1.ResultCode_RESULT_CODE_OK:
			return err
		case code == mobulav1.ResultCode_RESULT_CODE_ENDED && rr.hasEnded(waiting, m):
			return fmt.Errorf("%w: %s", errEnded, r.GetMessage())
		case code != mobulav1.ResultCode_RESULT_CODE_CONFLICT && code != mobulav1.ResultCode_RESULT_CODE_ENDED,
			!retry.Wait(waiting):
			return errors.New(r.GetMessage())
		}
	}
}

// hasEnded reports whether the actor of a request is known to be dead for good.
func (rr *ReplaceRequests) hasEnded(ctx context.Context, m *mobulav1.ReplaceActor) bool {
	record, err := kernel.ReadActor(ctx, rr.Shared, id.Actor(m.GetActorId()))
	return err == nil && record.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_DEAD && !record.GetWaiting()
}

func replaceCommand(m *mobulav1.ReplaceActor) *mobulav1.Command {
	return &mobulav1.Command{Kind: &mobulav1.Command_ReplaceActor{ReplaceActor: m}}
}

// send waits for the result of one step.
func (rr *ReplaceRequests) send(ctx context.Context, m *mobulav1.ReplaceActor) (*mobulav1.CommandResult, error) {
	results := make(chan *mobulav1.CommandResult, 1)
	rr.Loop.Locked(func() {
		rr.recorder.Record(replaceCommand(m), func(r *mobulav1.CommandResult, _ *mobulav1.ErrorValue) { results <- r })
	})
	select {
	case r := <-results:
		if r != nil {
			return r, nil
		}
	case <-ctx.Done():
	}
	return nil, fmt.Errorf("%w, because the control plane does not answer", errUndecided)
}

// awaitOutcome returns nil once the new code runs. It withdraws the request if the earlier code does not stop in time.
func (rr *ReplaceRequests) awaitOutcome(ctx context.Context, m *mobulav1.ReplaceActor) error {
	began := time.Now()
	for retry := backoff.New(execution.NameRetry, execution.LookupPause); retry.Wait(ctx); {
		record, err := kernel.ReadActor(ctx, rr.Shared, id.Actor(m.GetActorId()))
		switch r := record.GetReplacement(); {
		case err != nil:
		case !bytes.Equal(r.GetRequestId(), m.GetRequestId()):
			return fmt.Errorf("%w, because another replacement has followed", errUndecided)
		case r.GetPhase() == mobulav1.Replacement_PHASE_DONE:
			return nil
		case r.GetPhase() == mobulav1.Replacement_PHASE_FAILED:
			return errors.New(r.GetFailure())
		case record.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_DEAD && !record.GetWaiting():
			return fmt.Errorf("%w, because the actor has died: %s", errUndecided, record.GetCause().GetMessage())
		case r.GetPhase() == mobulav1.Replacement_PHASE_REQUESTED &&
			time.Since(began) > execution.LookupTimeout(rr.Shared):
			_, _ = rr.send(ctx, &mobulav1.ReplaceActor{ // The next read shows the result.
				ActorId: m.GetActorId(), Kind: mobulav1.ReplaceActor_KIND_FAIL,
				Failure: "the actor has not been running, or its node has not answered",
			})
		}
	}
	return fmt.Errorf("%w, because it takes too long", errUndecided)
}

package forward

import (
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// ResultCommitter is the side of speculative execution on the node that runs a forwarded attempt. Two attempts of a
// task have the same object ids, and may compute different values. So this node gives an object a value only after the
// owner has accepted the attempt. A small result that nothing here holds needs no question, because it is freed as soon
// as it is sent.
//
// Invariants:
//   - No reader on this node sees the outcome of an attempt that a live owner has not accepted. Without its owner,
//     the attempt is an orphan like any other, whose holders get its results.
//   - The readers of an attempt that has lost get the outcome from the owner.
//   - A question has no time limit of its own: it ends with its answer, or when its link closes.
type ResultCommitter struct {
	*kernel.Shared
	objects *objects.Table
	orphans *execution.OrphanTable
	peers   *peers.Links
	remote  *remoteobjects.Table

	waiting map[*kernel.Task]*unpublished
}

// unpublished is the outcome of an attempt that waits for the owner's answer.
type unpublished struct {
	values []*ownership.Value // by the index of the result; their refs are held
	finish func()
}

// Commit asks the owner of a task to accept its values. If it does, the results are resolved and finish is called. For
// a task that has failed already, finish is also called if it does not.
func (rc *ResultCommitter) Commit(t *kernel.Task, values []*ownership.Value, finish func()) {
	u := &unpublished{values: values, finish: finish}
	u.eachRef(rc.Dir.Retain)
	rc.waiting[t] = u
	rc.Lifecycle.Routing().AwaitsCommit(&t.Task)
	l := t.From.Link
	question := &mobulav1.PeerRequest{Kind: &mobulav1.PeerRequest_CommitResults{CommitResults: sequenceOf(t)}}
	rc.Loop.GoBackground(func() {
		reply, err := rc.peers.Ask(rc.Ctx, l, kernel.PeerQuery(question))
		rc.Loop.Locked(func() {
			switch {
			case rc.waiting[t] == nil || rc.Loop.Closing():
			case err != nil && (l.SaidGoodbye || rc.peers.IsDead(l)):
				rc.publish(t, u)
			case err != nil:
				rc.withdraw(t, ownerUnreachable(t, l))
			case reply.GetError() != nil:
				rc.withdraw(t, reply.GetError())
			default:
				rc.publish(t, u)
			}
		})
	})
}

// publish resolves the results of an attempt.
func (rc *ResultCommitter) publish(t *kernel.Task, u *unpublished) {
	delete(rc.waiting, t)
	t.NoteCommitted()
	for o := range t.Results {
		if v := u.values[o.ID.Index()]; v != nil {
			rc.objects.Resolve(o, v)
		}
	}
	u.eachRef(rc.Dir.Drop)
	u.finish()
	rc.Loop.ApplyLifecycleEffects()
}

// Discard frees the values of a task that waits for its owner's answer, if there are any.
func (rc *ResultCommitter) Discard(t *kernel.Task) {
	if u := rc.waiting[t]; u != nil {
		delete(rc.waiting, t)
		rc.objects.FreeUnpublished(t, u.values)
		u.eachRef(rc.Dir.Drop)
	}
}

// unanswered returns the attempt of a task that has still to answer its results, or nil.
func (rc *ResultCommitter) unanswered(task []byte) *kernel.Task {
	tid, err := id.FromBytes[id.Task](task)
	if err != nil {
		return nil
	}
	if o := rc.Dir.Lookup(tid.Object(0)); o != nil {
		if t, ok := o.Producer.(*kernel.Task); ok && !t.Resultless() && (!t.Done() || rc.waiting[t] != nil) {
			return t
		}
	}
	return nil
}

// OnSuperseded gives up the attempt of a task that the peer of a session has forwarded.
func (rc *ResultCommitter) OnSuperseded(s *kernel.Session, task []byte) {
	if t := rc.unanswered(task); t != nil && t.From == s && t.MustCommit() {
		rc.withdraw(t, supersededError(t))
		// This sends the errors and frees the results. Otherwise a ref in the next frame could find an error.
		rc.Loop.FlushEvent()
	}
}

// BeforeSubmit gives up an earlier attempt of a task that a peer submits again, if the link of that attempt has closed.
// That applies if nobody can accept its results, or if it is stopping. Its readers then wait for the new attempt.
func (rc *ResultCommitter) BeforeSubmit(m *mobulav1.Submit) {
	t := rc.unanswered(m.GetTaskId())
	switch {
	case t == nil || t.From.Link == nil || t.From.Link.Session != nil:
		return
	case t.MustCommit():
		rc.withdraw(t, ownerUnreachable(t, t.From.Link))
	case t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION && t.Stream() == nil &&
		t.Stopped().GetKind() == mobulav1.ErrorKind_ERROR_KIND_NODE_LOST:
		rc.withdraw(t, t.Stopped())
	default:
		return
	}
	rc.Loop.FlushEvent()
}

// withdraw answers the results of an attempt with an error at once, and then cancels the attempt. Its worker may need
// much longer to stop, and the readers on this node must not wait for that.
func (rc *ResultCommitter) withdraw(t *kernel.Task, why *mobulav1.ErrorValue) {
	u, encoded := rc.waiting[t], errorvalue.Encode(why)
	rc.Discard(t)
	for o := range t.Results {
		if o.Value() == nil && !rc.remote.ReturnResult(t, o, encoded) {
			rc.objects.Resolve(o, objects.FailedValue(encoded))
		}
	}
	t.GiveUpResults()
	if t.Done() {
		u.finish()
		return
	}
	rc.orphans.CancelLoser(t, anotherAttemptContinues)
}

// Leftovers counts the outcomes that wait for an answer.
func (rc *ResultCommitter) Leftovers() int { return len(rc.waiting) }

// eachRef calls f for each object to which the values refer.
func (u *unpublished) eachRef(f func(*ownership.Object)) {
	for _, v := range u.values {
		if v == nil {
			continue
		}
		for _, o := range v.Refs {
			f(o)
		}
	}
}

// sequenceOf returns the number under which the owner of a forwarded task knows it.
func sequenceOf(t *kernel.Task) uint64 {
	spec := new(mobulav1.Submit)
	if err := spec.UnmarshalVTUnsafe(t.Raw); err != nil {
		panic("invariant: decode a spec that was decoded before: " + err.Error())
	}
	return spec.GetSequence()
}

// ownerUnreachable returns the error of an attempt whose results nobody can accept any more.
func ownerUnreachable(t *kernel.Task, l *kernel.Link) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_NODE_LOST,
		Message: fmt.Sprintf("the result of %s was discarded, because the connection to %s has closed, "+
			"and that node may have accepted the result of another attempt", t.Template.Name, l.Name()),
		Function:  t.Template.Name,
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
		Hint:      "submit the task again",
	}
}

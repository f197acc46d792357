package forward

import (
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// TaskRetries tells the owner of a forwarded function task of each retry before that retry starts. The owner then knows
// how many retries are left if this node is lost. If the task has a lineage record, the retry also waits until that
// record counts it.
//
// An announcement has no time limit of its own: it ends with its answer, or when its link closes.
type TaskRetries struct {
	*kernel.Shared
	tasks   *execution.TaskTable
	peers   *peers.Links
	lineage *remoteobjects.Lineage
	arbiter *Arbiter
}

// Announce starts the retry of a paused task once it is counted, or else fails the task.
func (tr *TaskRetries) Announce(t *kernel.Task) {
	if t.Done() {
		return
	}
	tr.count(t, func(refusal *mobulav1.ErrorValue) {
		switch {
		case t.Done():
		case refusal != nil:
			tr.tasks.Fail(t, refusal)
		default:
			tr.Lifecycle.Routing().RetryCounted(&t.Task, tr.Loop.Now())
			tr.Loop.ApplyLifecycleEffects()
		}
	})
}

// count calls then once everybody who could run a task again knows of its next attempt.
func (tr *TaskRetries) count(t *kernel.Task, then func(refusal *mobulav1.ErrorValue)) {
	switch {
	case t.CountedByPeer():
		tr.askOwner(t, then)
	case remoteobjects.CountedInRecord(t):
		tr.lineage.AfterCount(func() { then(nil) })
	default:
		then(nil)
	}
}

// askOwner sends the counts of an unfinished task to the peer that has forwarded it. It calls then under the lock, in a
// later event. Without an answer, the owner may retry the task itself, so the retry is refused unless that peer is
// known to be gone.
func (tr *TaskRetries) askOwner(t *kernel.Task, then func(refusal *mobulav1.ErrorValue)) {
	l, m := t.From.Link, tr.Lifecycle.Routing().Attempts(&t.Task)
	m.Sequence = sequenceOf(t)
	tr.Loop.GoBackground(func() {
		announcement := &mobulav1.PeerRequest{Kind: &mobulav1.PeerRequest_AnnounceRetry{AnnounceRetry: m}}
		reply, err := tr.peers.Ask(tr.Ctx, l, kernel.PeerQuery(announcement))
		tr.Loop.Locked(func() {
			if err == nil || l.SaidGoodbye || tr.peers.IsDead(l) {
				then(reply.GetError())
				return
			}
			then(notRetried(fmt.Sprintf("the connection to %s, which has sent it, has closed", l.Name())))
		})
	})
}

// OnAnnounced counts a retry that the peer of a link has announced. It calls answer once, now or in a later event, with
// an error if the task must not run again.
func (tr *TaskRetries) OnAnnounced(l *kernel.Link, m *mobulav1.TaskAttempts, answer func(*mobulav1.ErrorValue)) {
	e := forwardingOf(l).forwarded[m.GetSequence()]
	if e == nil || e.task == nil || e.task.Target() != nil {
		answer(notRetried("its owner no longer waits for it"))
		return
	}
	e.noteStarted()
	tr.Lifecycle.Routing().RetryAnnounced(&e.task.Task, m)
	tr.lineage.OnRetry(e.task)
	if tr.arbiter.OnRetry(e.task); e.task == nil {
		answer(notRetried("another attempt of it continues"))
		return
	}
	tr.count(e.task, answer)
}

// notRetried returns the error of a forwarded task whose retry is refused.
func notRetried(why string) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_NODE_LOST,
		Message:   "an attempt of the task has failed, and this node does not retry the task because " + why,
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
		Hint:      "submit the task again",
	}
}

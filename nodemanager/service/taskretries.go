package service

import (
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// retryMethod is the StateCall that announces a retry. Its request is a TaskAttempts. The answer has an error if the
// retry must not start.
const retryMethod = "AnnounceRetry1"

// taskRetries tells the owner of a forwarded function task of each retry before that retry starts. The owner then knows
// how many retries are left if this node is lost. If the task has a lineage record, the retry also waits until that
// record counts it.
//
// An announcement has no time limit of its own: it ends with its answer, or when its link closes. Only clusterRoutes
// leads to this component.
type taskRetries struct {
	*shared
	loop    *eventLoop
	queries *queryServer
	tasks   *taskTable
	peers   *peerLinks

	lineageRecords *lineageRecords
}

// announce starts the retry of a paused task once it is counted, or else fails the task.
func (tr *taskRetries) announce(t *task) {
	if t.Done() {
		return
	}
	tr.count(t, func(refusal *mobulav1.ErrorValue) {
		switch {
		case t.Done():
		case refusal != nil:
			tr.tasks.fail(t, refusal)
		default:
			tr.lifecycle.Routing().RetryCounted(&t.Task, tr.loop.now())
			tr.loop.applyLifecycleEffects()
		}
	})
}

// count calls then once everybody who could run a task again knows of its next attempt.
func (tr *taskRetries) count(t *task, then func(refusal *mobulav1.ErrorValue)) {
	switch {
	case t.countedByPeer():
		tr.askOwner(t, then)
	case countedInRecord(t):
		tr.lineageRecords.afterCount(func() { then(nil) })
	default:
		then(nil)
	}
}

// askOwner sends the counts of an unfinished task to the peer that has forwarded it. It calls then under the lock, in a
// later event. Without an answer, the owner may retry the task itself, so the retry is refused unless that peer is
// known to be gone.
func (tr *taskRetries) askOwner(t *task, then func(refusal *mobulav1.ErrorValue)) {
	l, m, spec := t.from.link, tr.lifecycle.Routing().Attempts(&t.Task), new(mobulav1.Submit)
	if err := spec.UnmarshalVTUnsafe(t.raw); err != nil {
		panic("invariant: decode a spec that was decoded before: " + err.Error())
	}
	m.Sequence = spec.GetSequence()
	tr.loop.goBackground(func() {
		reply, err := tr.peers.ask(tr.ctx, l, stateQuery(retryMethod, mustEncode(m)))
		tr.loop.locked(func() {
			if err == nil || l.saidGoodbye || tr.peers.isDead(l) {
				then(reply.GetError())
				return
			}
			then(notRetried(fmt.Sprintf("the connection to %s, which has sent it, has closed", l.name())))
		})
	})
}

// onQuery reports whether a peer's query announces a retry. If so, the caller must not send r.
func (tr *taskRetries) onQuery(s *session, q *mobulav1.Query, r *mobulav1.Reply) bool {
	if q.GetState().GetMethod() != retryMethod {
		return false
	}
	answer := func(refusal *mobulav1.ErrorValue) {
		r.Error = refusal
		tr.queries.reply(s, r)
	}
	m := new(mobulav1.TaskAttempts)
	if err := m.UnmarshalVT(q.GetState().GetRequest()); err != nil {
		answer(badRequest("the announcement of a retry is malformed: " + err.Error()))
		return true
	}
	e := s.link.forwarded[m.GetSequence()]
	if e == nil || e.task == nil || e.task.actor() != nil {
		answer(notRetried("its owner no longer waits for it"))
		return true
	}
	tr.lifecycle.Routing().RetryAnnounced(&e.task.Task, m)
	tr.lineageRecords.onRetry(e.task)
	tr.count(e.task, answer)
	return true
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

// countedByPeer reports whether a peer has sent this run of a task, and so counts its attempts. That is not so for a
// reconstruction.
func (t *task) countedByPeer() bool { return t.forwardedHere() && t.original() == t }

// stateQuery returns a query that calls a method of a peer.
func stateQuery(method string, request []byte) *mobulav1.Query {
	return &mobulav1.Query{Kind: &mobulav1.Query_State{State: &mobulav1.StateCall{Method: method, Request: request}}}
}

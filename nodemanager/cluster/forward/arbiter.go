package forward

import (
	"hash/fnv"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/observation"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/speculation"
)

// anotherAttemptContinues ends the message of an attempt that has lost.
const anotherAttemptContinues = "was cancelled in favour of another attempt"

// kindsMax is for how many functions a job remembers the run times. It forgets all of them when it has more.
const kindsMax = 1024

// Arbiter chooses between the two attempts of a task that this node owns. The first one with an outcome gets the
// results, and the other one is cancelled. An attempt that would have to be retried or queued again is given up, so the
// two attempts never wait for resources.
//
// Invariants:
//   - Exactly one of the two records has the results, and only that record resolves them.
//   - A peer learns that its attempt has lost before it gets any frame that follows from the winner's results.
//   - A node never has two attempts of a task that this node still waits for.
type Arbiter struct {
	*kernel.Shared
	orphans  *execution.OrphanTable
	activity *observation.ActivityRecorder
}

// Keep lets t continue alone, and cancels the attempt beside it. It does nothing if there is none.
func (ar *Arbiter) Keep(t *kernel.Task) {
	other := t.OtherAttempt()
	if other == nil {
		return
	}
	if x := other.Executor(); x != nil {
		ar.activity.OnSuperseded(other, x, other.Template.Name+" "+anotherAttemptContinues)
	}
	ar.dropOther(t)
}

// dropOther is Keep for an attempt that the listings have already.
func (ar *Arbiter) dropOther(t *kernel.Task) {
	other := t.OtherAttempt()
	if kind := kindOf(t.Template); t.Resultless() {
		kind.Won()
		t.InheritRetries(&other.Task)
	} else {
		kind.Lost(ar.Loop.Now() - other.Speculation().Begun)
	}
	t.ContinueAlone()
	if other.Done() {
		return
	}
	l := other.ForwardedTo()
	if l == nil {
		ar.orphans.CancelLoser(other, anotherAttemptContinues)
		return
	}
	if other.Run != 0 {
		notice := &mobulav1.PeerRequest{Kind: &mobulav1.PeerRequest_SupersedeTask{SupersedeTask: other.IDBytes()}}
		ar.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_QUERY, kernel.PeerQuery(notice))
	}
	ar.Lifecycle.Superseded(&other.Task, supersededError(other), ar.Loop.Now()) // The peer may never answer.
	ar.Loop.ApplyLifecycleEffects()
}

// OnFailed decides about one of two attempts that has failed for good.
func (ar *Arbiter) OnFailed(t *kernel.Task, e lifecycle.Effect) {
	switch other := t.OtherAttempt(); {
	case other == nil:
	case speculation.FailsTask(e.Error, t.Stopped() != nil):
		ar.Keep(t)
	default:
		ar.activity.OnSuperseded(t, e.Executor, e.Error.GetMessage())
		ar.dropOther(other)
	}
}

// OnRetry gives up one of two attempts that is about to be retried, on this node or by a peer. Otherwise a node on
// which the task always fails would use up the retries, and its error would replace a healthy attempt. If the
// other attempt is on a silent node, that one is given up instead, and the task is retried as usual.
func (ar *Arbiter) OnRetry(t *kernel.Task) {
	switch other := t.OtherAttempt(); {
	case other == nil:
	case other.Done(): // It has failed in the same event, and its effect is still to come.
		ar.Keep(t)
	case isSilent(other.ForwardedTo(), ar.Loop.Now()):
		ar.Keep(t)
	default:
		ar.dropOther(other)
	}
}

// onDeclined gives up one of two attempts that its peer has not started, and that is no longer assigned to that peer.
func (ar *Arbiter) onDeclined(t *kernel.Task) {
	other := t.OtherAttempt()
	if t.Resultless() {
		other.UncountExtraAttempt()
	}
	ar.Lifecycle.Returned(&t.Task, 0, ar.Loop.Now())
	ar.Keep(other)
}

// OnCommit answers a peer that wants to publish the results of a forwarded task. It returns an error if it must not.
func (ar *Arbiter) OnCommit(l *kernel.Link, sequence uint64) *mobulav1.ErrorValue {
	fw := forwardingOf(l)
	fw.onHeard(ar.Loop.Now())
	e := fw.forwarded[sequence]
	if e == nil || e.task == nil {
		return &mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_CANCELLED,
			Message:   "the result of the task was discarded, because its owner no longer waits for this attempt",
			Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
		}
	}
	e.commit()
	ar.Keep(e.task)
	return nil
}

// OnFinished records the run time of a task of this node that has succeeded.
func (*Arbiter) OnFinished(t *kernel.Task, ran int64) {
	if t.Template.SpeculativeAttempts > 0 && ran > 0 && !t.ForwardedHere() {
		kindOf(t.Template).Finished(ran)
	}
}

// kindOf returns the run times of a template's tasks. They outlast the template, which a client may register again for
// each round of tasks.
func kindOf(t *kernel.Template) *speculation.Kind { return searchOf(t).kindOf(t) }

// kindOf looks the kind of a template up on first use, and keeps it, so that a finished task computes no digest.
func (s *peerSearch) kindOf(t *kernel.Template) *speculation.Kind {
	if s.kind == nil {
		digest := fnv.New64a()
		digest.Write([]byte(t.Key))
		s.kind = spillbackOf(t.Job).kindWith(digest.Sum64())
	}
	return s.kind
}

// kindWith returns the run times of the templates whose content has a digest.
func (j *jobSpillback) kindWith(digest uint64) *speculation.Kind {
	if j.kinds[digest] == nil {
		if j.kinds == nil || len(j.kinds) == kindsMax {
			j.kinds = make(map[uint64]*speculation.Kind)
		}
		j.kinds[digest] = new(speculation.Kind)
	}
	return j.kinds[digest]
}

// mayRunTwice reports whether a task may get an extra attempt. A reconstruction gets none, and neither does a task that
// has some of its results.
func mayRunTwice(t *kernel.Task) bool {
	if t.Template.SpeculativeAttempts == 0 || t.ForwardedHere() || t.Recovery() != nil {
		return false
	}
	for o := range t.WithResults().Results {
		if o.Value() != nil || !o.Live() {
			return false
		}
	}
	return true
}

// describeAttempt tells the peer that gets a Submit about the other attempts that its task may have.
func describeAttempt(t *kernel.Task, m *mobulav1.Submit) {
	m.MustCommit, m.OnlyIfIdle = mayRunTwice(t), t.Resultless()
	if m.Speculation = mobulav1.SpeculationReason_SPECULATION_REASON_UNSPECIFIED; t.IsExtraAttempt() {
		m.Speculation = t.Speculation().Reason
	}
}

// supersededError returns the outcome of an attempt that has lost.
func supersededError(t *kernel.Task) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_CANCELLED, Message: t.Template.Name + " " + anotherAttemptContinues,
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
	}
}

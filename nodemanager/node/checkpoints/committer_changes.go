package checkpoints

import (
	"bytes"
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// What happens to a durable call depends on whether it has changed the state. A small state is compared with the one
// before it at once. A large state of the same size is compared without the lock, and the worker's later reports wait
// meanwhile, so that the machine gets them in their order.
//
// A state that was not compared in this way is compared with the committed state when its own commit begins. That is so
// for the large states of an actor without durable calls, whose calls must not pay for a comparison.

// reportsMax is how many reports may wait behind a state that is compared. Each second one holds a state in the store.
// With more of them, the state counts as changed. The actor's window of calls limits the reports themselves.
const reportsMax = 32

// report is a frame from the worker of a durable actor. It has a state, a failure or a call.
type report struct {
	state *ownership.Object // retained

	failure     string // why the running call has saved no state
	endsProcess bool   // that is because the call has tried to end its process

	call    *runningCall
	outcome *outcome
	answer  *mobulav1.AnsweredCall // what a retry of the call gets, or nil
}

// reportOf returns the report of a frame that names the object o, which may be nil.
func (cm *Committer) reportOf(o *ownership.Object, m *mobulav1.Checkpoint) report {
	switch {
	case m.GetError() != "":
		return report{failure: clip(m.GetError()), endsProcess: m.GetEndsProcess()}
	case o == nil || o.Value() == nil || o.Value().Failed:
		return report{failure: "the state has a ref that nobody holds, or too many refs"}
	case o.Value().Size > kernel.CheckpointBytesMax:
		return report{failure: tooLarge(o.Value().Size)}
	default:
		cm.Dir.Retain(o)
		return report{state: o}
	}
}

// receive takes the next report of an incarnation.
func (cm *Committer) receive(in *incarnation, r report) {
	in.reports = append(in.reports, r)
	cm.handleReports(in)
}

// handleReports passes reports to the machine until one of them must wait for a comparison.
func (cm *Committer) handleReports(in *incarnation) {
	for len(in.reports) > 0 && !in.comparing {
		r := in.reports[0]
		mayBeSame := r.state != nil && cm.resemblesLatest(in, r.state)
		if mayBeSame && len(in.reports) <= reportsMax && cm.compare(in, r.state) {
			return
		}
		switch in.reports = slices.Delete(in.reports, 0, 1); {
		case r.state != nil:
			cm.stage(in, r.state, cm.isLatest(in, r.state), mayBeSame)
		case r.call != nil:
			cm.returned(in, r)
		default:
			in.saveError, in.endsProcess = r.failure, r.endsProcess
		}
	}
}

// compare begins to compare the state of the first report with the latest state, and reports whether it has done so.
func (cm *Committer) compare(in *incarnation, o *ownership.Object) bool {
	stored := pinStored(cm.Shared, in.actor.Job, in.latestLarge, o)
	if stored == nil {
		return false
	}
	in.comparing = cm.Loop.GoBackground(func() {
		same := stored.areEqual(cm.Ctx)
		cm.Loop.Locked(func() {
			if stored.unpin(); !in.ended {
				in.comparing = false
				in.reports = slices.Delete(in.reports, 0, 1)
				cm.stage(in, o, same, false)
				cm.handleReports(in)
			}
		})
	})
	if !in.comparing {
		stored.unpin()
	}
	return in.comparing
}

// stage keeps the state that a durable call has saved until the call returns, and drops the hold of its report.
func (cm *Committer) stage(in *incarnation, o *ownership.Object, same, uncompared bool) {
	defer cm.Dir.Drop(o)
	if same {
		in.machine.SavedSame()
		return
	}
	s := cm.newState(o, in.machine.NextVersion())
	s.mayBeCommitted = uncompared
	cm.noteLatest(in, o)
	cm.drop(in.machine.Saved(s))
}

// returned takes the outcome of a durable call that has run.
func (cm *Committer) returned(in *incarnation, r report) {
	o, why := r.outcome, in.saveError
	exited := in.endsProcess && !in.machine.Broken()
	switch in.saveError, in.endsProcess = "", false; {
	case why != "":
		in.commitError = cmp.Or(in.commitError, why)
		in.machine.NotSaved(o)
	case r.call.isRetried(o.done, cm.Loop.Now()):
		o.method = r.call.template.Name
		in.machine.WillBeRetried(o)
	default:
		cm.drop(in.machine.Returned(o, r.call.origin, r.answer))
		cm.sweeper.watch(in)
	}
	if r.call.template.Lifecycle.RetriesErrors {
		in.kept = append(in.kept, o.done.GetHandle())
	}
	if cm.schedule(in); exited {
		// The call does not wait for the earlier commits, because the exit of the process would have it retried.
		cm.outcomes.reject(o, endsProcessError(in.actor, why))
	}
}

// dropReports forgets what an incarnation that has ended has kept for comparisons. It returns the outcomes among that.
func (cm *Committer) dropReports(in *incarnation) (unanswered []*outcome) {
	for _, r := range in.reports {
		if r.state != nil {
			cm.Dir.Drop(r.state)
		} else if r.outcome != nil {
			unanswered = append(unanswered, r.outcome)
		}
	}
	if in.latestLarge != nil {
		cm.Dir.Drop(in.latestLarge)
	}
	in.reports, in.latestLarge, in.latest = nil, nil, nil
	return unanswered
}

// noteLatest remembers a state, so that a call that changes nothing is recognized.
func (cm *Committer) noteLatest(in *incarnation, o *ownership.Object) {
	before := in.latestLarge
	switch in.latest, in.latestLarge = nil, nil; {
	case !o.Value().Stored:
		in.latest = cm.overflow.Encoded(o)
	case in.actor.HasDurableCalls():
		in.latestLarge = o
		cm.Dir.Retain(o)
	}
	if before != nil {
		cm.Dir.Drop(before)
	}
}

// isLatest reports whether a state is small, and equals the one before it.
func (cm *Committer) isLatest(in *incarnation, o *ownership.Object) bool {
	return in.latest != nil && !o.Value().Stored && bytes.Equal(in.latest, cm.overflow.Encoded(o))
}

// resemblesLatest reports whether a state is large, and only its stored bytes can tell it from the one before it.
func (*Committer) resemblesLatest(in *incarnation, o *ownership.Object) bool {
	if in.latestLarge == nil {
		return false
	}
	before, v := in.latestLarge.Value(), o.Value()
	return before != nil && v.Stored && v.Size == before.Size && bytes.Equal(v.Encoded, before.Encoded)
}

// resemblesCommitted reports whether a state that was not compared equals the committed one, apart from stored bytes.
func (in *incarnation) resemblesCommitted(s *state) bool {
	a, b := in.committed, s.message
	return s.mayBeCommitted && a != nil && a.GetSize() == b.GetSize() && bytes.Equal(a.GetValue(), b.GetValue()) &&
		bytes.Equal(a.GetAliases(), b.GetAliases()) && (a.GetSize() == 0 || len(a.GetDigest()) > 0) &&
		slices.EqualFunc(a.GetOwners(), b.GetOwners(), func(x, y *mobulav1.ObjectsAt) bool { return proto.Equal(x, y) })
}

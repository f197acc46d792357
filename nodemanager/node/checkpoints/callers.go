package checkpoints

import (
	"bytes"
	"iter"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
)

// checkedCallersMax is how many processes one query asks about. The others are asked about in further queries.
const checkedCallersMax = 4096

// CallerChecker says which durable calls of this node's processes may still be retried. It has no state.
type CallerChecker struct {
	*kernel.Shared
	jobs   *kernel.JobTable
	actors *execution.ActorTable
}

// Check answers for the processes of this epoch of the node.
func (cc *CallerChecker) Check(m *mobulav1.CheckCallers) (statuses []*mobulav1.CallerStatus) {
	connected := make(map[uint64]bool)
	for _, s := range cc.Loop.AllSessions() {
		connected[kernel.OriginNumber(cc.Shared, s)] = true
	}
	unfinished := cc.oldestUnfinished()
	for _, c := range m.GetCallers()[:min(len(m.GetCallers()), checkedCallersMax)] {
		if p := c.GetPlace(); !bytes.Equal(p.GetNodeId(), cc.ID[:]) || p.GetEpoch() != cc.Config.Epoch {
			continue
		}
		status := &mobulav1.CallerStatus{Caller: c.GetCaller(), AnsweredBeforeUnixNs: cc.Wall(cc.Loop.Now())}
		oldest, hasCalls := unfinished[c.GetCaller()]
		if hasCalls {
			status.AnsweredBeforeUnixNs = cc.Wall(oldest)
		}
		if !cc.mayReconstruct(c.GetPlace().GetJobId()) {
			status.Gone = !hasCalls && !connected[c.GetCaller()]
		} else if connected[c.GetCaller()] {
			status.AnsweredBeforeUnixNs = 0 // The reconstruction of a call fails once a later answer is dropped.
		}
		statuses = append(statuses, status)
	}
	return statuses
}

// mayReconstruct reports whether this node may repeat a finished call of a job because its result is lost.
func (cc *CallerChecker) mayReconstruct(job []byte) bool {
	jid, err := id.FromBytes[id.Job](job)
	j := cc.jobs.Get(jid)
	return err == nil && j != nil && !j.Ended() && j.Lineage.Bytes() > j.Lineage.RecordBytes()
}

// oldestUnfinished returns when each process has sent its oldest unfinished call that may be durable. A call that has
// not been sent counts as sent now.
func (cc *CallerChecker) oldestUnfinished() map[uint64]int64 {
	oldest := make(map[uint64]int64)
	for _, actors := range []iter.Seq[*kernel.Actor]{cc.actors.Values(), cc.Cluster.Actors.Callees} {
		for a := range actors {
			optionsKnown := !a.Remote() || a.State() == lifecycle.Alive
			if !a.HasCalls() || optionsKnown && !a.HasDurableCalls() {
				continue
			}
			for call := range a.Calls() {
				t := kernel.TaskBehind(call).Original()
				caller, sent := kernel.OriginNumber(cc.Shared, t.From), t.SentAt()
				if sent == 0 {
					sent = cc.Loop.Now()
				}
				if before, ok := oldest[caller]; !ok || sent < before {
					oldest[caller] = sent
				}
			}
		}
	}
	return oldest
}

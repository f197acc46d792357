package checkpoints

import (
	"context"
	"math"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
)

const (
	// sweepPause is the time between two sweeps of the answers.
	sweepPause = 2 * time.Second
	// checkTimeout is how long a sweep waits for one node, and then for its record. A later sweep asks again.
	checkTimeout = 2 * time.Second
)

// answerSweeper drops the answers that nobody can retry, also if their actor is never called again. The machine of each
// incarnation names its silent callers, and the sweeper asks their nodes about them.
//
// Invariant: its goroutine runs only while some incarnation has callers.
//
// run, check and isOver run without the lock.
type answerSweeper struct {
	*kernel.Shared
	committer *Committer
	callers   *CallerChecker

	watched []*incarnation
	running bool
}

// callerEpoch is an epoch of a node whose processes have called durable actors.
type callerEpoch struct {
	node  id.Node
	epoch uint64
}

// inquiry is what a sweep asks one epoch of a node.
type inquiry struct {
	callerEpoch
	callers []*mobulav1.CallOrigin
	askedBy map[uint64][]*incarnation // by caller
}

// watch has an incarnation swept for as long as it has callers.
func (as *answerSweeper) watch(in *incarnation) {
	if in.watched || !in.machine.HasCallers() {
		return
	}
	if in.watched, as.watched = true, append(as.watched, in); !as.running {
		as.running = as.Loop.GoBackground(as.run)
	}
}

func (as *answerSweeper) run() {
	for running := true; running; {
		select {
		case <-as.Ctx.Done():
			return
		case <-time.After(sweepPause):
		}
		var inquiries []*inquiry
		as.Loop.Locked(func() {
			inquiries = as.sweep()
			as.running = len(as.watched) > 0
			running = as.running
		})
		for _, q := range inquiries {
			for callers := range slices.Chunk(q.callers, checkedCallersMax) {
				statuses := as.check(q.callerEpoch, &mobulav1.CheckCallers{Callers: callers})
				as.Loop.Locked(func() { as.apply(q, statuses) })
			}
		}
	}
}

// sweep sweeps all incarnations that run, and returns what they want to know.
func (as *answerSweeper) sweep() (inquiries []*inquiry) {
	byEpoch := make(map[callerEpoch]*inquiry)
	as.watched = slices.DeleteFunc(as.watched, func(in *incarnation) bool {
		if !in.ended && in.actor.State() == lifecycle.Alive && !as.Loop.Closing() {
			for _, c := range in.machine.Sweep(in.hasRetries) {
				node, _ := id.FromBytes[id.Node](c.GetPlace().GetNodeId()) // A malformed id names no live node.
				key := callerEpoch{node, c.GetPlace().GetEpoch()}
				if byEpoch[key] == nil {
					byEpoch[key] = &inquiry{callerEpoch: key, askedBy: make(map[uint64][]*incarnation)}
					inquiries = append(inquiries, byEpoch[key])
				}
				byEpoch[key].add(c, in)
			}
			as.commitIfDue(in)
		}
		in.watched = !in.ended && in.machine.HasCallers()
		return !in.watched
	})
	return inquiries
}

func (q *inquiry) add(c *mobulav1.CallOrigin, in *incarnation) {
	if len(q.askedBy[c.GetCaller()]) == 0 {
		q.callers = append(q.callers, c)
	}
	q.askedBy[c.GetCaller()] = append(q.askedBy[c.GetCaller()], in)
}

// hasRetries reports whether the actor has an unfinished call that may have run before.
func (in *incarnation) hasRetries() bool {
	for call := range in.actor.Calls() {
		if call.Attempt() > 1 {
			return true
		}
	}
	return false
}

// check returns what is known about some callers. All of them are gone if their epoch is over.
func (as *answerSweeper) check(e callerEpoch, m *mobulav1.CheckCallers) (statuses []*mobulav1.CallerStatus) {
	if e.node == as.ID {
		as.Loop.Locked(func() { statuses = as.callers.Check(m) })
	} else {
		ctx, cancel := context.WithTimeout(as.Ctx, checkTimeout)
		defer cancel()
		statuses = as.Cluster.Checkpoints.CheckCallers(ctx, e.node, m)
	}
	if len(statuses) == 0 && as.isOver(e) {
		for _, c := range m.GetCallers() {
			statuses = append(statuses,
				&mobulav1.CallerStatus{Caller: c.GetCaller(), AnsweredBeforeUnixNs: math.MaxInt64, Gone: true})
		}
	}
	return statuses
}

// isOver reports whether the control plane says that an epoch is over.
func (as *answerSweeper) isOver(e callerEpoch) bool {
	ctx, cancel := context.WithTimeout(as.Ctx, checkTimeout)
	defer cancel()
	found, err := kernel.ReadRecord(ctx, as.Shared,
		&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NODES, Id: e.node[:]})
	// The record of a dead node may have been deleted. A cluster that was restored from a backup has new nodes.
	n := found.GetNode()
	return err == nil && (n.GetRef().GetEpoch() != e.epoch || n.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DEAD)
}

// apply passes the statuses of callers to the incarnations that have asked for them.
func (as *answerSweeper) apply(q *inquiry, statuses []*mobulav1.CallerStatus) {
	for _, status := range statuses {
		for _, in := range q.askedBy[status.GetCaller()] {
			in.machine.Checked(status)
			as.commitIfDue(in)
		}
	}
}

func (as *answerSweeper) commitIfDue(in *incarnation) {
	if !in.ended && in.machine.Due() {
		as.committer.schedule(in)
	}
}

package cluster

import (
	"context"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/forward"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

// orphanQueries asks other nodes whether they still use an orphaned group, or know that an actor is an orphan. It also
// answers those questions. It has no state.
type orphanQueries struct {
	*kernel.Shared
	recorder       *recorder.Recorder
	jobs           *kernel.JobTable
	queries        *kernel.QueryServer
	groups         *execution.GroupTable
	orphanedGroups *execution.OrphanedGroups
	names          *execution.NameReclaimer
	peers          *peers.Links
}

// replaceElsewhere asks the actor's owner, and then the node that runs the actor. Any failure leaves the actor its
// name. The caller must not hold the lock.
func (oq *orphanQueries) replaceElsewhere(j *kernel.Job, holder id.Actor) (replaced bool) {
	ctx, cancel := context.WithTimeout(oq.Ctx, peers.CallTimeout)
	defer cancel()
	record, _ := kernel.ReadActor(ctx, oq.Shared, holder) // After an error there is no record.
	if string(record.GetJobId()) != string(j.ID[:]) {
		return false
	}
	for l, err := range oq.peers.ToOwnerAndHost(ctx, j, record) {
		if err != nil {
			return false
		}
		answer, err := oq.peers.Call(ctx, l, &mobulav1.PeerRequest{Kind: &mobulav1.PeerRequest_ReplaceOrphan{
			ReplaceOrphan: &mobulav1.ReplaceOrphan{ActorId: holder[:], JobId: j.ID[:]},
		}})
		if err != nil {
			return false
		}
		if outcome := answer.GetNameOutcome(); outcome != mobulav1.NameOutcome_NAME_OUTCOME_UNSPECIFIED {
			return outcome == mobulav1.NameOutcome_NAME_OUTCOME_REPLACED
		}
	}
	return false
}

// onReplace answers a peer's request later, once the name of a killed orphan is free.
func (oq *orphanQueries) onReplace(s *kernel.Session, q *mobulav1.Query, r *mobulav1.Reply) {
	outcome := mobulav1.NameOutcome_NAME_OUTCOME_UNSPECIFIED
	if m := q.GetPeer().GetReplaceOrphan(); len(m.GetActorId()) == id.TaskSize && len(m.GetJobId()) == len(id.Job{}) {
		outcome = oq.names.ReplaceHere(id.Job(m.GetJobId()), id.Actor(m.GetActorId()))
	}
	oq.queries.AnswerLater(s, q, r, func(ctx context.Context) error {
		// The actor may also have been stopped a moment ago.
		r.Peer = &mobulav1.PeerAnswer{NameOutcome: outcome}
		if outcome != mobulav1.NameOutcome_NAME_OUTCOME_STAYS {
			return oq.recorder.Flush(ctx)
		}
		return nil
	})
}

// usedElsewhere reports whether another node has work in a group, or fails to say that it has none. It asks the hosts,
// and the peers of the group's job, where work may wait for a bundle. The caller must not hold the lock.
func (oq *orphanQueries) usedElsewhere(p *kernel.Group) bool {
	var j *kernel.Job
	var nodes []id.Node
	oq.Loop.Locked(func() {
		for _, h := range forward.PlanOf(p).Hosts() {
			nodes = append(nodes, forward.NodeOfHost(h))
		}
		if j = oq.jobs.Get(p.Job.ID); j == nil {
			return
		}
		for _, l := range j.Links {
			if l.Session != nil && !slices.Contains(nodes, l.Node) {
				nodes = append(nodes, l.Node)
			}
		}
	})
	return slices.ContainsFunc(nodes, func(node id.Node) bool {
		return node != oq.ID && (j == nil || oq.mayUse(j, node, p))
	})
}

// mayUse is usedElsewhere for one node.
func (oq *orphanQueries) mayUse(j *kernel.Job, node id.Node, p *kernel.Group) bool {
	ctx, cancel := context.WithTimeout(oq.Ctx, peers.DialTimeout)
	defer cancel()
	l, err := oq.peers.LinkForCalls(ctx, j, node, nil)
	if err != nil {
		return true
	}
	request := &mobulav1.PeerRequest{Kind: &mobulav1.PeerRequest_GroupInUse{GroupInUse: p.ID[:]}}
	answer, _ := oq.peers.Call(ctx, l, request) // After an error the answer is empty.
	return !answer.GetGroupUnused()
}

// isUnused reports whether this node has no work in the group with an id. It returns false if the id is malformed.
func (oq *orphanQueries) isUnused(group []byte) bool {
	if len(group) != len(kernel.Group{}.ID) {
		return false
	}
	p := oq.groups.Get([16]byte(group))
	return p == nil || !oq.orphanedGroups.UsedHere(p)
}

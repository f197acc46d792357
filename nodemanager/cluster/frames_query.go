package cluster

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// onQuery routes the queries that only nodes send, and passes the others to the node.
func (c eventPort) onQuery(s *kernel.Session, q *mobulav1.Query) error {
	r := &mobulav1.Reply{Id: q.GetId()}
	switch k := q.GetKind().(type) {
	case *mobulav1.Query_Peer:
		if !c.onRequest(s, q, r) {
			return nil
		}
	case *mobulav1.Query_Adopt:
		c.Execution.ReconnectNotifier.OnAdopt(s, k.Adopt, r, c.Forwarding.Router.Record)
	case *mobulav1.Query_LocateActor:
		c.Forwarding.Locator.OnQuery(k.LocateActor, r)
	case *mobulav1.Query_ReattachActor:
		c.Recovery.Handover.OnReattach(s, k.ReattachActor, r)
	case *mobulav1.Query_RenewHolds, *mobulav1.Query_LinkClosed:
		c.Recovery.Renewer.OnQuery(s, q, r)
	case *mobulav1.Query_OfferCode:
		c.Peers.Shipper.OnQuery(s, q, r)
		return nil
	default:
		return c.clients.Query(s, q)
	}
	c.Kernel.Queries.Reply(s, r)
	return nil
}

// onRequest routes a PeerRequest, and reports whether r is complete. Otherwise a component sends r, or the request gets
// no reply. A malformed id counts as one that this node does not know.
func (c eventPort) onRequest(s *kernel.Session, q *mobulav1.Query, r *mobulav1.Reply) (complete bool) {
	switch k := q.GetPeer().GetKind().(type) {
	case *mobulav1.PeerRequest_AnnounceRetry:
		c.Forwarding.Retries.OnAnnounced(s.Link, k.AnnounceRetry, func(refusal *mobulav1.ErrorValue) {
			r.Error = refusal
			c.Kernel.Queries.Reply(s, r)
		})
	case *mobulav1.PeerRequest_CommitResults:
		r.Error = c.Forwarding.Arbiter.OnCommit(s.Link, k.CommitResults)
		return true
	case *mobulav1.PeerRequest_SupersedeTask:
		c.Forwarding.Committer.OnSuperseded(s, k.SupersedeTask)
	case *mobulav1.PeerRequest_KeepActorSpec:
		if aid, err := id.FromBytes[id.Actor](k.KeepActorSpec); err == nil && c.Forwarding.Specs.OnKeep(s.Link, aid) {
			r.Peer = &mobulav1.PeerAnswer{ActorId: aid[:]}
		}
		return true
	case *mobulav1.PeerRequest_ReleaseActorSpec:
		if aid, err := id.FromBytes[id.Actor](k.ReleaseActorSpec); err == nil {
			c.Forwarding.Specs.OnRelease(s.Link, aid)
		}
	case *mobulav1.PeerRequest_ActorForReconstruction:
		r.Peer = &mobulav1.PeerAnswer{ActorId: c.Forwarding.Reconstruction.LendCallee(s, k.ActorForReconstruction)}
		return true
	case *mobulav1.PeerRequest_TakeOver:
		c.Recovery.TakeOverServer.OnRequest(s, q, r)
	case *mobulav1.PeerRequest_CheckCallers:
		r.Peer = &mobulav1.PeerAnswer{Callers: c.Checkpoints.Callers.Check(k.CheckCallers)}
		return true
	case *mobulav1.PeerRequest_MarkOrphan:
		c.Execution.Orphans.OnMark(s, k.MarkOrphan)
	case *mobulav1.PeerRequest_GroupInUse:
		r.Peer = &mobulav1.PeerAnswer{GroupUnused: c.orphanQueries.isUnused(k.GroupInUse)}
		return true
	case *mobulav1.PeerRequest_ReplaceOrphan:
		c.orphanQueries.onReplace(s, q, r)
	case *mobulav1.PeerRequest_CopyCheckpoint:
		c.CheckpointFiles.Copier.OnRequest(s, q, r)
	case *mobulav1.PeerRequest_CopyProgram:
		c.CheckpointFiles.Programs.OnRequest(s, q, r)
	case *mobulav1.PeerRequest_SummarizeHolds:
		c.unreachable.onQuery(s, q, r)
	default:
		r.Error = kernel.BadRequest("this node does not know the request")
		return true
	}
	return false
}

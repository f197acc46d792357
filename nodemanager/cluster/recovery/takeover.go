package recovery

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/kernel"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/peerref"
	"github.com/mobula-dev/mobula/nodemanager/recorder"
)

// Only a node that has a job can run the job's tasks and actors again. If a holder of their refs lacks the job, it asks
// such a node to become a holder too. That node then claims and replays the records as any holder does, and the first
// holder finds it through those claims.

// takeOverMethod is the StateCall with which a holder asks for that. Its request is a takeOverRequest as JSON. The
// answer follows the claims.
const takeOverMethod = "TakeOver1"

// takeOverBatch is how many objects one request names. Each takes about 80 bytes of a frame of 1 MiB.
const takeOverBatch = 5000

// takeOverRequest names objects whose tasks or actors belong to one job, and whose owner has died.
type takeOverRequest struct {
	Job     id.Job        `json:"job"`
	Lost    []peerref.Ref `json:"lost"` // the owners that are gone, the latest last
	Objects []id.Object   `json:"objects"`
}

// runsHere reports whether this node can run the tasks of a job, which may be nil.
func runsHere(j *kernel.Job) bool { return j != nil && !j.Ended() && !j.OnlyCalls }

// takeOverSender finds a node that has a job, and asks it to take objects over. Its methods run without the lock.
type takeOverSender struct {
	*kernel.Shared
	recorder *recorder.Recorder
	jobs     *kernel.JobTable
	peers    *peers.Links
}

// send returns nil once another node has made its claims, this node has the job itself, or no node has it. After an
// error, it may be repeated.
func (ts *takeOverSender) send(ctx context.Context, r takeOverRequest) error {
	here := false
	if ts.Loop.Locked(func() { here = runsHere(ts.jobs.Get(r.Job)) }); here {
		return nil
	}
	peer, err := ts.nodeOf(ctx, r.Job)
	if err != nil || !peer.Known() {
		return err
	}
	if peer.Node == ts.ID {
		return errors.New("this node has not restarted the job's detached actor yet")
	}
	l, err := ts.peers.LinkForCalls(ctx, ts.peers.NodeLinks(), peer.Node, nil)
	if err != nil {
		return err
	}
	for objects := range slices.Chunk(r.Objects, takeOverBatch) {
		encoded, err := json.Marshal(takeOverRequest{Job: r.Job, Lost: r.Lost, Objects: objects})
		if err == nil {
			_, err = peers.Call(ctx, ts.peers, l, takeOverMethod, encoded)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// nodeOf returns the node of a job's driver, or else that of one of its detached actors. It returns the zero value if
// there is neither.
func (ts *takeOverSender) nodeOf(ctx context.Context, jid id.Job) (node peerref.Ref, err error) {
	found, err := kernel.ReadRecord(ctx, ts.Shared, &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_JOBS, Id: jid[:]})
	if j := found.GetJob(); j.GetStatus() == mobulav1.JobStatus_JOB_STATUS_RUNNING {
		return peerref.OfRecord(j.GetNode()), nil
	} else if !j.GetOpen() {
		return node, err
	}
	restarting := false
	err = ts.recorder.List(ctx, &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_ACTORS},
		jid[:], func(records []*mobulav1.Record) {
			for _, r := range records {
				a := r.GetActor()
				if restarting = restarting || a.GetOfferedTo() != nil; a.GetDetached() &&
					a.GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_DEAD {
					node = peerref.OfRecord(a.GetNode())
				}
			}
		})
	if err == nil && !node.Known() && restarting {
		err = errors.New("a node has not answered the offer of a waiting actor")
	}
	return node, err
}

// TakeOverServer holds the objects of a lost owner on behalf of a peer that lacks their job.
//
// Invariant: it drops those holds after kernel.Limits.Answer. By then the peer holds the objects itself, or has given
// up.
type TakeOverServer struct {
	*kernel.Shared
	jobs           *kernel.JobTable
	queries        *kernel.QueryServer
	ownerTransfers *OwnerTransfers
	renewer        *HoldRenewer
}

// OnQuery reports whether a peer's query is a takeOverRequest. If so, the caller must not send r.
func (tv *TakeOverServer) OnQuery(s *kernel.Session, q *mobulav1.Query, r *mobulav1.Reply) bool {
	if q.GetState().GetMethod() != takeOverMethod {
		return false
	}
	var request takeOverRequest
	err := json.Unmarshal(q.GetState().GetRequest(), &request)
	j := tv.jobs.Get(request.Job)
	if err != nil || len(request.Lost) == 0 || !runsHere(j) {
		r.Error = kernel.BadRequest("the request to take objects over is malformed, " +
			"or this node does not have their job")
		tv.queries.Reply(s, r)
		return true
	}
	objects := tv.hold(j, request)
	tv.queries.AnswerLater(s, q, r, func(ctx context.Context) error {
		return untilDone(ctx, func() (err error) {
			tv.Loop.Locked(func() {
				if slices.ContainsFunc(objects, tv.renewer.mayClaim) {
					err = errors.New("this node has not made its claims yet")
				}
			})
			return err
		})
	})
	return true
}

// hold holds the objects of a request for a while, and begins to take over those for which this node has no source.
func (tv *TakeOverServer) hold(j *kernel.Job, request takeOverRequest) (objects []*ownership.Object) {
	holder := tv.ownerTransfers.temporaryHolder(j)
	for _, oid := range request.Objects {
		if o := tv.ownerTransfers.restoreRef(holder, oid); o != nil {
			tv.renewer.borrow(o, ownerDied(request.Lost[len(request.Lost)-1]), request.Lost...)
		}
		objects = append(objects, tv.Dir.Lookup(oid))
	}
	return objects
}

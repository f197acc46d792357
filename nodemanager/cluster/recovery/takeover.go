package recovery

import (
	"context"
	"errors"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

// Only a node that has a job can run the job's tasks and actors again. If a holder of their refs lacks the job, it asks
// such a node to become a holder too. That node then claims and replays the records as any holder does, and the first
// holder finds it through those claims.

// takeOverBatch is how many objects one request names. Each takes 20 bytes of a frame, and a claim that the receiver
// must commit before it answers.
const takeOverBatch = 5000

// takeOverRequest names objects whose tasks or actors belong to one job, and whose owner has died.
type takeOverRequest struct {
	Job     id.Job
	Lost    []peerref.Ref // the owners that are gone, the latest last
	Objects []id.Object
}

func (r takeOverRequest) encode() *mobulav1.PeerRequest {
	m := &mobulav1.TakeOver{JobId: r.Job[:]}
	for _, owner := range r.Lost {
		m.Lost = append(m.Lost, owner.Encode())
	}
	for _, oid := range r.Objects {
		m.ObjectIds = append(m.ObjectIds, oid[:]...)
	}
	return &mobulav1.PeerRequest{Kind: &mobulav1.PeerRequest_TakeOver{TakeOver: m}}
}

// decodeTakeOver reverses takeOverRequest.encode. It returns false if the message is malformed or too large.
func decodeTakeOver(m *mobulav1.TakeOver) (r takeOverRequest, ok bool) {
	job, badJob := id.FromBytes[id.Job](m.GetJobId())
	objects, badObjects := id.Objects(m.GetObjectIds())
	if badJob != nil || badObjects != nil || len(m.GetObjectIds()) > takeOverBatch*id.ObjectSize {
		return r, false
	}
	r.Job, r.Objects = job, slices.Collect(objects)
	for _, owner := range m.GetLost() {
		if len(owner.GetNodeId()) != len(id.Node{}) {
			return r, false
		}
		r.Lost = append(r.Lost, peerref.Decode(owner))
	}
	return r, len(r.Lost) > 0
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
		batch := takeOverRequest{Job: r.Job, Lost: r.Lost, Objects: objects}
		if _, err := ts.peers.Call(ctx, l, batch.encode()); err != nil {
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

// OnRequest takes over the objects that a peer's query names. It sends r once this node has made its claims.
func (tv *TakeOverServer) OnRequest(s *kernel.Session, q *mobulav1.Query, r *mobulav1.Reply) {
	request, ok := decodeTakeOver(q.GetPeer().GetTakeOver())
	j := tv.jobs.Get(request.Job)
	if !ok || !runsHere(j) {
		r.Error = kernel.BadRequest("the request to take objects over is malformed or too large, " +
			"or this node does not have their job")
		tv.queries.Reply(s, r)
		return
	}
	objects := tv.hold(j, request)
	tv.queries.AnswerLater(s, q, r, func(ctx context.Context) error {
		return kernel.UntilDone(ctx, func() (err error) {
			tv.Loop.Locked(func() {
				if slices.ContainsFunc(objects, tv.renewer.mayClaim) {
					err = errors.New("this node has not made its claims yet")
				}
			})
			return err
		})
	})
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

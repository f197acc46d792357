package recovery

import (
	"context"
	"errors"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// PreviousSessions asks the node of a reconnected driver's previous session for its objects, and for the end of its
// calls. It has no state. Its methods run without the lock, except moveHold.
type PreviousSessions struct {
	*kernel.Shared
	objects        *objects.Table
	peers          *peers.Links
	remote         *remoteobjects.Table
	ownerTransfers *OwnerTransfers
	renewer        *HoldRenewer
}

// Borrow gives holder a hold on an object of the previous session of s, if that session's node lends the object.
func (ps *PreviousSessions) Borrow(
	ctx context.Context, s *kernel.Session, oid id.Object, holder *kernel.Session,
) (loan kernel.Loan) {
	lending, cancel := context.WithTimeout(ctx, execution.LookupTimeout(ps.Shared))
	defer cancel()
	if l, r := ps.askPrevious(lending, s, oid, execution.AskToLend); len(r.GetObjectIds()) > 0 {
		ps.Loop.Locked(func() {
			if l.Session == nil { // The hold was lost with the link.
				loan.Failure = kernel.UnknownObject(oid)
				return
			}
			o := ps.objects.Find(l.Session, oid, false)
			ps.Dir.Hold(o, holder.ID)
			kernel.MarkShared(kernel.JobOf(o), s.Job, []*ownership.Object{o})
			ps.remote.DropTemporaryHolds()
			// The reply came with a hold.
			ps.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: oid[:]})
		})
		loan.Lent, loan.IsActor = true, r.GetActor() != nil
	}
	return loan
}

// AwaitEarlierCalls returns when calls of s cannot overtake those of the previous session.
func (ps *PreviousSessions) AwaitEarlierCalls(ctx context.Context, s *kernel.Session, handle id.Object) {
	ps.askPrevious(ctx, s, handle, execution.AskForOrder)
	if ps.Config.Network != nil {
		ps.Loop.Locked(func() { ps.moveHold(s, handle) })
	}
}

// moveHold moves the hold on a detached actor away from a link of the previous job, and makes the handle part of the
// new job. It needs the lock.
func (ps *PreviousSessions) moveHold(s *kernel.Session, handle id.Object) {
	x := ps.remote.Get(handle)
	if x == nil || s.Job.Ended() || len(s.Previous) == 0 || x.Link.Job.ID != id.Job(s.Previous[len(id.Node{}):]) {
		return
	}
	if b, ok := x.Object.Producer.(*remoteobjects.Borrowed); ok && b.Name != nil {
		ps.ownerTransfers.moveHandle(x.Object, b, s.Job)
		ps.renewer.move(x, b, holdLost())
	}
}

// askPrevious asks the node of the previous session about an object, until that node has a final answer. The reply is
// nil if there is no such session, or if the node cannot be reached.
func (ps *PreviousSessions) askPrevious(
	ctx context.Context, s *kernel.Session, oid id.Object, question byte,
) (*kernel.Link, *mobulav1.Reply) {
	for retry, heard := backoff.New(execution.NameRetry, execution.LookupPause), time.Now(); ; {
		var previous []byte
		ps.Loop.Locked(func() { previous = s.Previous })
		if len(previous) == 0 {
			return nil, nil
		}
		var r *mobulav1.Reply
		l, err := ps.peers.LinkTo(ctx, s.Job, id.Node(previous))
		if err == nil {
			request := slices.Concat(oid[:], previous[len(id.Node{}):], []byte{question})
			r, err = ps.peers.Ask(ctx, l, &mobulav1.Query{Kind: &mobulav1.Query_Adopt{Adopt: request}})
		}
		switch _, dead := errors.AsType[*kernel.NoNodeError](err); {
		case r.GetError().GetKind() == mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE:
			heard = time.Now()
		case dead, r.GetError() != nil, err != nil && time.Since(heard) > ps.Limits.Answer:
			ps.Loop.Locked(s.ForgetPrevious)
			return nil, nil
		case err == nil:
			return l, r
		}
		if !retry.Wait(ctx) {
			return nil, nil
		}
	}
}

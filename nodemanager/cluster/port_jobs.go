package cluster

import (
	"context"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// jobPort implements kernel.JobPort. It only passes each call to the components that it concerns.
type jobPort struct{ *Components }

func (c jobPort) FetchCode(j *kernel.Job, environment, program, directory string) error {
	return c.Peers.Shipper.Fetch(j, environment, program, directory)
}

func (c jobPort) BorrowFromPrevious(
	ctx context.Context, s *kernel.Session, oid id.Object, holder *kernel.Session,
) kernel.Loan {
	return c.Recovery.Previous.Borrow(ctx, s, oid, holder)
}

func (c jobPort) AwaitEarlierCalls(ctx context.Context, s *kernel.Session, handle id.Object) {
	c.Recovery.Previous.AwaitEarlierCalls(ctx, s, handle)
}

func (c jobPort) DriverGone(j *kernel.Job) { c.Peers.Follower.Follow(j) }

func (c jobPort) Ending(j *kernel.Job) {
	if len(j.Links) > 0 {
		c.Recovery.OwnerTransfers.HandOver(j)
	}
}

func (c jobPort) Ended(j *kernel.Job) {
	c.Forwarding.Router.EndJob(j)
	// An owner that read the Goodbye first would restart the actor whose death has ended the job.
	c.Forwarding.RemoteActors.SendDeathNotices()
	c.Forwarding.Spillback.EndJob(j)
	c.Peers.Follower.OnJobEnded(j)
}

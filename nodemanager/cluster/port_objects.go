package cluster

import (
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// objectPort implements kernel.ObjectPort. It only passes each call to the components that it concerns.
type objectPort struct{ *Components }

func (c objectPort) AnyRemote() bool { return c.Remote.Table.Count() > 0 }

func (c objectPort) Source(oid id.Object) kernel.Source { return c.Remote.Table.Source(oid) }

func (c objectPort) Lender(o *ownership.Object) *kernel.Link { return c.Remote.Lenders.LinkOf(o) }

func (c objectPort) ClosedLink(s ownership.Session) *kernel.Link { return c.Remote.Keeper.LinkOf(s) }

func (c objectPort) Borrow(s *kernel.Session, oid id.Object, lent bool) *ownership.Object {
	return c.Remote.Table.OnNamed(s, oid, lent)
}

func (c objectPort) Request(o *ownership.Object) { c.Remote.Table.RequestFromOwner(o) }

func (c objectPort) ClearLoss(o *ownership.Object) { c.Remote.Table.ClearLoss(o) }

func (c objectPort) Pull(o *ownership.Object, then func()) (waits bool) {
	return c.Remote.Table.Pull(o, then)
}

func (c objectPort) PullProgress(oid id.Object) (kernel.PullProgress, bool) {
	return c.Remote.Locations.PullProgress(oid)
}

func (c objectPort) SendResult(s *kernel.Session, o *ownership.Object, sequence uint64) {
	c.Remote.Table.SendResult(s, o, sequence)
}

func (c objectPort) Replaced(old, successor *ownership.Object) {
	c.Remote.Lenders.OnReplaced(old, successor, c.Recovery.Renewer.IsRenewing(old))
}

func (c objectPort) Freed(o *ownership.Object) (cached bool) {
	c.Remote.Lineage.ObjectFreed(o)
	if v := o.Value(); v != nil && v.Stored {
		cached = c.Remote.Table.StoredValueFreed(o)
	}
	if c.Remote.Table.UpstreamOf(o) != nil {
		c.Remote.Table.Release(o.ID)
		c.Forwarding.Reconstruction.BecameLocal(o)
	}
	if c.Remote.Lenders.LinkOf(o) != nil {
		c.Remote.Lenders.Release(o)
	}
	c.Forwarding.Router.HandleFreed(o)
	c.Remote.Aliases.ForgetAlias(o)
	c.Forwarding.RemoteActors.ObjectFreed(o)
	return cached
}

func (c objectPort) EvictCache() bool { return c.Remote.Table.EvictCache() }

func (c objectPort) Receiving() bool { return c.Remote.Locations.Receiving() }

func (c objectPort) Transfers() kernel.Transfers { return c.Remote.Locations.Transfers() }

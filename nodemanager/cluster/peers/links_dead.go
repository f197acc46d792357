package peers

import (
	"errors"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/deaths"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
)

// A node that was declared dead may still run, for example after its machine was suspended. The methods in this file
// keep it from changing anything on this node. Both ends of a connection name their epochs, and no connection to an
// epoch that is known to be dead stays open.

// OnNodeRecord closes the links to the epochs of a node that are dead according to its record. A newer epoch shows that
// all earlier ones are dead. The record may be older than a link, so a link to a later epoch stays open.
func (ls *Links) OnNodeRecord(r *mobulav1.NodeRecord) {
	node, err := id.FromBytes[id.Node](r.GetRef().GetNodeId())
	through, why := deaths.Through(r), "it was declared dead: "+r.GetCause().GetMessage()
	if r.GetStatus() != mobulav1.NodeStatus_NODE_STATUS_DEAD {
		why = fmt.Sprintf("it has started again with epoch %d", r.GetRef().GetEpoch())
	}
	if err != nil || !ls.channels.DeclareDead(node, through, errors.New(why)) {
		return
	}
	// Otherwise this state may already belong to the new epoch.
	if r.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DEAD {
		delete(ls.unavailable, node)
		ls.dropBulkClient(node)
	}
	for _, s := range ls.Loop.AllSessions() {
		if l := s.Link; l != nil && l.Node == node && transportOf(l).channel.PeerEpoch() <= through {
			l.PeerDead = true
			s.Conn.Fail(errors.New(why))
		}
	}
}

// ForgetDeaths forgets the dead epochs of the nodes whose records the control plane has pruned.
func (ls *Links) ForgetDeaths(pruned func(id.Node) bool) { ls.channels.Forget(pruned) }

// IsDead reports whether the peer of a link is known to be dead.
func (ls *Links) IsDead(l *kernel.Link) bool {
	return ls.channels.IsDead(l.Node, transportOf(l).channel.PeerEpoch())
}

// HasDied reports whether an epoch of a node is known to be dead.
func (ls *Links) HasDied(p peerref.Ref) bool { return ls.channels.IsDead(p.Node, p.Epoch) }

// HasEverDied reports whether any epoch of a node is known to be dead.
func (ls *Links) HasEverDied(node id.Node) bool { return ls.channels.IsDead(node, 1) }

// checkChannel returns an error if a link must not open, because its channel has ended or this node's lease is over.
func (ls *Links) checkChannel(l *kernel.Link) error {
	if ls.Lease.IsOverAt(ls.Loop.Now()) {
		return kernel.ErrLeaseOver
	}
	if err := transportOf(l).channel.Ended(); err != nil {
		return fmt.Errorf("the link to %s has closed: %w", l.Name(), err)
	}
	return nil
}

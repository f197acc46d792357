package service

import (
	"errors"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/deaths"
	"github.com/mobula-dev/mobula/internal/id"
)

// A node that was declared dead may still run, for example after its machine was suspended. The methods in this file
// keep it from changing anything on this node. Both ends of a connection name their epochs, and no connection to an
// epoch that is known to be dead stays open.

// onNodeRecord closes the links to the epochs of a node that are dead according to its record. A newer epoch shows that
// all earlier ones are dead. The record may be older than a link, so a link to a later epoch stays open.
func (pl *peerLinks) onNodeRecord(r *mobulav1.NodeRecord) {
	node, err := id.FromBytes[id.Node](r.GetRef().GetNodeId())
	through, why := deaths.Through(r), "it was declared dead: "+r.GetCause().GetMessage()
	if r.GetStatus() != mobulav1.NodeStatus_NODE_STATUS_DEAD {
		why = fmt.Sprintf("it has started again with epoch %d", r.GetRef().GetEpoch())
	}
	if err != nil || !pl.channels.DeclareDead(node, through, errors.New(why)) {
		return
	}
	// Otherwise this state may already belong to the new epoch.
	if r.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DEAD {
		delete(pl.unavailable, node)
		pl.dropBulkClient(node)
	}
	for _, s := range pl.loop.allSessions() {
		if l := s.link; l != nil && l.node == node && l.channel.PeerEpoch() <= through {
			l.peerDead = true
			s.conn.Fail(errors.New(why))
		}
	}
}

// forgetDeaths forgets the dead epochs of the nodes whose records the control plane has pruned.
func (pl *peerLinks) forgetDeaths(pruned func(id.Node) bool) { pl.channels.Forget(pruned) }

// isDead reports whether the peer of a link is known to be dead.
func (pl *peerLinks) isDead(l *link) bool { return pl.channels.IsDead(l.node, l.channel.PeerEpoch()) }

// checkChannel returns an error if a link must not open, because its channel has ended or this node's lease is over.
func (pl *peerLinks) checkChannel(l *link) error {
	if pl.lease.isOverAt(pl.loop.now()) {
		return errLeaseOver
	}
	if err := l.channel.Ended(); err != nil {
		return fmt.Errorf("the link to %s has closed: %w", l.name(), err)
	}
	return nil
}

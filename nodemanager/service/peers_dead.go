package service

import (
	"errors"
	"fmt"
	"maps"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// A node that was declared dead may still run, for example after its machine was suspended. The methods in this file keep it from changing
// anything on this node. Both ends of a link name their epochs, and no link to an epoch that is known to be dead stays open.

// onNodeRecord closes the links to the epochs of a node that are dead according to its record. A newer epoch shows that all earlier ones
// are dead. The record may be older than a link, so a link to a later epoch stays open.
func (pl *peerLinks) onNodeRecord(r *mobulav1.NodeRecord) {
	node, err := id.FromBytes[id.Node](r.GetRef().GetNodeId())
	through, why := r.GetRef().GetEpoch(), "it was declared dead: "+r.GetCause().GetMessage()
	if r.GetStatus() != mobulav1.NodeStatus_NODE_STATUS_DEAD {
		through, why = max(through, 1)-1, fmt.Sprintf("it has started again with epoch %d", through)
	}
	if err != nil || through <= pl.deadThrough[node] {
		return
	}
	pl.deadThrough[node] = through
	if r.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DEAD { // Otherwise this state may already belong to the new epoch.
		delete(pl.unavailable, node)
		pl.dropBulkClient(node)
		for _, j := range pl.jobs.all() {
			j.forgetClosed(node)
		}
	}
	for _, j := range pl.jobs.all() {
		for _, l := range j.links {
			if l.node == node && l.session != nil && l.epoch <= through {
				l.peerDead = true
				l.session.conn.Fail(errors.New(why))
			}
		}
	}
}

// forgetDeaths forgets the dead epochs of the nodes whose records the control plane has pruned.
func (pl *peerLinks) forgetDeaths(pruned func(id.Node) bool) {
	maps.DeleteFunc(pl.deadThrough, func(node id.Node, _ uint64) bool { return pruned(node) })
}

// checkEpochs returns an error if a link must not open, because the epoch at one of its ends is over.
func (pl *peerLinks) checkEpochs(l *link) error {
	if pl.lease.isOverAt(pl.loop.now()) {
		return errLeaseOver
	}
	if through, ok := pl.deadThrough[l.node]; ok && l.epoch <= through {
		return refuse(mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, "", "epoch %d of %s was declared dead", l.epoch, l.name())
	}
	return nil
}

package service

import (
	"context"
	"errors"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/life"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// A detached actor may outlive the node at which it was found by its name. It is looked for again then, while its calls wait.

const (
	// refindMax is for how long: the cluster has to give the lost node up, maybe after an election.
	refindMax = 20 * time.Second
	// refindPause is the time between two looks.
	refindPause = 100 * time.Millisecond
)

// refind looks for the actor of a claimed handle until it is found, or will not be.
func (n *Node) refind(o *ownership.Object, name *mobulav1.GetActor, lost *link, cause *mobulav1.ErrorValue) {
	s := n.standIn(lost.job)
	n.aside(func() {
		ctx, cancel := context.WithTimeout(n.ctx, refindMax)
		defer cancel()
		for wanted := true; wanted && ctx.Err() == nil && n.lookAgain(ctx, s, o.ID.Task(), name, lost.node); {
			select {
			case <-time.After(refindPause):
			case <-ctx.Done():
			}
			n.locked(func() { wanted = claimed(o) && o.Live() })
		}
		n.locked(func() { n.disclaim(o, lost, cause) })
	})
}

// lookAgain looks once, and reports whether there is hope.
func (n *Node) lookAgain(ctx context.Context, s *session, aid id.Actor, name *mobulav1.GetActor, lost id.Node) bool {
	ctx, cancel := context.WithTimeout(ctx, seekTimeout)
	defer cancel()
	resp, err := n.recorder.client.GetRecords(ctx, &mobulav1.GetRecordsRequest{Keys: []*mobulav1.RecordKey{
		{Table: mobulav1.Table_TABLE_ACTORS, Id: aid[:]}, {Table: mobulav1.Table_TABLE_KEYS, Namespace: lastingNamespace, Name: aid.String()},
	}})
	if err != nil {
		return true
	}
	record, lasting := resp.GetRecords()[0].GetActor(), resp.GetRecords()[1].GetKey() != nil
	if record == nil || record.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_DEAD {
		return lasting
	}
	_, err = n.findElsewhere(ctx, s, record, name, new(mobulav1.Reply))
	return err == nil || lasting || string(record.GetNode().GetNodeId()) != string(lost[:])
}

// findElsewhere gets the handle of an actor from its owner, through which it is reached though the node that hosts it be lost. A detached one whose owner is lost
// it gets from that node. It reports false when this node is the one to ask.
func (n *Node) findElsewhere(ctx context.Context, s *session, a *mobulav1.ActorRecord, q *mobulav1.GetActor, r *mobulav1.Reply) (asked bool, err error) {
	for _, ref := range []*mobulav1.NodeRef{a.GetHome(), a.GetNode()} {
		node, malformed := id.FromBytes[id.Node](ref.GetNodeId())
		if malformed != nil || node == n.id && ref.GetEpoch() != n.cfg.Epoch {
			continue
		}
		if node == n.id || asked && (!a.GetDetached() || string(node[:]) == string(a.GetHome().GetNodeId())) {
			break
		}
		failed := n.findAway(ctx, s, node, q, r)
		if failed == nil {
			return true, nil
		}
		asked, err = true, errors.Join(err, failed)
	}
	return asked, err
}

// foundAt takes note of the name by which another node has given a handle. If the way to its actor was lost, it leads there from now on.
func (n *Node) foundAt(l *link, o *ownership.Object, name *mobulav1.GetActor, found *mobulav1.ActorFound) {
	f, ok := o.Maker.(*foreign)
	if !ok {
		return
	}
	options := found.GetTemplate().GetOptions()
	if f.found = found; options.GetLifetime() == mobulav1.Lifetime_LIFETIME_DETACHED {
		f.name, l.gaveRefs = name, true
	}
	if n.abroad[o.ID] != nil {
		return
	}
	f.claimed, f.asked, n.abroad[o.ID] = false, false, &abroad{link: l, object: o}
	n.holdAbroad(o.ID)
	n.want(o)
	if f.stopped {
		n.endAway(l, o.ID.Task())
	}
	if before := n.strangerOf(o); before != nil {
		cause := &mobulav1.ErrorValue{
			Kind: mobulav1.ErrorKind_ERROR_KIND_NODE_LOST, Message: "the node through which it was reached was lost", Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
		}
		n.passCalls(before, n.actorAbroad(before.id, o, found.GetClass()), options, cause)
	}
}

// passCalls has the calls of an actor whose node was lost, and later ones, go to its next record.
func (n *Node) passCalls(before, next *actor, options *mobulav1.Options, cause *mobulav1.ErrorValue) {
	for _, other := range before.aliases {
		other.alias, n.actors[other.id] = next, next
	}
	next.aliases = before.aliases
	if before.State() == life.Restarting {
		n.life.Inherit(&before.Actor, &next.Actor, options.GetMaxTaskRetries(), cause, n.now)
		n.carry()
	}
}

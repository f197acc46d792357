package service

import (
	"errors"
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// runVigil ends the links to nodes that the cluster has given up, until the node closes. The connection to a machine that is stopped, or off the network,
// may stay open for as long as nothing is sent.
func (n *Node) runVigil() {
	pause := recordRetry
	for n.ctx.Err() == nil {
		err := n.watchNodes(func() { pause = recordRetry })
		if n.ctx.Err() != nil {
			return
		}
		n.log.Debug("the watch of nodes ended; opening it again", "error", err)
		select {
		case <-time.After(pause):
		case <-n.ctx.Done():
		}
		pause = min(2*pause, recordRetryMax)
	}
}

func (n *Node) watchNodes(progress func()) error {
	stream, err := n.recorder.client.WatchRecords(n.ctx, &mobulav1.WatchRecordsRequest{
		Prefix: &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NODES}, IncludeExisting: true,
	})
	if err != nil {
		return err
	}
	for news := false; ; {
		m, err := stream.Recv()
		if err != nil {
			return err
		}
		if m.GetCut() {
			return errors.New("this node reads too slowly")
		}
		progress()
		orphans := false // there may be some: a life of a node has ended
		for _, e := range m.GetEvents() {
			r := e.GetRecord().GetNode()
			dead := r.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DEAD
			if dead {
				n.locked(func() { n.renounce(r) })
			}
			if dead && news {
				n.locked(func() { n.announce(r) })
			}
			orphans = orphans || dead || r.GetRef().GetEpoch() > 1
		}
		if orphans {
			n.locked(func() { n.aside(n.adoptOrphans) })
		}
		news = news || m.GetSynced()
	}
}

// renounce ends all links to a node that is dead.
func (n *Node) renounce(r *mobulav1.NodeRecord) {
	node, err := id.FromBytes[id.Node](r.GetRef().GetNodeId())
	if err != nil {
		return
	}
	delete(n.unwilling, node)
	for _, j := range n.jobs {
		for _, l := range j.links {
			if l.node == node && l.session != nil {
				l.session.conn.Fail(fmt.Errorf("the cluster has given it up: %s", r.GetCause().GetMessage()))
			}
		}
	}
}

// announce tells the drivers at this node of another one that has not ended in order.
func (n *Node) announce(r *mobulav1.NodeRecord) {
	if r.GetCause().GetKind() == mobulav1.CauseKind_CAUSE_KIND_EXITED {
		return
	}
	for _, j := range n.jobs {
		if j.home == nil && j.driver != nil {
			n.warn(j, fmt.Sprintf("node %x on %s is lost: %s.", r.GetRef().GetNodeId(), r.GetHostname(), r.GetCause().GetMessage()))
		}
	}
}

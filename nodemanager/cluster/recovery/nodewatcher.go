package recovery

import (
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/deaths"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/forward"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/watch"
)

// NodeWatcher passes on the records that this node follows in the table of nodes. When a node is declared dead, it
// closes the links to that node, warns the drivers, and starts the renewal of holds. It is needed because an idle
// connection to a machine that is frozen or disconnected can stay open indefinitely.
//
// It has no state. Run runs without the lock.
type NodeWatcher struct {
	*kernel.Shared
	watch    *kernel.Watch
	jobs     *kernel.JobTable
	peers    *peers.Links
	settler  *peers.DeathSettler
	renewer  *HoldRenewer
	handover *ActorHandover
	nodes    *forward.NodeDirectory
	specs    *specOwners
	files    *RestorableFiles
	onUpdate func(NodeUpdate)
}

// NodeUpdate is an update of the watch of nodes.
type NodeUpdate struct {
	watch.Update
	// Records has the latest record of each node among the events. It is nil if the record was deleted.
	Records map[id.Node]*mobulav1.NodeRecord
}

// Run watches the nodes until this node closes.
func (nw *NodeWatcher) Run() { nw.watch.Run(nw.Ctx, nw.apply) }

func (nw *NodeWatcher) apply(u watch.Update) {
	records, epochEnded := make(map[id.Node]*mobulav1.NodeRecord), false
	for _, e := range u.Events {
		var node id.Node
		copy(node[:], e.GetKey().GetId())
		r := e.GetRecord().GetNode()
		// The existing records of a new topic may repeat a death.
		isNew := !nw.settler.Knows(node, r) && deaths.Of(records[node]) != deaths.Of(r)
		if records[node] = r; e.GetType() == mobulav1.EventType_EVENT_TYPE_DELETE {
			nw.peers.ForgetDeaths(func(other id.Node) bool { return other == node })
		} else if deaths.Through(r) > 0 {
			nw.peers.OnNodeRecord(r)
			epochEnded = epochEnded || isNew
		}
		if r.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DEAD && isNew && !u.Complete {
			nw.warnDrivers(r)
		}
	}
	if u.Complete {
		nw.peers.ForgetDeaths(func(node id.Node) bool { return records[node] == nil })
	}
	nw.nodes.OnRecords(records, u.Complete, epochEnded)
	nw.onUpdate(NodeUpdate{u, records})
	if epochEnded {
		nw.renewer.onDeath()
		nw.handover.onDeath(records)
		nw.specs.onDeath()
		if nw.nodes.IsFirstServer(nw.ID) { // The dead node may have left files that no spec needs.
			nw.files.CollectLater()
		}
	}
	nw.settler.OnNodeRecords(records, u.Complete)
}

// warnDrivers warns the drivers on this node that another node is dead, unless that node has exited gracefully.
func (nw *NodeWatcher) warnDrivers(r *mobulav1.NodeRecord) {
	if r.GetCause().GetKind() == mobulav1.CauseKind_CAUSE_KIND_EXITED {
		return
	}
	for _, j := range nw.jobs.All() {
		if j.DriverLink == nil && j.Driver != nil {
			nw.jobs.TellDriver(j, fmt.Sprintf("node %x on %s is lost: %s.", r.GetRef().GetNodeId(), r.GetHostname(),
				r.GetCause().GetMessage()))
		}
	}
}

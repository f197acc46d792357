package recovery

import (
	"errors"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/deaths"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/forward"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// NodeWatcher follows the control plane's table of nodes. When a node is declared dead, it closes the links to that
// node, warns the drivers, and starts the renewal of holds. It is needed because an idle connection to a machine that
// is frozen or disconnected can stay open indefinitely.
//
// It has no state. Run and watch run on one background goroutine, without the lock.
type NodeWatcher struct {
	*kernel.Shared
	jobs     *kernel.JobTable
	peers    *peers.Links
	groups   *forward.GroupDirectory
	settler  *peers.DeathSettler
	renewer  *HoldRenewer
	handover *ActorHandover
	nodes    *forward.NodeKinds
	specs    *specOwners
	files    *RestorableFiles
	onRecord func(id.Node, *mobulav1.NodeRecord)
}

// Run watches the nodes until this node closes, and opens the watch again whenever it fails.
func (nw *NodeWatcher) Run() {
	retry := backoff.New(kernel.RecordRetry, kernel.RecordRetryMax)
	for nw.Ctx.Err() == nil {
		err := nw.watch(retry.Reset)
		if nw.Ctx.Err() != nil {
			return
		}
		nw.Log.Debug("the watch of the node table has failed; opening it again", "error", err)
		retry.Wait(nw.Ctx)
	}
}

// watch handles the events of one watch until it fails. It calls progress for each message.
func (nw *NodeWatcher) watch(progress func()) error {
	stream, err := nw.Config.ControlPlane.WatchRecords(nw.Ctx, &mobulav1.WatchRecordsRequest{
		Prefix: &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NODES}, IncludeExisting: true,
	})
	if err != nil {
		return err
	}
	var events []*mobulav1.RecordEvent // The records that exist when the watch begins are handled together.
	for synced := false; ; {
		m, err := stream.Recv()
		if err != nil {
			return err
		}
		if m.GetCut() {
			return errors.New("the control plane has closed the watch, because this node read it too slowly")
		}
		progress()
		if events = append(events, m.GetEvents()...); synced || m.GetSynced() {
			nw.Loop.Locked(func() { nw.apply(events, !synced) })
			events, synced = nil, true
		}
	}
}

// apply handles changes of the table of nodes. If complete is set, they list all records.
func (nw *NodeWatcher) apply(events []*mobulav1.RecordEvent, complete bool) {
	records, epochEnded := make(map[id.Node]*mobulav1.NodeRecord), false
	for _, e := range events {
		var node id.Node
		copy(node[:], e.GetKey().GetId())
		r := e.GetRecord().GetNode()
		nw.groups.OnNodeRecord(node, r)
		nw.nodes.OnRecord(node, r)
		nw.onRecord(node, r)
		if records[node] = r; e.GetType() == mobulav1.EventType_EVENT_TYPE_DELETE {
			nw.peers.ForgetDeaths(func(other id.Node) bool { return other == node })
		} else if deaths.Through(r) > 0 {
			nw.peers.OnNodeRecord(r)
			epochEnded = true
		}
		if r.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DEAD && !complete {
			nw.warnDrivers(r)
		}
	}
	if complete {
		nw.peers.ForgetDeaths(func(node id.Node) bool { return records[node] == nil })
	}
	if epochEnded {
		nw.renewer.onDeath()
		nw.handover.onDeath(records)
		nw.specs.onDeath()
		if nw.nodes.IsFirst(nw.ID) { // The dead node may have left files that no spec needs.
			nw.files.CollectLater()
		}
	}
	nw.settler.OnNodeRecords(records, complete)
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

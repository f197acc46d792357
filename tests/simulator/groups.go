package simulator

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// This file has the part of invariant 8 that is about placement groups.

func groupRecord(view *state.View, x *work) *mobulav1.GroupRecord {
	record, err := view.Get(&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_GROUPS, Id: x.id[:]})
	must(err)
	return record.GetGroup()
}

// isClosed reports whether a job is recorded as closed. Whether it should be is a matter of invariant 6.
func isClosed(view *state.View, job []byte) bool {
	// Without an id, there is no record.
	record, _ := view.Get(&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_JOBS, Id: job})
	return record.GetJob().GetEndedRevision() != 0 && !record.GetJob().GetOpen()
}

// noteRecordedGroups notes the groups that have a record, and their hosts.
func (h *history) noteRecordedGroups(view *state.View) {
	for _, x := range h.works {
		if x.op.Kind != scenario.Group {
			continue
		}
		record := groupRecord(view, x)
		x.recorded = x.recorded || record != nil
		for _, host := range record.GetHosts() {
			isNew := func(n *node) bool {
				return !slices.Contains(x.bundleHosts, n) && proto.Equal(n.ref, host.GetNode())
			}
			x.bundleHosts = append(x.bundleHosts, filter(h.nodes, isNew)...)
		}
	}
}

// isCutOffFromBundle reports whether some work runs in a group, and its node has been cut off from a host of that
// group. After the loss of its node, that may be any node that has had its ref.
func (h *history) isCutOffFromBundle(x *work) bool {
	return x.group != nil && slices.ContainsFunc(h.nodes, func(n *node) bool {
		mayOwn := n == x.owner() || x.owner().isDown() && (x.kept[n] != 0 || x.op.Detached)
		return mayOwn &&
			slices.ContainsFunc(x.group.bundleHosts, func(host *node) bool { return h.cutOff(n, host, x.at) })
	})
}

// isLostUnrecorded reports whether some work is a group whose creator's node could not reach the control plane, and was
// then lost.
func (h *history) isLostUnrecorded(x *work) bool {
	n := x.owner()
	return x.op.Kind == scenario.Group && !x.recorded && n.isDown() &&
		(!x.created || h.disturbed(n, x.at-commitTime, x.at+commitTime))
}

// checkCreatedGroup is called when the creator of a group has got its answer. A group that must survive its creator's
// node is recorded by then.
func checkCreatedGroup(h *history, x *work) {
	n := x.owner()
	if !x.recorded && (x.op.Detached || n != x.job.driver.node) && h.reasonToStop(x) == "" && !x.job.hasEnded() &&
		!n.isDown() && !h.disturbed(n, x.at-scenario.Lease, h.clock.Now()) {
		h.report(groupBeforeRecord, x, "%v has got %v", x.parent, x)
	}
}

// checkGroupState checks the reply to a query about groups. before is the record that a group had when the query was
// sent, or nil. Another job need not see the group.
func checkGroupState(h *history, x *work, reader *run, before *mobulav1.GroupRecord, reply *mobulav1.Reply) {
	var info *mobulav1.PlacementGroupInfo
	for _, listed := range reply.GetPlacementGroups() {
		if string(listed.GetPlacementGroupId()) == string(x.id[:]) {
			info = listed
		}
	}
	h.event("%v finds %v in the state %v", reader, x, info.GetState())
	exists := info != nil && info.GetState() != mobulav1.PlacementGroupInfo_STATE_REMOVED
	mustExist := before != nil && h.reasonToStop(x) == "" && !x.job.hasEnded() && reader.job == x.job
	if exists && before.GetRemoved() || !exists && mustExist {
		h.report(wrongGroupState, x, "%v gets {%v} for %v, whose record was {%v}", reader, reply, x, before)
	}
}

// groupRecords checks that a group is recorded for exactly as long as it must exist, that its record has live nodes,
// and that these nodes have reserved what the records say and nothing else.
func (w *world) groupRecords(fail failure) {
	h, view := w.history, w.servers.Stale()
	var live []*node
	for _, m := range w.machines {
		if m.node.exited == 0 {
			live = append(live, m.node)
		}
	}
	find := func(ref *mobulav1.NodeRef) *node {
		return append(filter(live, func(n *node) bool { return proto.Equal(n.ref, ref) }), nil)[0]
	}
	reserved := make(map[*node]int64)
	for _, x := range filter(h.works, func(x *work) bool { return x.op.Kind == scenario.Group }) {
		record := groupRecord(view, x)
		if record == nil || record.GetRemoved() {
			if h.reasonToStop(x) == "" && x.created && (x.op.Detached || !isClosed(view, record.GetJobId())) {
				fail(groupIsRemoved, x, "%v must exist, and its record is {%v}", x, record)
			}
			continue
		}
		keeps := func(member *work) bool {
			return member.group == x && member.op.Kind == scenario.Actor && member.outlivesDriver
		}
		// A request does not say which work of a process has sent it.
		mayOutlive := slices.ContainsFunc(x.parent.process.runs, (*run).outlivesDriver)
		if x.job.exited != 0 && !x.outlivesDriver && !slices.ContainsFunc(h.works, keeps) && !mayOutlive {
			fail(survivesDriver, x, "%v is not recorded as removed", x)
		}
		bundles := 0
		for _, host := range record.GetHosts() {
			n := find(host.GetNode())
			if n == nil || !host.GetReady() {
				fail(wrongGroupRecord, x, "%v has the host {%v}", x, host)
			}
			bundles, reserved[n] = bundles+len(host.GetBundles()),
				reserved[n]+int64(len(host.GetBundles()))*slotsPerBundle*resource.Unit
		}
		if find(record.GetManager()) == nil || bundles != x.op.Bundles {
			fail(wrongGroupRecord, x, "%v has the record {%v}", x, record)
		}
	}
	for _, n := range live {
		free, _ := n.manager.Membership().Load()
		i := slices.IndexFunc(free, func(q *mobulav1.Quantity) bool { return q.GetName() == slots })
		if used := slotsPerNode*resource.Unit - free[i].GetUnits(); used != reserved[n] {
			fail(wrongGroupRecord, nil, "%v has reserved %d slots, and the records say %d", n, used/resource.Unit,
				reserved[n]/resource.Unit)
		}
	}
}

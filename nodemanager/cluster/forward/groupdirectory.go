package forward

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/bundleplan"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

// unrecordedWait is how long a node waits for the record of a group that it does not know. The creator records a group
// in the background, so the group's id may travel faster. A creator that cannot reach the control plane for a lease is
// declared dead. A query waits for unrecordedQueryWait, which is within its time limit.
const (
	unrecordedWait      = 15 * time.Second // limits.md: unrecordedGroup
	unrecordedQueryWait = 5 * time.Second  // limits.md: unrecordedGroupQuery
)

// GroupDirectory keeps a copy of the control plane's records of placement groups, and makes this node do what they say
// (ADR 55). The node manages the groups that name it as their manager, reserves the bundles for which they list it as a
// host, and stops the groups that are removed. A persistent node without peers records only its detached groups.
//
// Invariants:
//   - A copy is never replaced by an earlier one. Once it says that the group is removed, it keeps saying so.
//   - A group that this node removes is removed here at once, and then in its record.
//
// Run and the methods that take a context run without the lock.
type GroupDirectory struct {
	*kernel.Shared
	recorder  *recorder.Recorder
	jobs      *kernel.JobTable
	queries   *kernel.QueryServer
	spillback *Spillback
	groups    *execution.GroupTable
	planner   *GroupPlanner
	yielder   *groupYielder
	orphans   *execution.OrphanedGroups

	records    map[[16]byte]*mobulav1.GroupRecord
	nodeLabels map[id.Node]map[string]string // of the live nodes, for the selectors of work in groups
	searches   int                           // how many templates wait for the record of their group
	missed     bool                          // a search has found no record, which may still arrive
	used       bool                          // this node has recorded or removed a group
}

// WasUsed reports whether this node has recorded or removed a group.
func (gd *GroupDirectory) WasUsed() bool { return gd.used }

// Run follows the records until the node closes.
func (gd *GroupDirectory) Run() {
	for retry := backoff.New(kernel.RecordRetry, kernel.RecordRetryMax); ; {
		gd.watch(retry.Reset)
		if !retry.Wait(gd.Ctx) {
			return
		}
	}
}

// watch handles the events of one watch until it fails. It calls progress for each message.
func (gd *GroupDirectory) watch(progress func()) {
	var unconfirmed map[[16]byte]*mobulav1.GroupRecord // These records may have been deleted while no watch was open.
	gd.Loop.Locked(func() { unconfirmed = maps.Clone(gd.records) })
	ctx, cancel := context.WithCancel(gd.Ctx)
	defer cancel()
	stream, err := gd.Config.ControlPlane.WatchRecords(ctx, &mobulav1.WatchRecordsRequest{
		Prefix: &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_GROUPS}, IncludeExisting: true,
	})
	for err == nil {
		var m *mobulav1.WatchRecordsResponse
		if m, err = stream.Recv(); err != nil || m.GetCut() {
			return
		}
		progress()
		// Each one is an event of its own, so that the scheduler's effects for a reservation come before its release.
		for _, e := range m.GetEvents() {
			group := [16]byte(e.GetKey().GetId())
			if delete(unconfirmed, group); e.GetType() == mobulav1.EventType_EVENT_TYPE_DELETE {
				gd.Loop.Locked(func() { gd.forget(group) })
			} else {
				gd.Loop.Locked(func() { gd.learn(e.GetRecord().GetGroup()) })
			}
		}
		if m.GetSynced() {
			for _, group := range kernel.SortedIDs(unconfirmed) {
				gd.Loop.Locked(func() { gd.forget(group) })
			}
			unconfirmed = nil
		}
	}
}

// forget handles the deletion of a record. Only the records of removed groups are deleted.
func (gd *GroupDirectory) forget(group [16]byte) {
	delete(gd.records, group)
	if p := gd.groups.Get(group); p != nil {
		gd.groups.Stop(p)
	}
}

// learn acts on a version of a record, which may be nil or out of date.
func (gd *GroupDirectory) learn(record *mobulav1.GroupRecord) {
	if record == nil || gd.Loop.Closing() {
		return
	}
	group := [16]byte(record.GetGroupId())
	old := gd.records[group]
	// One command may change a record twice.
	if record.GetRevision() < old.GetRevision() || old.GetRemoved() && !record.GetRemoved() {
		return
	}
	gd.records[group] = record
	if p := gd.groups.Get(group); p != nil {
		gd.follow(p, record)
	} else if gd.isSelf(record.GetManager()) || slices.ContainsFunc(record.GetHosts(), gd.isHere) {
		gd.open(group)
	}
	if old == nil && (gd.searches > 0 || gd.missed) {
		gd.endSearches(group)
	}
}

// open returns this node's state of a group, and creates it from the record if there is none. It returns nil if neither
// exists.
func (gd *GroupDirectory) open(group [16]byte) *kernel.Group {
	p, record := gd.groups.Get(group), gd.records[group]
	if p != nil || record == nil {
		return p
	}
	p = groupOfRecord(record)
	if !p.Removed {
		gd.groups.AddRecorded(p)
		gd.follow(p, record)
	}
	return p
}

// groupOfRecord returns a group that another node has created. Its job only stands for the job that has created it.
func groupOfRecord(record *mobulav1.GroupRecord) *kernel.Group {
	jid, _ := id.FromBytes[id.Job](record.GetJobId()) // It is zero for a group of version 0.2.0.
	creator := &kernel.Job{
		ID:        jid,
		Namespace: record.GetNamespace(),
		Budget:    kernel.JobBudget{Priority: record.GetPriority()},
	}
	return &kernel.Group{
		ID:               [16]byte(record.GetGroupId()),
		Job:              creator,
		Info:             infoOfRecord(record),
		Removed:          record.GetRemoved(),
		Detached:         record.GetDetached(),
		ManagedElsewhere: true,
	}
}

// infoOfRecord describes a group as its record says.
func infoOfRecord(record *mobulav1.GroupRecord) *mobulav1.PlacementGroupInfo {
	q := new(mobulav1.CreatePlacementGroup)
	_ = q.UnmarshalVT(record.GetRequest()) // A node has encoded it.
	info := &mobulav1.PlacementGroupInfo{
		PlacementGroupId: record.GetGroupId(),
		Name:             record.GetName(),
		Strategy:         q.GetStrategy(),
		Bundles:          q.GetBundles(),
		State:            mobulav1.PlacementGroupInfo_STATE_REMOVED,
	}
	if !record.GetRemoved() {
		info.Reason = record.GetReason()
		execution.DescribeNodes(info, readyNodes(record.GetHosts(), len(q.GetBundles())))
	}
	return info
}

// readyNodes returns the node of each bundle in which work may run, and zero for the other bundles.
func readyNodes(hosts []*mobulav1.GroupHost, bundles int) []id.Node {
	nodes := make([]id.Node, bundles)
	for _, h := range hosts {
		for _, i := range h.GetBundles() {
			if h.GetReady() && int(i) < bundles {
				nodes[i] = NodeOfHost(h)
			}
		}
	}
	return nodes
}

func (gd *GroupDirectory) isSelf(node *mobulav1.NodeRef) bool {
	return node.GetEpoch() == gd.Config.Epoch && string(node.GetNodeId()) == string(gd.ID[:])
}

func (gd *GroupDirectory) isHere(h *mobulav1.GroupHost) bool { return gd.isSelf(h.GetNode()) }

// follow brings this node's state of a group in line with the group's record.
func (gd *GroupDirectory) follow(p *kernel.Group, record *mobulav1.GroupRecord) {
	switch p.NoteRecord(record); {
	case p.Removed:
	case record.GetRemoved():
		gd.groups.Stop(p)
	case p.Plan != nil:
		gd.planner.onRecord(p, record)
	case p.ManagedElsewhere:
		gd.host(p, record)
		gd.yielder.follow(p, record, func() { gd.learn(gd.records[p.ID]) })
		gd.planner.setNodes(p, readyNodes(gd.yielder.remainingHosts(p, record), len(p.Info.GetBundles())))
		if gd.isSelf(record.GetManager()) {
			gd.adopt(p, record)
		}
	}
}

// host reserves the bundles for which another node has listed this one, and frees those for which it no longer does.
func (gd *GroupDirectory) host(p *kernel.Group, record *mobulav1.GroupRecord) {
	var h *mobulav1.GroupHost // The request to this node.
	for _, listed := range record.GetHosts() {
		switch {
		case !gd.isHere(listed):
		case !listed.GetReady():
			h = listed
		case listed.GetSince() == p.Since:
			gd.groups.KeepReservation(p)
		}
	}
	if !p.ChangeReservation(h.GetSince()) {
		return
	}
	if gd.groups.Unreserve(p); h == nil {
		return
	}
	reply := func(refusal string) {
		answer := &mobulav1.GroupAnswer{GroupId: p.ID[:], Node: gd.NodeRef(), Since: h.GetSince(), Refusal: refusal}
		gd.recorder.Record(&mobulav1.Command{Kind: &mobulav1.Command_AnswerGroup{AnswerGroup: answer}}, nil)
	}
	// The control plane may still choose this node until its next heartbeat.
	if !gd.jobs.AcceptsJobs() {
		reply("it is being drained")
		return
	}
	gd.groups.ReserveFor(p, h.GetBundles(), min(h.GetWaitNs(), bundleplan.WaitMaxNs), reply)
}

// adopt makes this node the manager of a group.
func (gd *GroupDirectory) adopt(p *kernel.Group, record *mobulav1.GroupRecord) {
	gd.Log.Info("taking over a placement group because the node that managed it was lost", "group",
		fmt.Sprintf("%x", p.ID))
	if gd.Config.Network == nil {
		p.Manage(nil)
		gd.groups.ReserveAll(p)
		gd.planner.reroute(p)
		return
	}
	if gd.planner.adopt(p, record); record.GetOrphaned() {
		gd.orphans.Watch(p)
	}
}

// record records a group that this node has created. If the control plane refuses it, the group is removed. done then
// gets the reason, and otherwise nil.
func (gd *GroupDirectory) record(
	p *kernel.Group, q *mobulav1.CreatePlacementGroup, done func(refused *mobulav1.ErrorValue),
) {
	gd.used = true
	gd.jobs.RecordRemoteStart(p.Job)
	m := &mobulav1.GroupRecord{
		GroupId:        p.ID[:],
		JobId:          p.Job.ID[:],
		Namespace:      p.Job.Namespace,
		Name:           q.GetName(),
		Detached:       p.Detached,
		OutlivesDriver: p.OutlivesDriver,
		Request:        kernel.MustEncode(q),
		Priority:       p.Job.Budget.Priority,
		Creator:        gd.NodeRef(),
		CreatedByActor: p.CreatedByActor,
	}
	gd.recorder.Record(&mobulav1.Command{
		Kind: &mobulav1.Command_CreateGroup{CreateGroup: m},
	}, func(r *mobulav1.CommandResult, refused *mobulav1.ErrorValue) {
		switch code := r.GetCode(); {
		case refused != nil:
			gd.groups.Discard(p)
		case code == mobulav1.ResultCode_RESULT_CODE_ENDED: // The group or its job has ended in the meantime.
			gd.groups.Remove(p)
		case code != mobulav1.ResultCode_RESULT_CODE_OK:
			refused = kernel.BadRequest(r.GetMessage())
			gd.groups.Discard(p)
		}
		done(refused)
	})
}

// RecordRemoval records the removal of a group, which this node may not know.
func (gd *GroupDirectory) RecordRemoval(group [16]byte) {
	if gd.Loop.Closing() {
		return
	}
	old := gd.records[group]
	gd.records[group] = &mobulav1.GroupRecord{
		GroupId:   group[:],
		JobId:     old.GetJobId(),
		Namespace: old.GetNamespace(),
		Name:      old.GetName(),
		Detached:  old.GetDetached(),
		Request:   old.GetRequest(),
		Removed:   true,
		Revision:  old.GetRevision(),
	}
	gd.used = true
	gd.recorder.Record(&mobulav1.Command{Kind: &mobulav1.Command_RemoveGroup{RemoveGroup: group[:]}}, nil)
}

// read returns the current record with a key, or nil. It also updates the copy.
func (gd *GroupDirectory) read(ctx context.Context, key *mobulav1.RecordKey) (*mobulav1.GroupRecord, error) {
	found, err := kernel.ReadRecord(ctx, gd.Shared, key)
	gd.Loop.Locked(func() { gd.learn(found.GetGroup()) })
	return found.GetGroup(), err
}

func groupKey(group []byte) *mobulav1.RecordKey {
	return &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_GROUPS, Id: group}
}

// await reads the record of a group until it exists, or until the control plane has answered for the time limit that it
// does not. One answer is enough for a job without links, because no other node can have given it the id.
func (gd *GroupDirectory) await(ctx context.Context, j *kernel.Job, group [16]byte, limit time.Duration) error {
	pause := 5 * time.Millisecond
	for waited := time.Duration(0); ; waited, pause = waited+pause, min(2*pause, time.Second) {
		record, err := gd.read(ctx, groupKey(group[:]))
		over := false
		gd.Loop.Locked(func() { over = j.Ended() || isAlone(j) })
		if err != nil || record != nil || over || waited >= limit+gd.Config.ExtraLease {
			return err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// isAlone reports whether a job has its driver on this node, and no link to another.
func isAlone(j *kernel.Job) bool { return j.DriverLink == nil && len(j.Links) == 0 }

// IsGone reports whether a restorable actor's placement group has been removed, or has no record. group is nil if the
// actor has none.
func (gd *GroupDirectory) IsGone(ctx context.Context, group []byte) (bool, error) {
	if len(group) == 0 {
		return false, nil
	}
	// The watch may be behind, and the actor's restart must find the group.
	record, err := gd.read(ctx, groupKey(group))
	return err == nil && (record == nil || record.GetRemoved()), err
}

// knowsDamagedGroup reports whether some group has been complete, and is pending again.
func (gd *GroupDirectory) knowsDamagedGroup() bool {
	for _, g := range gd.records {
		if g.GetReason() != "" && g.GetWasComplete() {
			return true
		}
	}
	return false
}

// NeedDriver reports whether a job has groups that are removed when its driver exits.
func (gd *GroupDirectory) NeedDriver(j *kernel.Job) bool {
	for _, g := range gd.records {
		if string(g.GetJobId()) == string(j.ID[:]) && !g.GetRemoved() && !g.GetDetached() && !g.GetOutlivesDriver() {
			return true
		}
	}
	return false
}

// OnNodeRecord keeps the labels of a node while it is alive. r is nil if the record was deleted.
func (gd *GroupDirectory) OnNodeRecord(node id.Node, r *mobulav1.NodeRecord) {
	if r == nil || r.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DEAD {
		delete(gd.nodeLabels, node)
		return
	}
	gd.nodeLabels[node] = labelsOf(r)
}

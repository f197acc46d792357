package forward

import (
	"context"
	"fmt"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/topic"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/bundleplan"
	"github.com/mobula-dev/mobula/nodemanager/pure/grouprecords"
	"github.com/mobula-dev/mobula/nodemanager/pure/watch"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

// unrecordedWait is how long a node waits for the record of a group that it does not know. The creator records a group
// in the background, so the group's id may travel faster. A creator that cannot reach the control plane for a lease is
// declared dead. A query waits for unrecordedQueryWait, which is within its time limit.
const (
	unrecordedWait      = 15 * time.Second // limits.md: unrecordedGroup
	unrecordedQueryWait = 5 * time.Second  // limits.md: unrecordedGroupQuery
)

// GroupDirectory follows the records of the placement groups that concern this node, and makes the node do what they
// say (ADR 55). The node manages the groups that name it as their manager, reserves the bundles for which they list it
// as a host, and stops the groups that are removed. Package grouprecords decides which copies it keeps. A persistent
// node without peers records only its detached groups.
//
// Invariant: a group that this node removes is removed here at once, and then in its record.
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

	nodes *NodeDirectory
	watch *kernel.Watch

	records      *grouprecords.Table
	awaitsLabels bool // a template waits for the labels of a host
	searches     int  // how many templates wait for the record of their group
	missed       bool // a search has found no record, which may still arrive
	used         bool // this node has recorded or removed a group
}

// WasUsed reports whether this node has recorded or removed a group.
func (gd *GroupDirectory) WasUsed() bool { return gd.used }

// Run follows the records until the node closes.
func (gd *GroupDirectory) Run() { gd.watch.Run(gd.Ctx, gd.onUpdate) }

// followByID adds or drops the topic of one group.
func (gd *GroupDirectory) followByID(group [16]byte, follow bool) {
	if t := topic.Record(topic.Groups, group); follow {
		gd.watch.Need(t)
	} else {
		gd.watch.Drop(t)
	}
}

func (gd *GroupDirectory) onUpdate(u watch.Update) {
	for _, e := range u.Events {
		group, record := [16]byte(e.GetKey().GetId()), e.GetRecord().GetGroup()
		if first := gd.records.Get(group) == nil; e.GetType() == mobulav1.EventType_EVENT_TYPE_DELETE {
			gd.forget(group)
		} else if gd.records.OnWatched(record, gd.hasDriver(record)) {
			gd.act(record, first)
		}
		gd.Loop.ApplyEffects() // The scheduler's effects for a reservation must come before its release.
	}
	for _, group := range gd.records.AfterUpdate(u) {
		gd.forget(group)
	}
}

// hasDriver reports whether the job of a group has its driver on this node.
func (gd *GroupDirectory) hasDriver(record *mobulav1.GroupRecord) bool {
	jid, _ := id.FromBytes[id.Job](record.GetJobId()) // It is zero for a group of version 0.2.0.
	j := gd.jobs.Get(jid)
	return j != nil && j.Driver != nil && j.DriverLink == nil
}

// forget handles the deletion of a record. Only the records of removed groups are deleted.
func (gd *GroupDirectory) forget(group [16]byte) {
	gd.records.Forget(group)
	if p := gd.groups.Get(group); p != nil {
		gd.groups.Stop(p)
	}
}

// learn acts on a record that this node has read, which may be nil or out of date.
func (gd *GroupDirectory) learn(record *mobulav1.GroupRecord) {
	if record == nil {
		return
	}
	if first := gd.records.Get([16]byte(record.GetGroupId())) == nil; gd.records.OnRead(record) {
		gd.act(record, first)
	}
}

// act does what the latest copy of a record says. first says that there was no earlier copy.
func (gd *GroupDirectory) act(record *mobulav1.GroupRecord, first bool) {
	if gd.Loop.Closing() {
		return
	}
	group := [16]byte(record.GetGroupId())
	if p := gd.groups.Get(group); p != nil {
		gd.records.Use(group)
		gd.follow(p, record)
	} else if gd.isSelf(record.GetManager()) || slices.ContainsFunc(record.GetHosts(), gd.isHere) {
		gd.open(group)
	}
	if first && (gd.searches > 0 || gd.missed) {
		gd.endSearches(group)
	}
}

// open returns this node's state of a group, and creates it from the record if there is none. It returns nil if neither
// exists.
func (gd *GroupDirectory) open(group [16]byte) *kernel.Group {
	p, record := gd.groups.Get(group), gd.records.Get(group)
	if p != nil || record == nil {
		return p
	}
	p = groupOfRecord(record)
	if !p.Removed {
		gd.records.Use(group)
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
		gd.yielder.follow(p, record, func() { gd.learn(gd.records.Get(p.ID)) })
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
	gd.records.Creating(p.ID)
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
		case code == mobulav1.ResultCode_RESULT_CODE_ENDED: // The group or its job has ended in the meantime.
			gd.records.NotCreated(p.ID)
			gd.groups.Remove(p)
		case code != mobulav1.ResultCode_RESULT_CODE_OK:
			refused = kernel.BadRequest(r.GetMessage())
		}
		if refused != nil {
			gd.groups.Discard(p)
			gd.records.Forget(p.ID)
		}
		done(refused)
	})
}

// RecordRemoval records the removal of a group, which this node may not know.
func (gd *GroupDirectory) RecordRemoval(group [16]byte) {
	if gd.Loop.Closing() {
		return
	}
	gd.records.Removing(group)
	gd.used = true
	gd.recorder.Record(&mobulav1.Command{Kind: &mobulav1.Command_RemoveGroup{RemoveGroup: group[:]}}, nil)
}

// read returns the current record with a key, or nil. It also updates the copy. A group that is read counts as used,
// so it is followed from then on.
func (gd *GroupDirectory) read(ctx context.Context, key *mobulav1.RecordKey) (*mobulav1.GroupRecord, error) {
	found, err := kernel.ReadRecord(ctx, gd.Shared, key)
	gd.Loop.Locked(func() {
		group := key.GetId()
		if record := found.GetGroup(); record != nil { // The key may be a name.
			group = record.GetGroupId()
		}
		if len(group) == 16 {
			gd.records.Use([16]byte(group))
		}
		gd.learn(found.GetGroup())
	})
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

// mayHaveDamagedGroup reports whether some group may have been complete, and be pending again. A node follows such
// groups once it creates groups itself. Until it has them, it knows only that there are none if no node has died.
func (gd *GroupDirectory) mayHaveDamagedGroup() bool {
	gd.records.KeepDamaged()
	if known := gd.watch.Need(topic.DamagedGroups); !known || !gd.nodes.hasDied() {
		return gd.nodes.hasDied()
	}
	for g := range gd.records.All() {
		if topic.IsDamaged(g) {
			return true
		}
	}
	return false
}

// NeedDriver reports whether a job has groups that are removed when its driver exits.
func (gd *GroupDirectory) NeedDriver(j *kernel.Job) bool {
	for g := range gd.records.All() {
		if string(g.GetJobId()) == string(j.ID[:]) && !g.GetRemoved() && !g.GetDetached() && !g.GetOutlivesDriver() {
			return true
		}
	}
	return false
}

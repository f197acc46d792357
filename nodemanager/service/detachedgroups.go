package service

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/nodemanager/recorder"
)

// detachedGroups lets a detached placement group survive its owner node. The owner keeps a record of the group in the control plane, and
// every node watches those records. When the owner is dead, every node tries to write itself into the record. The winner adopts the group:
// it takes over the bundles that other nodes still hold, and places the others again.
//
// Invariants:
//   - A record exists from the creation of a detached group until its removal.
//   - After the link to the owner has closed, this node keeps its bundles of a group for as long as the record lists this node.
//
// run and the methods that take a context run without the lock.
type detachedGroups struct {
	*shared
	loop      *eventLoop
	recorder  *recorder.Recorder
	jobs      *jobTable
	spillback *spillback
	groups    *placementGroups

	records map[[16]byte]*mobulav1.DetachedGroup // the latest records that this node has seen, by group id
	used    bool                                 // this node has owned a detached group
}

// decodeDetachedGroup returns the record in a key, or nil if the key is nil or malformed.
func decodeDetachedGroup(key *mobulav1.KeyRecord) *mobulav1.DetachedGroup {
	m := new(mobulav1.DetachedGroup)
	if m.UnmarshalVT(key.GetValue()) != nil {
		return nil
	}
	if m.GetRequestWithSelectors() != nil { // Version 0.2.0 has stored such records.
		m.Request, m.RequestWithSelectors = m.GetRequestWithSelectors(), nil
	}
	if len(m.GetRequest().GetPlacementGroupId()) != 16 || len(m.GetOwner().GetNodeId()) != len(id.Node{}) {
		return nil
	}
	return m
}

// wasUsed reports whether this node has owned a detached group.
func (dg *detachedGroups) wasUsed() bool { return dg.used }

// save writes or deletes the record of a group that has changed. It ignores all groups but the detached ones that this node owns.
func (dg *detachedGroups) save(p *placementGroup) {
	if !p.detached || p.partial || !keepsDetached(dg.shared) || dg.loop.closing() {
		return
	}
	dg.used = true
	if p.removed {
		delete(dg.records, p.id)
		dg.recorder.Record(deleteKeyCommand(keyspace.DetachedGroups, hex.EncodeToString(p.id[:]), 0), nil)
		return
	}
	m := &mobulav1.DetachedGroup{
		Request: &mobulav1.CreatePlacementGroup{
			PlacementGroupId: p.id[:], Name: p.info.GetName(), Strategy: p.info.GetStrategy(), Bundles: p.info.GetBundles(), Detached: true,
		},
		Namespace: p.job.namespace, Owner: dg.nodeRef(),
	}
	if p.multiNode != nil && p.multiNode.Usable() {
		m.BundleNodes = nodeBytes(p.multiNode.Nodes())
	}
	dg.recorder.Record(putKeyCommand(keyspace.DetachedGroups, hex.EncodeToString(p.id[:]), mustEncode(m), 0), func(r *mobulav1.CommandResult, _ *mobulav1.ErrorValue) {
		if r.GetCode() == mobulav1.ResultCode_RESULT_CODE_LIMIT_EXCEEDED {
			dg.jobs.warnOnce(p.job, fmt.Sprintf("The detached placement group %x will be lost with this node, because the cluster's key-value table is full.", p.id),
				"Delete some keys, and create the group again.")
		}
	})
}

// ownerOf returns the owner of a detached group as far as this node knows. That node may be dead.
func (dg *detachedGroups) ownerOf(group [16]byte) (owner id.Node, known bool) {
	m := dg.records[group]
	copy(owner[:], m.GetOwner().GetNodeId())
	return owner, m != nil
}

// run follows the records until the node closes.
func (dg *detachedGroups) run() {
	watchKeys(dg.shared, keyspace.DetachedGroups, "", func(name string, key *mobulav1.KeyRecord) {
		if group, err := hex.DecodeString(name); err == nil && len(group) == 16 {
			dg.loop.locked(func() { dg.learn([16]byte(group), decodeDetachedGroup(key)) })
		}
	})
}

// learn handles a new version of a record, or the deletion of the record if m is nil.
func (dg *detachedGroups) learn(group [16]byte, m *mobulav1.DetachedGroup) {
	was, known := dg.ownerOf(group)
	if dg.records[group] = m; m == nil {
		delete(dg.records, group)
	}
	dg.releaseUnlisted(group)
	if owner, _ := dg.ownerOf(group); !known || owner != was {
		dg.reroute(group)
	}
}

// reroute sends the work for a group to the group's current owner.
func (dg *detachedGroups) reroute(group [16]byte) {
	owner, known := dg.ownerOf(group)
	for _, j := range dg.jobs.all() {
		if known {
			j.groupMoved(group[:], owner, dg.id)
		}
		for _, t := range j.sortedTemplates() {
			if (t.group == nil || t.group.partial && len(t.routing.targets) > 0) && string(t.options.GetSchedulingStrategy().GetPlacementGroup().GetPlacementGroupId()) == string(group[:]) {
				dg.spillback.reclassify(t)
			}
		}
	}
}

// linkEnded frees the bundles that the peer of a closed link has reserved here for detached groups and no longer counts on.
func (dg *detachedGroups) linkEnded(l *link) {
	for _, p := range slices.Collect(dg.groups.values()) {
		if p.from == l && p.detached {
			dg.releaseUnlisted(p.id)
		}
	}
}

// releaseUnlisted frees this node's bundles of a group if the link to the owner is closed and the record does not list this node.
func (dg *detachedGroups) releaseUnlisted(group [16]byte) {
	p := dg.groups.get(group)
	listed := slices.ContainsFunc(dg.records[group].GetBundleNodes(), func(node []byte) bool { return string(node) == string(dg.id[:]) })
	if p != nil && p.partial && p.detached && p.from.session == nil && !listed && !dg.loop.closing() {
		dg.groups.discard(p)
	}
}

// read returns the current record of a group, or nil if the group is not detached or has been removed.
func (dg *detachedGroups) read(ctx context.Context, group []byte) (*mobulav1.DetachedGroup, error) {
	key, err := readKey(ctx, dg.shared, keyspace.DetachedGroups, hex.EncodeToString(group))
	return decodeDetachedGroup(key), err
}

// isGone reports whether a durable actor's placement group was not detached or has been removed. group is nil if the actor has none.
func (dg *detachedGroups) isGone(ctx context.Context, group []byte) (bool, error) {
	if len(group) == 0 {
		return false, nil
	}
	m, err := dg.read(ctx, group)
	if m != nil { // The watch may be behind, and the actor's restart must find the group.
		dg.loop.locked(func() {
			if group := [16]byte(m.GetRequest().GetPlacementGroupId()); dg.records[group] == nil {
				dg.learn(group, m)
			}
		})
	}
	return m == nil && err == nil, err
}

// claimOwnerless adopts the groups whose owner is dead, unless another node is faster.
func (dg *detachedGroups) claimOwnerless(ctx context.Context) error {
	keys, failed := keysOf(ctx, dg.shared, keyspace.DetachedGroups, true)
	for _, key := range keys {
		if m := decodeDetachedGroup(key); m != nil {
			failed = errors.Join(failed, dg.claimIfOwnerless(ctx, key, m))
		}
	}
	return failed
}

func (dg *detachedGroups) claimIfOwnerless(ctx context.Context, key *mobulav1.KeyRecord, m *mobulav1.DetachedGroup) error {
	found, err := readRecord(ctx, dg.shared, &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NODES, Id: m.GetOwner().GetNodeId()})
	owner := found.GetNode()
	if err != nil || owner.GetRef().GetEpoch() == m.GetOwner().GetEpoch() && owner.GetStatus() != mobulav1.NodeStatus_NODE_STATUS_DEAD {
		return err
	}
	group := [16]byte(m.GetRequest().GetPlacementGroupId())
	name, err := readKey(ctx, dg.shared, keyspace.GroupNames, groupKey(m.GetNamespace(), m.GetRequest().GetName()))
	if err != nil {
		return err
	}
	if !bytes.HasSuffix(name.GetValue(), group[:]) {
		name = nil
	}
	m.Owner = dg.nodeRef()
	dg.loop.locked(func() {
		if dg.loop.closing() || !dg.jobs.acceptsJobs() {
			return
		}
		dg.recorder.Record(putKeyCommand(keyspace.DetachedGroups, key.GetKey(), mustEncode(m), key.GetVersion()), func(r *mobulav1.CommandResult, _ *mobulav1.ErrorValue) {
			if r.GetCode() == mobulav1.ResultCode_RESULT_CODE_OK && !dg.loop.closing() {
				dg.log.Info("taking over a detached placement group because its owner was lost", "group", key.GetKey())
				dg.used, dg.records[group] = true, m
				dg.groups.adopt(m, name.GetVersion())
				dg.reroute(group)
			}
		})
	})
	return dg.recorder.Flush(ctx)
}

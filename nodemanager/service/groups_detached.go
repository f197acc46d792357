package service

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/bundleplan"
)

// groupRecords keeps the records through which detached groups change their owner. detachedGroups implements it.
type groupRecords interface {
	save(p *placementGroup)
	ownerOf(group [16]byte) (id.Node, bool)
	read(ctx context.Context, group []byte) (*mobulav1.DetachedGroup, error)
}

// get returns this node's record of a group, or nil.
func (pg *placementGroups) get(group [16]byte) *placementGroup { return pg.byID[group] }

// discard removes a group and forgets it.
func (pg *placementGroups) discard(p *placementGroup) {
	pg.remove(p)
	delete(pg.byID, p.id)
}

// adopt makes this node the owner of a detached group. The nodes that the record lists are asked to keep their bundles. The bundles of those
// that do not are placed again. nameVersion is the version of the key with the group's name, or 0.
func (pg *placementGroups) adopt(m *mobulav1.DetachedGroup, nameVersion uint64) {
	q := m.GetRequest()
	nodes := make([]id.Node, len(q.GetBundles()))
	for i, node := range m.GetBundleNodes()[:min(len(nodes), len(m.GetBundleNodes()))] {
		copy(nodes[i][:], node)
	}
	p := pg.byID[[16]byte(q.GetPlacementGroupId())]
	if p != nil && (p.removed || p.lane == nil || !p.detached || !slices.Contains(nodes, pg.id)) {
		pg.discard(p)
		p = nil
	}
	if p == nil {
		p = &placementGroup{id: [16]byte(q.GetPlacementGroupId()), detached: true}
		p.sched, pg.byID[p.id] = pg.sched.NewJob(p), p
	}
	p.job = &job{namespace: m.GetNamespace()} // It stands for the job that created the group.
	p.partial, p.from, p.nameVersion = false, nil, nameVersion
	p.info = &mobulav1.PlacementGroupInfo{
		PlacementGroupId: p.id[:], Name: q.GetName(), Strategy: q.GetStrategy(), Bundles: q.GetBundles(), State: mobulav1.PlacementGroupInfo_STATE_PENDING,
	}
	if pg.cfg.Network == nil {
		if err := pg.reserve(p, q.GetBundles()); err != nil {
			pg.log.Warn("cannot reserve a detached placement group again", "error", err)
			pg.discard(p)
		}
		return
	}
	var jid id.Job           // Peers may still have the previous owner's job, whose id is the group's.
	_, _ = rand.Read(jid[:]) // Read never returns an error.
	var confirmed id.Node
	if p.lane != nil {
		confirmed = pg.id
	}
	plan, effects := bundleplan.Adopt(nodes, confirmed)
	p.multiNode = &multiNodeGroup{Plan: plan, job: pg.addGroupJob(p, jid), links: make(map[id.Node]*link), reason: "its owner was lost"}
	pg.apply(p, effects)
}

// addGroupJob starts the job whose links hold the reservations of a detached group.
func (pg *placementGroups) addGroupJob(p *placementGroup, jid id.Job) *job {
	j := &job{id: jid, namespace: p.job.namespace, program: "a detached placement group", started: time.Now().UnixNano(), budget: jobBudget{maxTasks: pg.cfg.JobTasks}}
	j.budget.priority = p.job.budget.priority
	pg.jobs.add(j)
	return j
}

// keepsBundles handles a peer's request to reserve bundles of a detached group. It reports whether this node has exactly those bundles from
// an earlier owner or link. If it has others, it frees them.
func (pg *placementGroups) keepsBundles(s *session, q *mobulav1.CreatePlacementGroup) bool {
	if s.link == nil || len(q.GetPlacementGroupId()) != 16 {
		return false
	}
	p := pg.byID[[16]byte(q.GetPlacementGroupId())]
	if p == nil || !p.partial || !p.detached {
		return false
	}
	if p.removed || !slices.EqualFunc(p.info.GetBundles(), q.GetBundles(), func(a, b *mobulav1.Bundle) bool { return proto.Equal(a, b) }) {
		pg.discard(p)
		return false
	}
	p.from = s.link
	return true
}

// askDetached answers a query about one detached group through the group's current owner. It waits while the group changes its owner. It
// returns false if the group is not detached or has been removed.
func (pg *placementGroups) askDetached(ctx context.Context, s *session, group []byte, q *mobulav1.Query, r *mobulav1.Reply) (bool, error) {
	for retry := backoff.New(nameRetry, reresolvePause); ; {
		m, err := pg.detached.read(ctx, group)
		if m == nil {
			return false, err
		}
		owner, answered := id.Node(m.GetOwner().GetNodeId()), false
		if owner != pg.id {
			pg.loop.locked(func() { s.job.setGroupOwner(group, owner) })
			list := &mobulav1.Query{Kind: &mobulav1.Query_ListPlacementGroups{ListPlacementGroups: &mobulav1.ListPlacementGroups{PlacementGroupId: group}}}
			found := new(mobulav1.Reply)
			if err = pg.peers.askGroupOwner(ctx, s.job, owner, list, found); len(found.GetPlacementGroups()) > 0 { // A restarted owner may not have it yet.
				err = pg.peers.askGroupOwner(ctx, s.job, owner, proto.CloneOf(q), r)
				answered = err == nil
			}
		}
		pg.loop.locked(func() {
			p := pg.byID[[16]byte(group)]
			if owner != pg.id || p == nil || p.partial {
				return
			}
			if answered = true; q.GetRemovePlacementGroup() != nil {
				pg.remove(p)
			} else {
				pg.list(s, q.GetListPlacementGroups(), r)
			}
		})
		if answered {
			return true, nil
		}
		if !retry.Wait(ctx) {
			r.Error = &mobulav1.ErrorValue{
				Kind: mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, Message: fmt.Sprintf("node %v, which owns the placement group %x, does not answer", owner, group),
				Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
			}
			return true, err
		}
	}
}

// isDetachedElsewhere reports whether a group is known to be detached, and this node does not own it.
func (pg *placementGroups) isDetachedElsewhere(group []byte) bool {
	if len(group) != 16 {
		return false
	}
	_, detached := pg.detached.ownerOf([16]byte(group))
	p := pg.byID[[16]byte(group)]
	return detached && (p == nil || p.partial)
}

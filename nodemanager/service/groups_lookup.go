package service

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/keyspace"
)

// Only the owner of a placement group knows its state. Other nodes find the owner in one of three ways. The name of a group is a key in the
// control plane, whose value holds the ids of the owner and of the group. Also, the owner reports each new group over the job's driver
// link. If neither helps, groupSearch asks all nodes. A name is taken while its key leads to a group that has not been removed.

// groupKey returns the key for a group's name. It is a hash, because the namespace and the name may each be as long as a key.
func groupKey(namespace, name string) string {
	sum := sha256.Sum256([]byte(namespace + "\x00" + name))
	return hex.EncodeToString(sum[:])
}

// groupMoved records the new owner of a group, if the job knows the previous owner. self is this node.
func (j *job) groupMoved(group []byte, owner, self id.Node) {
	if owner == self {
		delete(j.groups, string(group))
	} else if _, uses := j.groups[string(group)]; uses {
		j.groups[string(group)] = owner
	}
}

// setGroupOwner records which node owns a group. If the job already knows placementsMax owners, it forgets an arbitrary one.
func (j *job) setGroupOwner(group []byte, node id.Node) {
	if j.groups == nil {
		j.groups = make(map[string]id.Node)
	}
	for other := range j.groups {
		if len(j.groups) < placementsMax {
			break
		}
		delete(j.groups, other)
	}
	j.groups[string(group)] = node
}

// queryOtherNodes handles a query about groups that involves other nodes or the control plane. It returns false for any other query.
func (pg *placementGroups) queryOtherNodes(s *session, q *mobulav1.Query, r *mobulav1.Reply) bool {
	create, list := q.GetCreatePlacementGroup(), q.GetListPlacementGroups()
	group := slices.Concat(list.GetPlacementGroupId(), q.GetRemovePlacementGroup().GetPlacementGroupId())
	owner, known := s.job.groups[string(group)]
	switch {
	case s.link != nil && len(create.GetPlacementGroupId()) == 16 && len(create.GetBundles()) == 0:
		s.job.setGroupOwner(create.GetPlacementGroupId(), s.link.node)
	case s.link == nil && pg.isDetachedElsewhere(group):
		pg.queries.answerLater(s, q, r, func(ctx context.Context) error {
			if answered, err := pg.askDetached(ctx, s, group, q, r); answered || err != nil || !known {
				return err
			}
			return pg.peers.askGroupOwner(ctx, s.job, owner, proto.CloneOf(q), r)
		})
	case known && (s.link == nil || s.link.node != owner):
		pg.queries.answerLater(s, q, r, func(ctx context.Context) error { return pg.peers.askGroupOwner(ctx, s.job, owner, proto.CloneOf(q), r) })
	case s.link != nil:
		return false
	case create.GetName() != "":
		pg.queries.answerLater(s, q, r, func(ctx context.Context) error { return pg.createNamed(ctx, s, create, r) })
	case list.GetName() != "":
		pg.queries.answerLater(s, q, r, func(ctx context.Context) (err error) {
			r.PlacementGroups, _, err = pg.namedGroup(ctx, s, list.GetName())
			return err
		})
	case list != nil && len(group) == 0:
		pg.queries.answerLater(s, q, r, func(ctx context.Context) error { return pg.listCluster(ctx, s, r) })
	case len(group) == 16 && !pg.ownedHere(group):
		l := s.job.linkToDriver() // driverRoutes may replace it while the query runs without the lock.
		pg.queries.answerLater(s, q, r, func(ctx context.Context) error { return pg.search.askUnknownOwner(ctx, s.job, l, group, q, r) })
	default:
		return false
	}
	return true
}

// reportToDriverNode reports a group that this node owns over the driver link, if the job is remote. The report is a request to create
// a group without bundles.
func (pg *placementGroups) reportToDriverNode(p *placementGroup) {
	if l := p.job.driverLink; l != nil && !p.partial {
		created := &mobulav1.Query_CreatePlacementGroup{CreatePlacementGroup: &mobulav1.CreatePlacementGroup{PlacementGroupId: p.id[:]}}
		pg.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_QUERY, &mobulav1.Query{Kind: created})
	}
}

// reportAllToDriverNode reports the groups of a job again, after the job has got a new driver link.
func (pg *placementGroups) reportAllToDriverNode(j *job) {
	for _, p := range pg.byID {
		if p.job == j && !p.removed {
			pg.reportToDriverNode(p)
		}
	}
}

// namedGroup returns the group with a name, if there is one, and the version of the name's key. The version is 0 if there is no key.
func (pg *placementGroups) namedGroup(ctx context.Context, s *session, name string) ([]*mobulav1.PlacementGroupInfo, uint64, error) {
	resp, err := pg.cfg.ControlPlane.GetRecords(ctx, &mobulav1.GetRecordsRequest{Keys: []*mobulav1.RecordKey{
		{Table: mobulav1.Table_TABLE_KEYS, Namespace: keyspace.GroupNames, Name: groupKey(s.job.namespace, name)},
	}})
	if err != nil {
		return nil, 0, err
	}
	key := resp.GetRecords()[0].GetKey()
	if len(key.GetValue()) != 2*len(pg.id) {
		return nil, key.GetVersion(), nil
	}
	owner, q, r := id.Node(key.GetValue()), &mobulav1.ListPlacementGroups{PlacementGroupId: key.GetValue()[len(pg.id):]}, new(mobulav1.Reply)
	query := &mobulav1.Query{Kind: &mobulav1.Query_ListPlacementGroups{ListPlacementGroups: q}}
	detached, err := pg.askDetached(ctx, s, q.GetPlacementGroupId(), query, r) // The key names only the first owner of a detached group.
	switch {
	case r.GetError() != nil:
		err = errors.New(r.GetError().GetMessage())
	case detached || err != nil:
	case owner == pg.id:
		pg.loop.locked(func() { pg.list(s, q, r) })
	default:
		pg.loop.locked(func() { s.job.setGroupOwner(q.GetPlacementGroupId(), owner) })
		err = pg.peers.askGroupOwner(ctx, s.job, owner, query, r)
	}
	return slices.DeleteFunc(r.GetPlacementGroups(), func(g *mobulav1.PlacementGroupInfo) bool {
		return g.GetState() == mobulav1.PlacementGroupInfo_STATE_REMOVED
	}), key.GetVersion(), err
}

// createNamed creates a group and then claims its name. In that order, a key never leads to a group that does not exist yet.
func (pg *placementGroups) createNamed(ctx context.Context, s *session, q *mobulav1.CreatePlacementGroup, r *mobulav1.Reply) error {
	var p *placementGroup
	pg.loop.locked(func() {
		if r.Error = pg.create(s, q); r.Error == nil {
			p = pg.byID[[16]byte(q.GetPlacementGroupId())]
		}
	})
	if p == nil {
		return nil
	}
	version, err := pg.claimGroupName(ctx, s, q, r)
	pg.loop.locked(func() {
		if p.nameVersion = version; version == 0 {
			pg.remove(p)
			delete(pg.byID, p.id)
		} else if p.removed {
			pg.freeGroupName(p)
		}
	})
	return err
}

// claimGroupName writes the key for a group's name, and returns its version. On failure it returns 0, and either returns an error or sets
// the error of the reply.
func (pg *placementGroups) claimGroupName(ctx context.Context, s *session, q *mobulav1.CreatePlacementGroup, r *mobulav1.Reply) (uint64, error) {
	var refused *mobulav1.ErrorValue
	for tried := uint64(0); ; {
		holders, version, err := pg.namedGroup(ctx, s, q.GetName())
		switch {
		case err != nil:
			return 0, err
		case len(holders) > 0:
			r.Error = badRequest(groupNameTaken(q.GetName(), s.job.namespace))
			return 0, nil
		case refused != nil && version == tried && refused.GetKind() != mobulav1.ErrorKind_ERROR_KIND_ALREADY_EXISTS: // The put did not fail because of a race.
			r.Error = refused
			return 0, nil
		}
		put := &mobulav1.PutKey{
			Namespace: keyspace.GroupNames, Key: groupKey(s.job.namespace, q.GetName()), Value: slices.Concat(pg.id[:], q.GetPlacementGroupId()),
			Condition: mobulav1.PutKey_CONDITION_VERSION, Version: version,
		}
		if version == 0 {
			put.Condition = mobulav1.PutKey_CONDITION_ABSENT
		}
		written := new(mobulav1.Reply)
		pg.recorder.Apply(ctx, &mobulav1.Command{Kind: &mobulav1.Command_PutKey{PutKey: put}}, written)
		if refused, tried = written.GetError(), version; refused == nil {
			return written.GetEntries()[0].GetVersion(), nil
		}
	}
}

// freeGroupName deletes the key of a removed group, unless another group has taken the name in the meantime.
func (pg *placementGroups) freeGroupName(p *placementGroup) {
	if p.nameVersion != 0 {
		pg.recorder.Note(&mobulav1.Command{Kind: &mobulav1.Command_DeleteKey{DeleteKey: &mobulav1.DeleteKey{
			Namespace: keyspace.GroupNames, Key: groupKey(p.job.namespace, p.info.GetName()), Version: p.nameVersion,
		}}})
	}
}

// listCluster answers a listing with the groups of all nodes.
func (pg *placementGroups) listCluster(ctx context.Context, s *session, r *mobulav1.Reply) (err error) {
	if r.PlacementGroups, err = pg.search.listPeers(ctx, s.job); err != nil {
		r.Error = &mobulav1.ErrorValue{
			Kind: mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, Message: "list the placement groups: " + err.Error(), Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		}
		return err
	}
	pg.loop.locked(func() { pg.list(s, nil, r) })
	return nil
}

// ownedHere reports whether this node owns the group with that id, which has 16 bytes.
func (pg *placementGroups) ownedHere(group []byte) bool {
	p := pg.byID[[16]byte(group)]
	return p != nil && !p.partial
}

// searchOwnerFor looks for the owner of a template's group in the background, and then routes the template's tasks again. If a node does not
// answer, that starts another search, unless the tasks can go to the driver's node instead.
func (pg *placementGroups) searchOwnerFor(t *template, group []byte) {
	pg.loop.goBackground(func() {
		ctx, cancel := context.WithTimeout(backoff.UntilDeadline(pg.ctx), queryTimeout+pg.cfg.ExtraLease)
		defer cancel()
		_, err := pg.search.findOwner(ctx, t.job, group)
		pg.loop.locked(func() {
			if t.uses > 0 && !t.job.Ended() && !pg.loop.closing() {
				t.routing.groupSearched = err == nil || t.job.linkToDriver() != nil && !t.routing.fromPeer
				pg.spillback.reclassify(t)
			}
		})
	})
}

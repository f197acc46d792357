package service

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// A placement group is known to the node that has made it. Others find that node by the group's name, which is a key of the control plane with the ids of
// both, or because it has told the job's home. A name is taken while its key leads to a group that is not removed.

const groupNamespace = "mobula.dev/groups"

// groupKey is of a fixed length, since namespace and name may each be as long as a key.
func groupKey(namespace, name string) string {
	sum := sha256.Sum256([]byte(namespace + "\x00" + name))
	return hex.EncodeToString(sum[:])
}

// groupAt takes note of the node that has made a group. Beyond placementsMax any other is forgotten.
func (j *job) groupAt(group []byte, node id.Node) {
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

// queryGroups deals with a question on groups that concerns other nodes, and reports whether it is one.
func (n *Node) queryGroups(s *session, q *mobulav1.Query, r *mobulav1.Reply) bool {
	create, list := q.GetCreatePlacementGroup(), q.GetListPlacementGroups()
	maker, known := s.job.groups[string(list.GetPlacementGroupId())+string(q.GetRemovePlacementGroup().GetPlacementGroupId())]
	switch {
	case n.cfg.Network == nil:
		return false
	case s.link != nil && len(create.GetPlacementGroupId()) == 16 && len(create.GetBundles()) == 0:
		s.job.groupAt(create.GetPlacementGroupId(), s.link.node)
	case known && (s.link == nil || s.link.node != maker):
		n.ask(s, q, r, func(ctx context.Context) error { return n.askMaker(ctx, s.job, maker, proto.CloneOf(q), r) })
	case s.link != nil:
		return false
	case create.GetName() != "":
		n.ask(s, q, r, func(ctx context.Context) error { return n.createNamed(ctx, s, create, r) })
	case list.GetName() != "":
		n.ask(s, q, r, func(ctx context.Context) (err error) {
			r.PlacementGroups, _, err = n.namedGroup(ctx, s, list.GetName())
			return err
		})
	case s.job.home != nil && n.isHomes(q):
		n.ask(s, q, r, func(ctx context.Context) error { return n.askHome(ctx, s, q, r) })
	default:
		return false
	}
	return true
}

// tellHome tells the home of a guest job of a group that is made here.
func (n *Node) tellHome(p *placement) {
	if l := p.job.home; l != nil && !p.partial {
		made := &mobulav1.Query_CreatePlacementGroup{CreatePlacementGroup: &mobulav1.CreatePlacementGroup{PlacementGroupId: p.id[:]}}
		n.send(l.session, mobulav1.FrameKind_FRAME_KIND_QUERY, &mobulav1.Query{Kind: made})
	}
}

// askMaker has the node of a group answer. One that does not live has no groups.
func (n *Node) askMaker(ctx context.Context, j *job, node id.Node, q *mobulav1.Query, r *mobulav1.Reply) error {
	l, err := n.linkTo(ctx, j, node)
	if _, gone := errors.AsType[*noNodeError](err); gone {
		return nil
	} else if err != nil {
		return err
	}
	answer, err := n.askNode(ctx, l, q)
	r.Error, r.PlacementGroups = answer.GetError(), answer.GetPlacementGroups()
	return err
}

// namedGroup returns the group that has a name, if any, and the version of its key, 0 when there is none.
func (n *Node) namedGroup(ctx context.Context, s *session, name string) ([]*mobulav1.PlacementGroupInfo, uint64, error) {
	resp, err := n.recorder.client.GetRecords(ctx, &mobulav1.GetRecordsRequest{Keys: []*mobulav1.RecordKey{
		{Table: mobulav1.Table_TABLE_KEYS, Namespace: groupNamespace, Name: groupKey(s.job.namespace, name)},
	}})
	if err != nil {
		return nil, 0, err
	}
	key := resp.GetRecords()[0].GetKey()
	if len(key.GetValue()) != 2*len(n.id) {
		return nil, key.GetVersion(), nil
	}
	maker, q, r := id.Node(key.GetValue()), &mobulav1.ListPlacementGroups{PlacementGroupId: key.GetValue()[len(n.id):]}, new(mobulav1.Reply)
	if maker == n.id {
		n.locked(func() { n.listPlacements(s, q, r) })
	} else {
		n.locked(func() { s.job.groupAt(q.GetPlacementGroupId(), maker) })
		err = n.askMaker(ctx, s.job, maker, &mobulav1.Query{Kind: &mobulav1.Query_ListPlacementGroups{ListPlacementGroups: q}}, r)
	}
	return slices.DeleteFunc(r.GetPlacementGroups(), func(g *mobulav1.PlacementGroupInfo) bool {
		return g.GetState() == mobulav1.PlacementGroupInfo_STATE_REMOVED
	}), key.GetVersion(), err
}

// createNamed makes a group and then claims its name, so that a key never leads to a group that is yet to come.
func (n *Node) createNamed(ctx context.Context, s *session, q *mobulav1.CreatePlacementGroup, r *mobulav1.Reply) error {
	var p *placement
	n.locked(func() {
		if s.job.Ended() {
			r.Error = badRequest("the job has ended")
		} else if r.Error = n.createPlacement(s, q); r.Error == nil {
			p = n.placements[[16]byte(q.GetPlacementGroupId())]
		}
	})
	if p == nil {
		return nil
	}
	version, err := n.claimGroupName(ctx, s, q, r)
	n.locked(func() {
		if p.nameVersion = version; version == 0 {
			n.removePlacement(p)
			delete(n.placements, p.id)
		} else if p.removed {
			n.freeGroupName(p)
		}
	})
	return err
}

// claimGroupName returns the version of the key that it has written; 0 with an error, or with one in the reply.
func (n *Node) claimGroupName(ctx context.Context, s *session, q *mobulav1.CreatePlacementGroup, r *mobulav1.Reply) (uint64, error) {
	var refused *mobulav1.ErrorValue
	for tried := uint64(0); ; {
		holders, version, err := n.namedGroup(ctx, s, q.GetName())
		switch {
		case err != nil:
			return 0, err
		case len(holders) > 0:
			r.Error = badRequest(groupNameTaken(q.GetName(), s.job.namespace))
			return 0, nil
		case refused != nil && version == tried && refused.GetKind() != mobulav1.ErrorKind_ERROR_KIND_ALREADY_EXISTS: // not because another was quicker
			r.Error = refused
			return 0, nil
		}
		put := &mobulav1.PutKey{
			Namespace: groupNamespace, Key: groupKey(s.job.namespace, q.GetName()), Value: slices.Concat(n.id[:], q.GetPlacementGroupId()),
			Condition: mobulav1.PutKey_CONDITION_VERSION, Version: version,
		}
		if version == 0 {
			put.Condition = mobulav1.PutKey_CONDITION_ABSENT
		}
		written := new(mobulav1.Reply)
		if err := n.applyOne(ctx, &mobulav1.Command{Kind: &mobulav1.Command_PutKey{PutKey: put}}, written); err != nil {
			return 0, err
		}
		if refused, tried = written.GetError(), version; refused == nil {
			return written.GetEntries()[0].GetVersion(), nil
		}
	}
}

// freeGroupName deletes the key of a group that is removed, unless it is another's by now.
func (n *Node) freeGroupName(p *placement) {
	if p.nameVersion != 0 {
		n.note(&mobulav1.Command{Kind: &mobulav1.Command_DeleteKey{DeleteKey: &mobulav1.DeleteKey{
			Namespace: groupNamespace, Key: groupKey(p.job.namespace, p.info.GetName()), Version: p.nameVersion,
		}}})
	}
}

// isHomes reports whether a question of a guest's worker is for the node of its driver, which has made most groups of the job: one for a list, or to remove one
// of them.
func (n *Node) isHomes(q *mobulav1.Query) bool {
	if k, ok := q.GetKind().(*mobulav1.Query_RemovePlacementGroup); ok && len(k.RemovePlacementGroup.GetPlacementGroupId()) == 16 {
		p := n.placements[[16]byte(k.RemovePlacementGroup.GetPlacementGroupId())]
		return p == nil || p.partial
	}
	_, list := q.GetKind().(*mobulav1.Query_ListPlacementGroups)
	return list
}

// askHome has the node of a job's driver answer a question on groups. To a list are added those that were made here.
func (n *Node) askHome(ctx context.Context, s *session, q *mobulav1.Query, r *mobulav1.Reply) error {
	found, err := n.askNode(ctx, s.job.home, proto.CloneOf(q))
	if err != nil {
		return err
	}
	r.Error = found.GetError()
	if k, ok := q.GetKind().(*mobulav1.Query_ListPlacementGroups); ok {
		n.locked(func() { n.listPlacements(s, k.ListPlacementGroups, r) })
		r.PlacementGroups = slices.DeleteFunc(r.GetPlacementGroups(), func(p *mobulav1.PlacementGroupInfo) bool {
			return slices.ContainsFunc(found.GetPlacementGroups(), func(o *mobulav1.PlacementGroupInfo) bool {
				return string(o.GetPlacementGroupId()) == string(p.GetPlacementGroupId())
			})
		})
		r.PlacementGroups = append(r.GetPlacementGroups(), found.GetPlacementGroups()...)
	}
	return nil
}

package forward

import (
	"context"
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// groupRecordWait is how long a query waits for the control plane if it can also be answered without it.
const groupRecordWait = time.Second

// HandleQuery handles a query about groups that involves their records, and then sends the reply. It returns false for
// any other query.
func (gd *GroupDirectory) HandleQuery(s *kernel.Session, q *mobulav1.Query, r *mobulav1.Reply) bool {
	var answer func(context.Context) error
	switch create, remove, list := q.GetCreatePlacementGroup(), q.GetRemovePlacementGroup(),
		q.GetListPlacementGroups(); {
	case create != nil && (gd.Config.Network != nil || create.GetDetached()):
		answer = gd.create(s, create, r)
	case gd.Config.Network == nil:
		return false
	case len(remove.GetPlacementGroupId()) == 16:
		answer = gd.remove([16]byte(remove.GetPlacementGroupId()))
	case len(list.GetPlacementGroupId()) == 16:
		answer = gd.describeOne(s.Job, list, r)
	case list == nil || len(list.GetPlacementGroupId()) > 0:
		return false
	case list.GetName() != "":
		answer = func(ctx context.Context) error { return gd.describeNamed(ctx, s.Job, list.GetName(), r) }
	default:
		answer = func(ctx context.Context) error { return gd.describeAll(ctx, s.Job, r) }
	}
	if answer == nil {
		gd.queries.Reply(s, r)
	} else {
		gd.queries.AnswerLater(s, q, r, answer)
	}
	return true
}

// create creates a group. It returns what the reply must wait for, or nil.
//
// A named group waits for its record, which claims the name. A group that must survive this node waits too, but only
// briefly, so that it also works without a majority. Any other group would end with this node anyway, because the node
// has its driver.
func (gd *GroupDirectory) create(
	s *kernel.Session, q *mobulav1.CreatePlacementGroup, r *mobulav1.Reply,
) func(context.Context) error {
	if group := q.GetPlacementGroupId(); len(group) == 16 && gd.records.Get([16]byte(group)) != nil {
		r.Error = kernel.BadRequest("the placement group already exists")
		return nil
	}
	var p *kernel.Group
	if p, r.Error = gd.groups.Add(s, q); p == nil {
		return nil
	}
	j, inCluster := s.Job, gd.Config.Network != nil
	waiting := inCluster &&
		(q.GetName() != "" || gd.recorder.Available() && (j.DriverLink != nil || !p.StopsWithDriver()))
	gd.record(p, q, func(refused *mobulav1.ErrorValue) {
		if waiting {
			waiting, r.Error = false, refused
		} else if refused != nil && !gd.Loop.Closing() && !j.Ended() {
			gd.jobs.WarnOnce(j, fmt.Sprintf("The placement group %x was removed, because it cannot be recorded: %s.",
				p.ID, refused.GetMessage()))
		}
	})
	if inCluster {
		gd.planner.start(p, gd.mayHaveDamagedGroup())
	} else {
		gd.groups.ReserveAll(p)
	}
	if !waiting {
		return nil
	}
	return func(ctx context.Context) error {
		err := gd.flush(ctx, q.GetName() != "")
		gd.Loop.Locked(func() {
			if !waiting {
				err = nil
			} else if waiting = false; err != nil {
				gd.groups.Remove(p)
			}
		})
		return err
	}
}

// flush waits until this node's commands are committed. Unless that is needed, it gives up after groupRecordWait
// without an error.
func (gd *GroupDirectory) flush(ctx context.Context, needed bool) error {
	if needed {
		return gd.recorder.Flush(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, groupRecordWait)
	defer cancel()
	_ = gd.recorder.Flush(ctx) // The commands stay queued.
	return nil
}

// remove removes a group. It returns what the reply must wait for, or nil. Only the record frees a name, and only the
// record ever removes a detached group on other nodes.
func (gd *GroupDirectory) remove(group [16]byte) func(context.Context) error {
	p := gd.open(group)
	needed := p == nil || p.Info.GetName() != "" || p.Detached && !p.IsOnlyAt(gd.ID)
	waits := needed || gd.recorder.Available() && (!p.IsOnlyAt(gd.ID) || !isAlone(p.Job))
	if p == nil {
		gd.RecordRemoval(group)
		gd.endSearches(group)
	} else {
		gd.groups.Remove(p)
	}
	if !waits {
		return nil
	}
	return func(ctx context.Context) error { return gd.flush(ctx, needed) }
}

// describeOne answers a query about the group with an id. It returns what the reply must wait for, or nil. The record
// is read again, because another node may just have changed it. Without a majority, the answer is what this node knows.
func (gd *GroupDirectory) describeOne(
	j *kernel.Job, q *mobulav1.ListPlacementGroups, r *mobulav1.Reply,
) func(context.Context) error {
	group := [16]byte(q.GetPlacementGroupId())
	answer := func() {
		if info := gd.describe(group); info != nil && (q.GetName() == "" || q.GetName() == info.GetName()) {
			r.PlacementGroups = []*mobulav1.PlacementGroupInfo{info}
		}
	}
	p := gd.groups.Get(group)
	known := p != nil || gd.records.Get(group) != nil
	if known && !gd.recorder.Available() ||
		p != nil && p.Job == j && isAlone(j) && p.Info.GetName() == "" && !p.Detached {
		answer()
		return nil
	}
	return func(ctx context.Context) error {
		if known {
			ctx, cancel := context.WithTimeout(ctx, groupRecordWait)
			defer cancel()
			_, _ = gd.read(ctx, groupKey(group[:])) // After an error, the copy is used.
		} else if err := gd.await(ctx, j, group, unrecordedQueryWait); err != nil {
			return err
		}
		gd.Loop.Locked(answer)
		return nil
	}
}

// describe returns the state of a group, or nil if it is unknown. The manager knows more than the record.
func (gd *GroupDirectory) describe(group [16]byte) *mobulav1.PlacementGroupInfo {
	if p := gd.groups.Get(group); p != nil {
		return gd.groups.Info(p)
	}
	if record := gd.records.Get(group); len(record.GetRequest()) > 0 {
		return infoOfRecord(record)
	}
	return nil
}

// describeNamed answers a query about the group with a name.
func (gd *GroupDirectory) describeNamed(ctx context.Context, j *kernel.Job, name string, r *mobulav1.Reply) error {
	record, err := gd.read(ctx,
		&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_GROUPS, Namespace: j.Namespace, Name: name})
	if record == nil {
		return err
	}
	info := infoOfRecord(record)
	gd.Loop.Locked(func() {
		if p := gd.groups.Get([16]byte(record.GetGroupId())); p != nil && !p.Removed {
			info = gd.groups.Info(p)
		}
	})
	r.PlacementGroups = []*mobulav1.PlacementGroupInfo{info}
	return nil
}

// describeAll lists the groups that are visible to a job, in the order of their ids.
func (gd *GroupDirectory) describeAll(ctx context.Context, j *kernel.Job, r *mobulav1.Reply) error {
	visible := make(map[[16]byte]*mobulav1.GroupRecord)
	err := gd.recorder.List(ctx, &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_GROUPS},
		nil, func(records []*mobulav1.Record) {
			for _, record := range records {
				if g := record.GetGroup(); jobSees(j, g) {
					visible[[16]byte(g.GetGroupId())] = g
					gd.Loop.Locked(func() { gd.learn(g) })
				}
			}
		})
	if err != nil {
		return err
	}
	gd.Loop.Locked(func() {
		for p := range gd.groups.Values() {
			if !p.ManagedElsewhere && p.Visible(j) { // It may have no record yet.
				visible[p.ID] = nil
			}
		}
		for _, group := range kernel.SortedIDs(visible) {
			info := gd.describe(group)
			if listed := visible[group]; gd.groups.Get(group) == nil &&
				listed.GetRevision() > gd.records.Get(group).GetRevision() &&
				info.GetState() != mobulav1.PlacementGroupInfo_STATE_REMOVED {
				info = infoOfRecord(listed) // This node does not use the group.
			}
			if info != nil {
				r.PlacementGroups = append(r.PlacementGroups, info)
			}
		}
	})
	return nil
}

// jobSees is kernel.Group.Visible for a record. A group that has lost its name is no longer visible to other jobs.
func jobSees(j *kernel.Job, g *mobulav1.GroupRecord) bool {
	return string(g.GetJobId()) == string(j.ID[:]) ||
		g.GetNamespace() == j.Namespace && (g.GetDetached() || g.GetName() != "" && !g.GetRemoved())
}

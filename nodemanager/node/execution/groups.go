package execution

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// GroupTable keeps the placement groups that this node manages, hosts or submits work to. A placement group is a
// set of resource bundles that are reserved together. On a node without peers, this is all there is to a group. In a
// cluster, forward.GroupDirectory follows the group's record, and forward.GroupPlanner finds nodes for the bundles.
//
// To the scheduler, a pending group is a task that creates an actor, so the group is served in turn and does not
// starve. A reserved group is that actor. Its worker has no process.
//
// Invariants:
//   - Work runs in a group only after all of its bundles have been reserved.
//   - A removed group has no resources, and no new work starts in it.
type GroupTable struct {
	*kernel.Shared
	status *kernel.Status
	jobs   *kernel.JobTable
	tasks  *TaskTable
	actors *ActorTable

	byID            map[[16]byte]*kernel.Group
	shares          map[id.Job]*groupShare
	removedDetached []*kernel.Group // the removed detached groups that are still listed, the oldest first
	removedOfJobs   [][16]byte      // the other removed groups that may still be listed, the oldest first
}

// placementsMax limits the groups of a job that have not been removed. bundlesMax limits the bundles of a group.
const (
	placementsMax = 10_000  // limits.md: groupsPerJob
	bundlesMax    = 1 << 14 // limits.md: groupBundles
)

// defaultRemovedGroups is the default of kernel.Config.RemovedGroups.
const defaultRemovedGroups = 10_000 // limits.md: removedGroupsOfJobs

// groupBytesMax limits the request for a group. The group's description must fit into a frame together with the node of
// each bundle, which takes 18 bytes.
const groupBytesMax = 720 << 10 // limits.md: groupBytes

// OnQuery handles a query about groups. If answered is true, the caller must not send r.
func (gt *GroupTable) OnQuery(s *kernel.Session, q *mobulav1.Query, r *mobulav1.Reply) (answered bool) {
	if s.Link != nil {
		r.Error = kernel.BadRequest("a node does not ask its peers about placement groups")
		return false
	}
	if gt.Cluster.Placement.GroupQuery(s, q, r) {
		return true
	}
	switch k := q.GetKind().(type) {
	case *mobulav1.Query_CreatePlacementGroup:
		var p *kernel.Group
		if p, r.Error = gt.Add(s, k.CreatePlacementGroup); p != nil {
			gt.ReserveAll(p)
		}
	case *mobulav1.Query_RemovePlacementGroup:
		if len(k.RemovePlacementGroup.GetPlacementGroupId()) != 16 {
			r.Error = kernel.BadRequest("the id of a placement group has 16 bytes")
		} else if p := gt.byID[[16]byte(k.RemovePlacementGroup.GetPlacementGroupId())]; p != nil {
			gt.Remove(p)
		}
	case *mobulav1.Query_ListPlacementGroups:
		gt.list(s, k.ListPlacementGroups, r)
	}
	return false
}

// Add adds a new pending group, or returns why the request is invalid. The caller must have its bundles reserved.
func (gt *GroupTable) Add(s *kernel.Session, q *mobulav1.CreatePlacementGroup) (*kernel.Group, *mobulav1.ErrorValue) {
	if reason := gt.validate(s, q); reason != "" {
		return nil, kernel.BadRequest(reason)
	}
	kernel.SweepResources(gt.Shared)
	if _, err := gt.TotalShape(q.GetBundles()); err != nil {
		return nil, kernel.BadRequest(fmt.Sprintf("placement group: %v", err))
	}
	p := &kernel.Group{
		ID: [16]byte(q.GetPlacementGroupId()), Job: s.Job, Detached: q.GetDetached(), Created: gt.Loop.Now(),
		OutlivesDriver: s.Worker != nil && gt.tasks.runsForDetached(s.Worker),
	}
	p.Info = &mobulav1.PlacementGroupInfo{
		PlacementGroupId: p.ID[:], Name: q.GetName(), Strategy: q.GetStrategy(), Bundles: q.GetBundles(),
		State: mobulav1.PlacementGroupInfo_STATE_PENDING,
	}
	if groupEndsWith(p, s.Job) {
		p.Sched = s.Job.Sched
	}
	p.SetCreatedByActor(gt.tasks.noteGroup(s.Worker, p))
	gt.byID[p.ID] = p
	return p, nil
}

// AddRecorded adds a group that another node, or an earlier epoch of this one, has created.
func (gt *GroupTable) AddRecorded(p *kernel.Group) { gt.byID[p.ID] = p }

// Get returns this node's state of a group, or nil.
func (gt *GroupTable) Get(group [16]byte) *kernel.Group { return gt.byID[group] }

// Values yields all groups, including removed ones, in no particular order.
func (gt *GroupTable) Values() iter.Seq[*kernel.Group] { return maps.Values(gt.byID) }

// groupEndsWith reports whether the end of a job on this node removes a group. A remote job may leave this node and
// continue on others.
func groupEndsWith(p *kernel.Group, j *kernel.Job) bool {
	return p.Job == j && !p.Detached && j.DriverLink == nil
}

// validate returns the reason why a request for a group is invalid, or "".
func (gt *GroupTable) validate(s *kernel.Session, q *mobulav1.CreatePlacementGroup) string {
	own := 0
	for _, p := range gt.byID {
		if p.Removed {
			continue
		}
		if p.Job == s.Job {
			own++
		}
		if gt.Config.Network == nil && q.GetName() != "" && p.Info.GetName() == q.GetName() &&
			p.Job.Namespace == s.Job.Namespace {
			return groupNameTaken(q.GetName(), s.Job.Namespace)
		}
	}
	switch {
	case s.Job.Ended(): // Workers and peers send frames until they learn of the job's end.
		return "the job has ended"
	case len(q.GetPlacementGroupId()) != 16:
		return fmt.Sprintf("the id of a placement group has 16 bytes, not %d", len(q.GetPlacementGroupId()))
	case gt.byID[[16]byte(q.GetPlacementGroupId())] != nil:
		return "the placement group already exists"
	case len(q.GetBundles()) == 0 || len(q.GetBundles()) > bundlesMax:
		return fmt.Sprintf("a placement group has 1 to %d bundles, not %d", bundlesMax, len(q.GetBundles()))
	case q.SizeVT() > groupBytesMax:
		return fmt.Sprintf(
			"the bundles of a placement group take %d bytes, but the limit is %d: use fewer bundles or shorter names",
			q.SizeVT(), groupBytesMax,
		)
	case own >= placementsMax:
		return fmt.Sprintf("the job already has %d placement groups, which is the limit", own)
	case len(q.GetName()) > gt.Limits.Name:
		return fmt.Sprintf("name is longer than %d bytes", gt.Limits.Name)
	case q.GetStrategy() < 1 ||
		q.GetStrategy() > mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD:
		return fmt.Sprintf("placement strategy %d is not known", q.GetStrategy())
	}
	return validateSelectors(q.GetBundles())
}

// Remove removes a group on this node, and through its record on all others.
func (gt *GroupTable) Remove(p *kernel.Group) {
	if !p.Removed {
		gt.Cluster.Placement.GroupRemoved(p)
	}
	gt.Stop(p)
}

// Discard stops and forgets a group that the control plane has not recorded.
func (gt *GroupTable) Discard(p *kernel.Group) {
	gt.Stop(p)
	delete(gt.byID, p.ID)
}

// Stop stops the tasks and actors that this node has in a group, and frees the group's resources on this node.
func (gt *GroupTable) Stop(p *kernel.Group) {
	if p.Removed {
		return
	}
	p.Removed = true
	p.Info.State, p.Info.Reason, p.Info.BundleNodes = mobulav1.PlacementGroupInfo_STATE_REMOVED, "", nil
	gone := groupRemovedError(p)
	refused := proto.CloneOf(gone)
	refused.Execution = mobulav1.Execution_EXECUTION_NOT_EXECUTED
	for _, j := range gt.jobs.All() {
		for _, t := range j.Templates.OfGroup(p.ID) {
			if t.Group == p {
				t.Refuse(refused)
			}
		}
	}
	for _, aid := range gt.actors.SortedIDs() {
		if a := gt.actors.Get(aid); a.Template.Group == p && !a.LeavesEndToHost(gt.Shared) {
			death := gone
			if a.State() != lifecycle.Creating {
				// The actor had already started.
				death = &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED, Message: gone.GetMessage()}
			}
			gt.actors.End(a, death, true)
		}
	}
	for _, t := range gt.tasksIn(p) {
		w := t.Worker()
		gt.tasks.stop(t, gone, w == nil || w.Isolated) // A shared process may have work from outside the group.
	}
	gt.freeBundles(p)
	switch {
	case p.Detached && !p.ManagedElsewhere:
		gt.keepRemoved(p)
	case gt.jobs.Get(p.Job.ID) != p.Job:
		delete(gt.byID, p.ID)
	default:
		gt.keepUntilJobEnds(p)
	}
}

// keepUntilJobEnds keeps a removed group for its job's listings. A job may run for months, so only the last
// Config.RemovedGroups are kept.
func (gt *GroupTable) keepUntilJobEnds(p *kernel.Group) {
	gt.removedOfJobs = append(gt.removedOfJobs, p.ID)
	if len(gt.removedOfJobs) > cmp.Or(gt.Config.RemovedGroups, defaultRemovedGroups) {
		if oldest := gt.byID[gt.removedOfJobs[0]]; oldest != nil && oldest.Removed {
			delete(gt.byID, oldest.ID)
		}
		gt.removedOfJobs = gt.removedOfJobs[1:]
	}
}

// keepRemoved keeps a removed detached group for listings. No job's end deletes such a group, so only the last
// kernel.ExitsMax are kept.
func (gt *GroupTable) keepRemoved(p *kernel.Group) {
	if gt.removedDetached = append(gt.removedDetached, p); len(gt.removedDetached) > kernel.ExitsMax {
		oldest := gt.removedDetached[0]
		gt.removedDetached = kernel.Without(gt.removedDetached, oldest)
		if gt.byID[oldest.ID] == oldest {
			delete(gt.byID, oldest.ID)
		}
	}
}

// tasksIn returns the unfinished tasks of a group, in the order of their ids.
func (gt *GroupTable) tasksIn(p *kernel.Group) []*kernel.Task {
	var tasks []*kernel.Task
	for _, j := range gt.jobs.All() {
		if len(j.Templates.OfGroup(p.ID)) == 0 { // The search below visits every link of the job.
			continue
		}
		tasks = append(tasks, gt.jobs.Unfinished(j, func(c *scheduler.Class) bool {
			t := j.Templates.ByNumber[uint32(c.Spec().Function)]
			return t != nil && t.Group == p && c.Spec().Env != kernel.GroupEnv
		})...)
	}
	slices.SortFunc(tasks, kernel.CompareTasks)
	return tasks
}

// RemoveAllOf removes the groups that end with a job, and forgets the job's removed groups.
func (gt *GroupTable) RemoveAllOf(j *kernel.Job) {
	for _, p := range gt.byID {
		if groupEndsWith(p, j) {
			gt.Remove(p)
		}
		if p.Job == j && p.Removed && !p.Detached {
			delete(gt.byID, p.ID)
		}
	}
}

// RemoveWithDriver removes the groups of a job whose driver has exited, while detached actors may keep the job open. A
// group stays if an actor that outlives the driver runs in it. The control plane decides about the groups that other
// nodes have a part in.
func (gt *GroupTable) RemoveWithDriver(j *kernel.Job) {
	used := make(map[*kernel.Group]bool)
	for a := range gt.actors.Values() {
		if a.OutlivesDriver() && a.State() != lifecycle.Dead {
			used[a.Template.Group] = true
		}
	}
	for _, p := range gt.byID {
		if p.Job == j && p.IsOnlyAt(gt.ID) && p.StopsWithDriver() && !used[p] {
			gt.Remove(p)
		}
	}
}

// needDriver reports whether a job has groups that are removed when its driver exits.
func (gt *GroupTable) needDriver(j *kernel.Job) bool {
	for _, p := range gt.byID {
		if p.Job == j && !p.Removed && p.StopsWithDriver() {
			return true
		}
	}
	return false
}

func groupNameTaken(name, namespace string) string {
	return fmt.Sprintf("a placement group with the name %q exists in namespace %q", name, namespace)
}

func groupRemovedError(p *kernel.Group) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_PLACEMENT_GROUP_REMOVED,
		Message:   fmt.Sprintf("its placement group %x was removed", p.ID),
		Hint:      groupRemovedHint,
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
	}
}

package service

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/resource"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// placementGroups keeps the placement groups that this node manages, hosts or submits work to. A placement group is a
// set of resource bundles that are reserved together. On a node without peers, this is all there is to a group. In a
// cluster, groupDirectory follows the group's record, and groupPlanner finds nodes for the bundles.
//
// To the scheduler, a pending group is a task that creates an actor, so the group is served in turn and does not
// starve. A reserved group is that actor. Its worker has no process.
//
// Invariants:
//   - Work runs in a group only after all of its bundles have been reserved.
//   - A removed group has no resources, and no new work starts in it.
type placementGroups struct {
	*shared
	loop      *eventLoop
	status    *nodeStatus
	jobs      *jobTable
	tasks     *taskTable
	actors    *actorTable
	spillback *spillback

	directory groupRecords

	byID            map[[16]byte]*placementGroup
	shares          map[id.Job]*groupShare
	removedDetached []*placementGroup // the removed detached groups that are still listed, the oldest first
}

// groupRecords is what a node that has peers or is persistent does in addition for its groups. groupDirectory
// implements it.
type groupRecords interface {
	// Under the name onQuery, the linker would keep that method of every component.
	onGroupQuery(s *session, q *mobulav1.Query, r *mobulav1.Reply) (answered bool)
	onRemoved(group [16]byte)
	find(t *template, group [16]byte) (p *placementGroup, searching bool)
	route(t *template, spec *scheduler.Spec, p *placementGroup, bundle int) *mobulav1.ErrorValue
}

// placementEnv is the environment key of a group's worker. It differs from the key of every task.
const placementEnv = "\x00placement"

// placementsMax limits the groups of a job that have not been removed. bundlesMax limits the bundles of a group.
const (
	placementsMax = 10_000  // limits.md: groupsPerJob
	bundlesMax    = 1 << 14 // limits.md: groupBundles
)

// groupBytesMax limits the request for a group. The group's description must fit into a frame together with the node of
// each bundle, which takes 18 bytes.
const groupBytesMax = 720 << 10 // limits.md: groupBytes

// placementGroup is this node's state of a placement group.
type placementGroup struct {
	id [16]byte
	// The job that created the group, which the group may outlast; a stand-in if the group was created on another node.
	job      *job
	info     *mobulav1.PlacementGroupInfo
	created  int64 // when this node created the group, on its clock; 0 if another node did
	removed  bool
	detached bool // the group outlives its job

	outlivesDriver bool // work that outlives the driver may have created the group, or runs in it
	createdByActor bool

	reservation *reservation   // the latest request for bundles on this node, until they are freed or kept
	kept        []*reservation // the requests whose bundles are ready
	pool        *resource.Pool // the bundles in which work runs on this node; nil if there are none
	// That of job if the group ends with the job on this node, and otherwise that of a groupShare.
	sched *scheduler.Job

	// The fields below are used only for a group with a record.
	plan             *groupPlan // nil unless this node manages the group in a cluster
	managedElsewhere bool
	nodes            []id.Node // the node of each bundle in which work may run; zero for the other bundles
	since            uint64    // identifies the reservation for which another manager has asked; 0 if there is none
}

// manage makes this node the manager of a group. plan is nil on a node without peers.
func (p *placementGroup) manage(plan *groupPlan) { p.plan, p.managedElsewhere = plan, false }

// noteRecord copies what only the record knows about a group.
func (p *placementGroup) noteRecord(record *mobulav1.GroupRecord) {
	if p.outlivesDriver = p.outlivesDriver || record.GetOutlivesDriver(); p.managedElsewhere {
		p.info.Reason = record.GetReason()
	}
}

// changeReservation notes the reservation for which the manager asks, and reports whether it is another than before.
func (p *placementGroup) changeReservation(since uint64) (changed bool) {
	changed, p.since = p.since != since, since
	return changed
}

// onQuery handles a query about groups. If answered is true, the caller must not send r.
func (pg *placementGroups) onQuery(s *session, q *mobulav1.Query, r *mobulav1.Reply) (answered bool) {
	if s.link != nil {
		r.Error = badRequest("a node does not ask its peers about placement groups")
		return false
	}
	if keepsDetached(pg.shared) && pg.directory.onGroupQuery(s, q, r) {
		return true
	}
	switch k := q.GetKind().(type) {
	case *mobulav1.Query_CreatePlacementGroup:
		var p *placementGroup
		if p, r.Error = pg.add(s, k.CreatePlacementGroup); p != nil {
			pg.reserveAll(p)
		}
	case *mobulav1.Query_RemovePlacementGroup:
		if len(k.RemovePlacementGroup.GetPlacementGroupId()) != 16 {
			r.Error = badRequest("the id of a placement group has 16 bytes")
		} else if p := pg.byID[[16]byte(k.RemovePlacementGroup.GetPlacementGroupId())]; p != nil {
			pg.remove(p)
		}
	case *mobulav1.Query_ListPlacementGroups:
		pg.list(s, k.ListPlacementGroups, r)
	}
	return false
}

// add adds a new pending group, or returns why the request is invalid. The caller must have its bundles reserved.
func (pg *placementGroups) add(s *session, q *mobulav1.CreatePlacementGroup) (*placementGroup, *mobulav1.ErrorValue) {
	if reason := pg.validate(s, q); reason != "" {
		return nil, badRequest(reason)
	}
	sweepResources(pg.shared)
	if _, err := pg.totalShape(q.GetBundles()); err != nil {
		return nil, badRequest(fmt.Sprintf("placement group: %v", err))
	}
	p := &placementGroup{
		id: [16]byte(q.GetPlacementGroupId()), job: s.job, detached: q.GetDetached(), created: pg.loop.now(),
		outlivesDriver: s.worker != nil && pg.tasks.runsForDetached(s.worker),
	}
	p.info = &mobulav1.PlacementGroupInfo{
		PlacementGroupId: p.id[:], Name: q.GetName(), Strategy: q.GetStrategy(), Bundles: q.GetBundles(),
		State: mobulav1.PlacementGroupInfo_STATE_PENDING,
	}
	if p.endsWith(s.job) {
		p.sched = s.job.sched
	}
	p.setCreatedByActor(pg.tasks.noteGroup(s.worker, p))
	pg.byID[p.id] = p
	return p, nil
}

// addRecorded adds a group that another node, or an earlier epoch of this one, has created.
func (pg *placementGroups) addRecorded(p *placementGroup) { pg.byID[p.id] = p }

// get returns this node's state of a group, or nil.
func (pg *placementGroups) get(group [16]byte) *placementGroup { return pg.byID[group] }

// endsWith reports whether the end of a job on this node removes a group. A remote job may leave this node and continue
// on others.
func (p *placementGroup) endsWith(j *job) bool {
	return p.job == j && !p.detached && j.driverLink == nil
}

// validate returns the reason why a request for a group is invalid, or "".
func (pg *placementGroups) validate(s *session, q *mobulav1.CreatePlacementGroup) string {
	own := 0
	for _, p := range pg.byID {
		if p.removed {
			continue
		}
		if p.job == s.job {
			own++
		}
		if pg.cfg.Network == nil && q.GetName() != "" && p.info.GetName() == q.GetName() &&
			p.job.namespace == s.job.namespace {
			return groupNameTaken(q.GetName(), s.job.namespace)
		}
	}
	switch {
	case s.job.Ended(): // Workers and peers send frames until they learn of the job's end.
		return "the job has ended"
	case len(q.GetPlacementGroupId()) != 16:
		return fmt.Sprintf("the id of a placement group has 16 bytes, not %d", len(q.GetPlacementGroupId()))
	case pg.byID[[16]byte(q.GetPlacementGroupId())] != nil:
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
	case len(q.GetName()) > pg.limits.name:
		return fmt.Sprintf("name is longer than %d bytes", pg.limits.name)
	case q.GetStrategy() < 1 ||
		q.GetStrategy() > mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD:
		return fmt.Sprintf("placement strategy %d is not known", q.GetStrategy())
	}
	return validateSelectors(q.GetBundles())
}

// remove removes a group on this node, and through its record on all others.
func (pg *placementGroups) remove(p *placementGroup) {
	if !p.removed && (pg.cfg.Network != nil || pg.cfg.Persistent && p.detached) {
		pg.directory.onRemoved(p.id)
	}
	pg.stop(p)
}

// discard stops and forgets a group that the control plane has not recorded.
func (pg *placementGroups) discard(p *placementGroup) {
	pg.stop(p)
	delete(pg.byID, p.id)
}

// stop stops the tasks and actors that this node has in a group, and frees the group's resources on this node.
func (pg *placementGroups) stop(p *placementGroup) {
	if p.removed {
		return
	}
	p.removed = true
	p.info.State, p.info.Reason, p.info.BundleNodes = mobulav1.PlacementGroupInfo_STATE_REMOVED, "", nil
	gone := groupRemovedError(p)
	refused := proto.CloneOf(gone)
	refused.Execution = mobulav1.Execution_EXECUTION_NOT_EXECUTED
	for _, j := range pg.jobs.all() {
		for _, t := range j.templates.byKey {
			if t.group == p {
				t.refuse(refused)
			}
		}
	}
	for _, aid := range pg.actors.sortedIDs() {
		if a := pg.actors.get(aid); a.tmpl.group == p {
			death := gone
			if a.State() != lifecycle.Creating {
				// The actor had already started.
				death = &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED, Message: gone.GetMessage()}
			}
			pg.actors.end(a, death, true)
		}
	}
	for _, t := range pg.tasksIn(p) {
		w := t.worker()
		pg.tasks.stop(t, gone, w == nil || w.isolated) // A shared process may have work from outside the group.
	}
	pg.freeBundles(p)
	switch {
	case p.detached && !p.managedElsewhere:
		pg.keepRemoved(p)
	case pg.jobs.get(p.job.id) != p.job: // Otherwise it is listed until its job ends.
		delete(pg.byID, p.id)
	}
}

// keepRemoved keeps a removed detached group for listings. No job's end deletes such a group, so only the last exitsMax
// are kept.
func (pg *placementGroups) keepRemoved(p *placementGroup) {
	if pg.removedDetached = append(pg.removedDetached, p); len(pg.removedDetached) > exitsMax {
		oldest := pg.removedDetached[0]
		pg.removedDetached = without(pg.removedDetached, oldest)
		if pg.byID[oldest.id] == oldest {
			delete(pg.byID, oldest.id)
		}
	}
}

// tasksIn returns the unfinished tasks of a group, in the order of their ids.
func (pg *placementGroups) tasksIn(p *placementGroup) []*task {
	var tasks []*task
	for _, j := range pg.jobs.all() {
		tasks = append(tasks, j.unfinished(func(c *scheduler.Class) bool {
			t := j.templates.byNumber[uint32(c.Spec().Function)]
			return t != nil && t.group == p && c.Spec().Env != placementEnv
		})...)
	}
	slices.SortFunc(tasks, byID)
	return tasks
}

// removeAllOf removes the groups that end with a job, and forgets the job's removed groups.
func (pg *placementGroups) removeAllOf(j *job) {
	for _, p := range pg.byID {
		if p.endsWith(j) {
			pg.remove(p)
		}
		if p.job == j && p.removed && !p.detached {
			delete(pg.byID, p.id)
		}
	}
}

// stopsWithDriver reports whether neither the group nor its creator would outlive the driver.
func (p *placementGroup) stopsWithDriver() bool { return !p.detached && !p.outlivesDriver }

// removeWithDriver removes the groups of a job whose driver has exited, while detached actors may keep the job open. A
// group stays if an actor that outlives the driver runs in it. The control plane decides about the groups that other
// nodes have a part in.
func (pg *placementGroups) removeWithDriver(j *job) {
	used := make(map[*placementGroup]bool)
	for a := range pg.actors.values() {
		if a.OutlivesDriver() && a.State() != lifecycle.Dead {
			used[a.tmpl.group] = true
		}
	}
	for _, p := range pg.byID {
		if p.job == j && p.isOnlyAt(pg.id) && p.stopsWithDriver() && !used[p] {
			pg.remove(p)
		}
	}
}

// needDriver reports whether a job has groups that are removed when its driver exits.
func (pg *placementGroups) needDriver(j *job) bool {
	for _, p := range pg.byID {
		if p.job == j && !p.removed && p.stopsWithDriver() {
			return true
		}
	}
	return false
}

// visible reports whether a job can find a group without its id. A job finds its own groups, and the detached or named
// groups of its namespace.
func (p *placementGroup) visible(j *job) bool {
	return p.job == j || (p.detached || p.info.GetName() != "") && p.job.namespace == j.namespace
}

// values yields all groups, including removed ones, in no particular order.
func (pg *placementGroups) values() iter.Seq[*placementGroup] { return maps.Values(pg.byID) }

// list adds the matching groups to the reply, and sorts the reply by id.
func (pg *placementGroups) list(s *session, q *mobulav1.ListPlacementGroups, r *mobulav1.Reply) {
	for _, p := range pg.byID {
		found := len(q.GetPlacementGroupId()) == 0 && p.visible(s.job) ||
			string(q.GetPlacementGroupId()) == string(p.id[:])
		if !found || q.GetName() != "" && p.info.GetName() != q.GetName() {
			continue
		}
		r.PlacementGroups = append(r.PlacementGroups, pg.info(p))
	}
	slices.SortFunc(r.PlacementGroups, func(a, b *mobulav1.PlacementGroupInfo) int {
		return cmp.Compare(string(a.GetPlacementGroupId()), string(b.GetPlacementGroupId()))
	})
}

// info returns a copy of a group's description. For a pending group it includes the reason.
func (pg *placementGroups) info(p *placementGroup) *mobulav1.PlacementGroupInfo {
	info := proto.CloneOf(p.info)
	if info.GetState() == mobulav1.PlacementGroupInfo_STATE_PENDING {
		info.Reason = pg.whyPending(p)
	}
	return info
}

func (pg *placementGroups) whyPending(p *placementGroup) string {
	switch {
	case p.managedElsewhere:
		return p.info.GetReason()
	case p.plan != nil && (p.plan.reason != "" || p.reservation == nil || p.reservation.lane != nil):
		return p.plan.reason
	}
	request := &p.reservation.task
	if unmet := request.Class.Spec().UnmetConstraint; unmet != "" {
		return unmet
	}
	if short, never := pg.sched.Reason(request); never {
		return "the group can never fit on this node: " + short.String()
	}
	var short []string
	for _, s := range pg.sched.Explain(request, pg.loop.now()).Short {
		short = append(short, s.String())
	}
	if ahead := describeAhead(request.Class, request.Class.Standby(pg.sched, pg.loop.now()).Ahead); ahead != "" {
		short = append(short, ahead)
	}
	return strings.Join(short, "; ")
}

func groupNameTaken(name, namespace string) string {
	return fmt.Sprintf("a placement group with the name %q exists in namespace %q", name, namespace)
}

func groupRemovedError(p *placementGroup) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_PLACEMENT_GROUP_REMOVED,
		Message:   fmt.Sprintf("its placement group %x was removed", p.id),
		Hint:      groupRemovedHint,
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
	}
}

func badRequest(reason string) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, Message: reason}
}

// requestOf converts amounts by resource name into a request.
func requestOf(units map[string]int64) resource.Request {
	r := resource.Request{Custom: make(map[string]int64)}
	for name, amount := range units {
		switch name {
		case "CPU":
			r.CPUs = amount
		case "GPU":
			r.GPUs = amount
		case "memory":
			r.Memory = amount
		default:
			r.Custom[name] = amount
		}
	}
	return r
}

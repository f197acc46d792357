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
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/recorder"
	"github.com/mobula-dev/mobula/nodemanager/resource"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// placementGroups manages the placement groups that this node owns, and the bundles that peers have reserved on it. A placement group is a
// set of resource bundles that are reserved together.
//
// To the scheduler, a pending group is a task that creates an actor, so the group is served in turn and does not starve. A reserved group
// is that actor. Its worker has no process.
//
// Invariants:
//   - Work runs in a group only after all of its bundles have been reserved.
//   - A removed group has no resources, and no new work starts in it.
//
// The methods that take a context run without the lock, and may block.
type placementGroups struct {
	*shared
	loop      *eventLoop
	recorder  *recorder.Recorder
	status    *nodeStatus
	jobs      *jobTable
	queries   *queryServer
	tasks     *taskTable
	actors    *actorTable
	peers     *peerLinks
	spillback *spillback
	search    *groupSearch

	detached groupRecords
	endJob   func(j *job) // ends the job that holds the links of a detached multi-node group

	byID            map[[16]byte]*placementGroup
	removedDetached []*placementGroup // the removed detached groups that are still listed, the oldest first
}

// placementEnv is the environment key of a group's worker. It differs from the key of every task.
const placementEnv = "\x00placement"

// placementsMax limits the groups of a job that have not been removed. bundlesMax limits the bundles of a group.
const placementsMax, bundlesMax = 10_000, 1 << 14

// groupBytesMax limits the request for a group. The group's description must fit into a frame together with the node of each bundle, which
// takes 18 bytes.
const groupBytesMax = 720 << 10

// placementGroup is this node's record of a placement group.
type placementGroup struct {
	id          [16]byte
	job         *job // the job that created the group; a detached group may outlive it
	info        *mobulav1.PlacementGroupInfo
	pool        *resource.Pool  // the resources of the bundles on this node
	sched       *scheduler.Job  // that of job, unless the group is detached and so has its own
	task        scheduler.Task  // the request for the resources
	lane        *scheduler.Lane // nil until the resources are reserved on this node
	multiNode   *multiNodeGroup // nil unless this node owns the group and places it through the control plane
	created     int64           // when this node created the record, on its clock; 0 for a group that it has adopted
	removed     bool
	detached    bool   // the group outlives its job
	nameVersion uint64 // the version of the key that holds the group's name; 0 if there is no key

	outlivesDriver bool // the group may have been created by work that outlives the driver

	// The fields below are set if a peer owns the group and has reserved some of its bundles on this node.
	partial  bool
	from     *link                      // the link to the owner
	reserved func(*mobulav1.ErrorValue) // sends the reply to the owner's request; nil if no request waits
}

// onQuery handles a query about groups. If later is true, the reply is sent later, and the caller must not send r.
func (pg *placementGroups) onQuery(s *session, q *mobulav1.Query, r *mobulav1.Reply) (later bool) {
	if pg.cfg.Network != nil && pg.peering.queryGroups(pg, s, q, r) {
		return true
	}
	switch k := q.GetKind().(type) {
	case *mobulav1.Query_CreatePlacementGroup:
		if !pg.keepsBundles(s, k.CreatePlacementGroup) {
			r.Error = pg.create(s, k.CreatePlacementGroup)
		}
		if r.Error == nil && s.link != nil {
			pg.answerReserved(s, k.CreatePlacementGroup, r)
			return true
		}
	case *mobulav1.Query_RemovePlacementGroup:
		if len(k.RemovePlacementGroup.GetPlacementGroupId()) != 16 {
			r.Error = badRequest("the id of a placement group has 16 bytes")
			return false
		}
		if p := pg.byID[[16]byte(k.RemovePlacementGroup.GetPlacementGroupId())]; p != nil && p.partial {
			pg.dropBundles(p)
		} else if p != nil {
			pg.remove(p)
		}
	case *mobulav1.Query_ListPlacementGroups:
		pg.list(s, k.ListPlacementGroups, r)
	}
	return false
}

// create adds a group, which stays pending until its resources are free.
func (pg *placementGroups) create(s *session, q *mobulav1.CreatePlacementGroup) *mobulav1.ErrorValue {
	if reason := pg.validate(s, q); reason != "" {
		return badRequest(reason)
	}
	sweepResources(pg.shared)
	total, err := pg.totalShape(q.GetBundles())
	if err != nil {
		return badRequest(fmt.Sprintf("placement group: %v", err))
	}
	p := &placementGroup{id: [16]byte(q.GetPlacementGroupId()), job: s.job, sched: s.job.sched, detached: q.GetDetached(), created: pg.loop.now()}
	p.info = &mobulav1.PlacementGroupInfo{
		PlacementGroupId: p.id[:], Name: q.GetName(), Strategy: q.GetStrategy(), Bundles: q.GetBundles(),
		State: mobulav1.PlacementGroupInfo_STATE_PENDING,
	}
	p.partial, p.from = s.link != nil, s.link
	p.outlivesDriver = s.worker != nil && pg.tasks.runsForDetached(s.worker)
	pg.tasks.noteGroup(s.worker, p)
	pg.byID[p.id] = p
	pg.reportToDriverNode(p)
	pg.detached.save(p)
	if p.detached {
		p.sched = pg.sched.NewJob(p)
		p.sched.SetPriority(s.job.budget.priority)
	}
	if pg.needsManyNodes(s, p, total) {
		pg.placeAcrossNodes(p)
		return nil
	}
	if err := pg.reserve(p, q.GetBundles()); err != nil {
		panic("invariant: valid bundles can be reserved: " + err.Error())
	}
	return nil
}

// totalShape returns the sum of the resources of the bundles.
func (pg *placementGroups) totalShape(bundles []*mobulav1.Bundle) (*resource.Shape, error) {
	pool, err := pg.poolOf(bundles)
	if err != nil {
		return nil, err
	}
	return pg.resources.Shape(pool.Total())
}

func (pg *placementGroups) poolOf(bundles []*mobulav1.Bundle) (*resource.Pool, error) {
	requests := make([]resource.Request, 0, len(bundles))
	for _, b := range bundles {
		requests = append(requests, requestOf(b.GetResources()))
	}
	return pg.resources.NewPool(requests)
}

// reserve asks the scheduler to reserve bundles on this node. onPlaced is called when it has done so.
func (pg *placementGroups) reserve(p *placementGroup, bundles []*mobulav1.Bundle) error {
	pool, err := pg.poolOf(bundles)
	if err != nil {
		return err
	}
	shape, err := pg.resources.Shape(pool.Total())
	if err != nil {
		return err
	}
	p.pool = pool
	spec := scheduler.Spec{Shape: shape, Kind: scheduler.Shared, Env: placementEnv, Actor: true, LocalOnly: true}
	if p.info.GetStrategy() == mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD && len(bundles) > 1 && p.multiNode == nil {
		spec.UnmetConstraint = fmt.Sprintf("each of its %d bundles needs a node of its own, and there is one node", len(bundles))
	}
	spec.UnmetConstraint = cmp.Or(spec.UnmetConstraint, unmetSelector(pg.labels, bundles))
	p.task.Record = p
	p.task.Class = pg.sched.Class(p.sched, spec)
	pg.sched.Submit(&p.task, 0, pg.loop.now())
	return nil
}

// unreserve frees the bundles of a group on this node, or cancels the request for them.
func (pg *placementGroups) unreserve(p *placementGroup) {
	defer pg.status.signalHeartbeat()
	if p.pool != nil {
		p.pool.Close()
	}
	if p.lane != nil {
		pg.sched.ActorGone(p.lane, pg.loop.now())
		p.lane = nil
	} else {
		pg.sched.Cancel(&p.task, pg.loop.now())
	}
	pg.forgetClass(p)
}

// forgetClass frees the scheduler's class of a group, unless another group with the same demand has that class too.
func (pg *placementGroups) forgetClass(p *placementGroup) {
	if p.task.Class == nil {
		return
	}
	for _, other := range pg.byID {
		if other != p && other.task.Class == p.task.Class && (other.lane != nil || other.task.State() != scheduler.Idle) {
			return
		}
	}
	pg.sched.Forget(p.task.Class)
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
		if pg.cfg.Network == nil && q.GetName() != "" && p.info.GetName() == q.GetName() && p.job.namespace == s.job.namespace {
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
		return fmt.Sprintf("the bundles of a placement group take %d bytes, but the limit is %d: use fewer bundles or shorter names", q.SizeVT(), groupBytesMax)
	case own >= placementsMax:
		return fmt.Sprintf("the job already has %d placement groups, which is the limit", own)
	case len(q.GetName()) > pg.limits.name:
		return fmt.Sprintf("name is longer than %d bytes", pg.limits.name)
	case q.GetStrategy() < 1 || q.GetStrategy() > mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD:
		return fmt.Sprintf("placement strategy %d is not known", q.GetStrategy())
	}
	return validateSelectors(q.GetBundles())
}

// onPlaced is called when the scheduler has reserved a group's bundles on this node.
func (pg *placementGroups) onPlaced(p *placementGroup, l *scheduler.Lane) {
	defer pg.status.signalHeartbeat()
	devices := l.Devices()
	pg.sched.Done(&p.task, 0, pg.loop.now())
	if p.removed {
		pg.sched.ActorGone(l, pg.loop.now())
		return
	}
	p.lane = l
	if p.multiNode != nil {
		p.pool.Open(devices)
		pg.onReservedAt(p, pg.id, p.multiNode.Ticket(pg.id), nil)
		return
	}
	if p.reserved != nil {
		p.reserved(nil)
	}
	p.info.State, p.info.Reason = mobulav1.PlacementGroupInfo_STATE_CREATED, ""
	p.info.BundleNodes = slices.Repeat([][]byte{pg.id[:]}, len(p.info.GetBundles()))
	p.pool.Open(devices)
	pg.sched.Tick(pg.loop.now()) // The tasks that waited for the group can run now.
}

// remove stops the tasks and actors in a group, and frees its resources and its name.
func (pg *placementGroups) remove(p *placementGroup) {
	if p.removed {
		return
	}
	p.removed = true
	pg.freeGroupName(p)
	pg.detached.save(p)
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
				death = &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED, Message: gone.GetMessage()} // The actor had already started.
			}
			pg.actors.end(a, death, true)
		}
	}
	for _, t := range pg.tasksIn(p) {
		w := t.worker()
		pg.tasks.stop(t, gone, w == nil || w.isolated) // A shared process may have work from outside the group.
	}
	if p.multiNode != nil {
		pg.apply(p, p.multiNode.Remove())
	} else {
		pg.unreserve(p)
	}
	if p.detached {
		pg.sched.JobGone(p.sched, pg.loop.now())
		pg.keepRemoved(p)
	}
	if p.multiNode != nil && p.multiNode.job != p.job {
		pg.endJob(p.multiNode.job)
		pg.loop.applyLifecycleEffects()
	}
}

// keepRemoved keeps a removed detached group for listings. No job's end deletes such a group, so only the last exitsMax are kept.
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

// removeAllOf removes the groups of a job that has ended, except detached ones.
func (pg *placementGroups) removeAllOf(j *job) {
	for _, p := range pg.byID {
		if p.job == j && !p.detached {
			pg.remove(p)
			delete(pg.byID, p.id)
		}
	}
}

// stopsWithDriver reports whether neither the group nor its creator would outlive the driver.
func (p *placementGroup) stopsWithDriver() bool { return !p.detached && !p.outlivesDriver }

// removeWithDriver removes the groups of a job whose driver has exited, while detached actors may keep the job open. A group stays if an
// actor that outlives the driver runs in it.
func (pg *placementGroups) removeWithDriver(j *job) {
	used := make(map[*placementGroup]bool)
	for a := range pg.actors.values() {
		if a.OutlivesDriver() && a.State() != lifecycle.Dead {
			used[a.tmpl.group] = true
		}
	}
	for _, p := range pg.byID {
		if p.job == j && !p.partial && p.stopsWithDriver() && !used[p] {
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

// removeReservedFor frees the bundles that the peer of a closed link has reserved on this node, except those of detached groups.
func (pg *placementGroups) removeReservedFor(lost *link) {
	for _, p := range pg.byID {
		if p.from == lost && !p.detached {
			pg.remove(p)
			delete(pg.byID, p.id)
		}
	}
}

// visible reports whether a job can find a group without its id. A job finds its own groups, and the detached or named groups of its namespace.
func (p *placementGroup) visible(j *job) bool {
	return p.job == j || (p.detached || p.info.GetName() != "") && p.job.namespace == j.namespace
}

// values yields all groups, including removed ones, in no particular order.
func (pg *placementGroups) values() iter.Seq[*placementGroup] { return maps.Values(pg.byID) }

// list adds the matching groups that this node owns to the reply, and sorts the reply by id.
func (pg *placementGroups) list(s *session, q *mobulav1.ListPlacementGroups, r *mobulav1.Reply) {
	for _, p := range pg.byID {
		found := len(q.GetPlacementGroupId()) == 0 && p.visible(s.job) || string(q.GetPlacementGroupId()) == string(p.id[:])
		if !found || q.GetName() != "" && p.info.GetName() != q.GetName() || p.partial {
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
	if p.multiNode != nil {
		return p.multiNode.reason
	}
	if unmet := p.task.Class.Spec().UnmetConstraint; unmet != "" {
		return unmet
	}
	if short, never := pg.sched.Reason(&p.task); never {
		return "the group can never fit on this node: " + short.String()
	}
	var short []string
	for _, s := range pg.sched.Explain(&p.task, pg.loop.now()).Short {
		short = append(short, s.String())
	}
	if ahead := describeAhead(p.task.Class, p.task.Class.Standby(pg.sched, pg.loop.now()).Ahead); ahead != "" {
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

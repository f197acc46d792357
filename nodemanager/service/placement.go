package service

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/life"
	"github.com/mobula-dev/mobula/nodemanager/resource"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// A placement group is resources that are reserved together. For the scheduler a group that waits for its resources is a task that makes
// an actor, so that it is served in turn and not starved, in a worker that is no process; and one that has them is that actor.

// placementEnv is the environment of the worker that is no process. No environment of a task looks like it.
const placementEnv = "\x00placement"

// placementsMax bounds the groups of a job that were not removed, bundlesMax the bundles of one.
const placementsMax, bundlesMax = 10_000, 1000

// placement is one placement group of this node.
type placement struct {
	id      [16]byte
	job     *job // whose it is; for a detached one whose it was
	info    *mobulav1.PlacementGroupInfo
	pool    *resource.Pool
	sched   *scheduler.Job
	task    scheduler.Task
	lane    *scheduler.Lane // nil until it has its resources here
	span    *span           // nil when all of it is here
	removed bool
	// partial says that another node made the group, and has some of its bundles here.
	partial bool
	// detached says that it outlives its job.
	detached bool
	// errand says that it is another node's, which has some of its bundles here and tells of it.
	errand bool
	// nameVersion is that of the key with its name; 0 without one.
	nameVersion uint64
	// reserved answers the node whose group has some of its bundles here; nil when nobody waits for that.
	reserved func(*mobulav1.ErrorValue)
}

// createPlacement enters a group; it gets its resources when there is room.
func (n *Node) createPlacement(s *session, q *mobulav1.CreatePlacementGroup) *mobulav1.ErrorValue {
	if reason := n.badPlacement(s, q); reason != "" {
		return badRequest(reason)
	}
	whole, err := n.wholeOf(q.GetBundles())
	if err != nil {
		return badRequest(fmt.Sprintf("placement group: %v", err))
	}
	p := &placement{id: [16]byte(q.GetPlacementGroupId()), job: s.job, sched: s.job.sched, detached: q.GetDetached(), errand: s.link != nil}
	p.info = &mobulav1.PlacementGroupInfo{
		PlacementGroupId: p.id[:], Name: q.GetName(), Strategy: q.GetStrategy(), Bundles: q.GetBundles(),
		State: mobulav1.PlacementGroupInfo_STATE_PENDING,
	}
	p.partial = s.link != nil
	n.placements[p.id] = p
	n.tellHome(p)
	if p.detached {
		p.sched = n.sched.NewJob(p)
	}
	if n.spans(s, p, whole) {
		n.spread(p)
		return nil
	}
	if err := n.reserve(p, q.GetBundles()); err != nil {
		panic("invariant: bundles that could be read cannot be reserved: " + err.Error())
	}
	return nil
}

// wholeOf returns what the bundles of a group need together.
func (n *Node) wholeOf(bundles []*mobulav1.Bundle) (*resource.Shape, error) {
	pool, err := n.poolOf(bundles)
	if err != nil {
		return nil, err
	}
	return n.resources.Shape(pool.Whole())
}

func (n *Node) poolOf(bundles []*mobulav1.Bundle) (*resource.Pool, error) {
	requests := make([]resource.Request, 0, len(bundles))
	for _, b := range bundles {
		requests = append(requests, requestOf(b.GetResources()))
	}
	return n.resources.NewPool(requests)
}

// reserve has the scheduler reserve bundles at this node, when there is room.
func (n *Node) reserve(p *placement, bundles []*mobulav1.Bundle) error {
	pool, err := n.poolOf(bundles)
	if err != nil {
		return err
	}
	shape, err := n.resources.Shape(pool.Whole())
	if err != nil {
		return err
	}
	p.pool = pool
	spec := scheduler.Spec{Shape: shape, Kind: scheduler.Shared, Env: placementEnv, Actor: true, Home: true}
	if p.info.GetStrategy() == mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD && len(bundles) > 1 && p.span == nil {
		spec.Unmet = fmt.Sprintf("each of its %d bundles needs a node of its own, and there is one node", len(bundles))
	}
	p.task.Record = p
	p.task.Class = n.sched.Class(p.sched, spec)
	n.sched.Submit(&p.task, 0, n.now)
	return nil
}

// unreserve gives back what this node has reserved, or is about to.
func (n *Node) unreserve(p *placement) {
	defer n.tellReserved()
	if p.pool != nil {
		p.pool.Close()
	}
	if p.lane != nil {
		n.sched.ActorGone(p.lane, n.now)
		p.lane = nil
	} else {
		n.sched.Cancel(&p.task, n.now)
	}
}

// badPlacement says what is wrong with a request for a group, or nothing.
func (n *Node) badPlacement(s *session, q *mobulav1.CreatePlacementGroup) string {
	own := 0
	for _, p := range n.placements {
		if p.removed {
			continue
		}
		if p.job == s.job {
			own++
		}
		if n.cfg.Network == nil && q.GetName() != "" && p.info.GetName() == q.GetName() && p.job.namespace == s.job.namespace {
			return groupNameTaken(q.GetName(), s.job.namespace)
		}
	}
	switch {
	case len(q.GetPlacementGroupId()) != 16:
		return fmt.Sprintf("the id of a placement group has 16 bytes, not %d", len(q.GetPlacementGroupId()))
	case n.placements[[16]byte(q.GetPlacementGroupId())] != nil:
		return "the placement group exists already"
	case len(q.GetBundles()) == 0 || len(q.GetBundles()) > bundlesMax:
		return fmt.Sprintf("a placement group has 1 to %d bundles, not %d", bundlesMax, len(q.GetBundles()))
	case own >= placementsMax:
		return fmt.Sprintf("the job has %d placement groups", own)
	case len(q.GetName()) > n.limits.name:
		return fmt.Sprintf("name is longer than %d bytes", n.limits.name)
	case q.GetStrategy() < 1 || q.GetStrategy() > mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD:
		return fmt.Sprintf("placement strategy %d is not known", q.GetStrategy())
	}
	return ""
}

func groupNameTaken(name, namespace string) string {
	return fmt.Sprintf("a placement group with the name %q exists in namespace %q", name, namespace)
}

func badRequest(reason string) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, Message: reason}
}

// requestOf sorts resources by name into a request.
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

// placed opens a group whose resources were taken.
func (n *Node) placed(p *placement, l *scheduler.Lane) {
	defer n.tellReserved()
	devices := l.Devices()
	n.sched.Done(&p.task, 0, n.now)
	if p.removed {
		n.sched.ActorGone(l, n.now)
		return
	}
	p.lane = l
	if p.span != nil {
		p.pool.Open(devices)
		n.partReserved(p, p.span.round, n.id, nil, nil)
		return
	}
	if p.reserved != nil {
		p.reserved(nil)
	}
	p.info.State, p.info.Reason = mobulav1.PlacementGroupInfo_STATE_CREATED, ""
	p.info.BundleNodes = slices.Repeat([][]byte{n.id[:]}, len(p.info.GetBundles()))
	p.pool.Open(devices)
	n.sched.Tick(n.now) // what waited for it may run
}

// removePlacement gives a group's resources back and ends what is inside.
func (n *Node) removePlacement(p *placement) {
	if p.removed {
		return
	}
	p.removed = true
	n.freeGroupName(p)
	p.info.State, p.info.Reason, p.info.BundleNodes = mobulav1.PlacementGroupInfo_STATE_REMOVED, "", nil
	gone := n.placementGone(p)
	refused := proto.CloneOf(gone)
	refused.Execution = mobulav1.Execution_EXECUTION_NOT_EXECUTED
	for _, j := range n.jobs {
		for _, t := range j.templates {
			if t.group == p {
				t.refused = refused // what is submitted from now on
			}
		}
	}
	for _, aid := range sortedIDs(n.actors) {
		if a := n.actors[aid]; a.tmpl.group == p {
			death := gone
			if a.State() != life.Creating {
				death = &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED, Message: gone.GetMessage()} // it was placed, and has lived
			}
			n.endActor(a, death, true)
		}
	}
	for _, t := range n.tasksIn(p) {
		n.stopTask(t, gone, true)
	}
	if p.span != nil {
		n.unreserveAt(p, append([]id.Node{n.id}, slices.Collect(maps.Keys(p.span.links))...))
	} else {
		n.unreserve(p)
	}
	if p.detached {
		n.sched.JobGone(p.sched, n.now)
	}
	if p.span != nil && p.span.job != p.job {
		n.endJob(p.span.job)
		n.carry()
	}
}

// tasksIn returns the tasks that were to run in a group and have not ended, in the order of their ids.
func (n *Node) tasksIn(p *placement) []*task {
	var tasks []*task
	for _, j := range n.jobs {
		tasks = append(tasks, j.unfinished(func(c *scheduler.Class) bool {
			t := j.numbered[uint32(c.Spec().Function)]
			return t != nil && t.group == p && c.Spec().Env != placementEnv
		})...)
	}
	slices.SortFunc(tasks, byID)
	return tasks
}

func (n *Node) placementGone(p *placement) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_PLACEMENT_GROUP_REMOVED,
		Message:   fmt.Sprintf("the placement group %x, in which it was to run, was removed", p.id),
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
	}
}

// endPlacements removes the groups of a job that has ended, but for detached ones.
func (n *Node) endPlacements(j *job) {
	for _, p := range n.placements {
		if p.job == j && !p.detached {
			n.removePlacement(p)
			delete(n.placements, p.id)
		}
	}
}

// visible reports whether a job may use a group: its own, or one of its namespace that outlives jobs or has a name. Of a part its maker decides that.
func (p *placement) visible(j *job) bool {
	return p.job == j || (p.detached || p.partial || p.info.GetName() != "") && p.job.namespace == j.namespace
}

// listPlacements answers with groups in the order of their ids.
func (n *Node) listPlacements(s *session, q *mobulav1.ListPlacementGroups, r *mobulav1.Reply) {
	for _, p := range n.placements {
		byID := len(q.GetPlacementGroupId()) == 0 || string(q.GetPlacementGroupId()) == string(p.id[:])
		if !byID || q.GetName() != "" && p.info.GetName() != q.GetName() || !p.visible(s.job) {
			continue
		}
		r.PlacementGroups = append(r.PlacementGroups, n.placementInfo(p))
	}
	slices.SortFunc(r.PlacementGroups, func(a, b *mobulav1.PlacementGroupInfo) int {
		return cmp.Compare(string(a.GetPlacementGroupId()), string(b.GetPlacementGroupId()))
	})
}

// placementInfo says what is known of a group.
func (n *Node) placementInfo(p *placement) *mobulav1.PlacementGroupInfo {
	info := proto.CloneOf(p.info)
	if info.GetState() == mobulav1.PlacementGroupInfo_STATE_PENDING {
		info.Reason = n.whyPending(p)
	}
	return info
}

func (n *Node) whyPending(p *placement) string {
	if p.span != nil {
		return p.span.reason
	}
	if unmet := p.task.Class.Spec().Unmet; unmet != "" {
		return unmet
	}
	if short, never := n.sched.Reason(&p.task); never {
		return "this node cannot have it: " + short.String()
	}
	var short []string
	for _, s := range n.sched.Explain(&p.task, n.now).Short {
		short = append(short, s.String())
	}
	return strings.Join(short, "; ")
}

// queryPlacement answers the queries on groups.
func (n *Node) queryPlacement(s *session, q *mobulav1.Query, r *mobulav1.Reply) (later bool) {
	if n.queryGroups(s, q, r) {
		return true
	}
	switch k := q.GetKind().(type) {
	case *mobulav1.Query_CreatePlacementGroup:
		if r.Error = n.createPlacement(s, k.CreatePlacementGroup); r.Error == nil && s.link != nil {
			n.answerReserved(s, n.placements[[16]byte(k.CreatePlacementGroup.GetPlacementGroupId())], r)
			return true
		}
	case *mobulav1.Query_RemovePlacementGroup:
		if len(k.RemovePlacementGroup.GetPlacementGroupId()) != 16 {
			r.Error = badRequest("the id of a placement group has 16 bytes")
			return false
		}
		if p := n.placements[[16]byte(k.RemovePlacementGroup.GetPlacementGroupId())]; p != nil && p.visible(s.job) {
			n.removePlacement(p)
			if p.partial { // it may come again
				delete(n.placements, p.id)
			}
		}
	case *mobulav1.Query_ListPlacementGroups:
		n.listPlacements(s, k.ListPlacementGroups, r)
	}
	return false
}

package service

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/bundleplan"
	"github.com/mobula-dev/mobula/nodemanager/resource"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// reservation is a request for some bundles of a group on this node, and then the resources that they hold.
type reservation struct {
	group   *placementGroup
	bundles []uint32        // their indexes; nil for all
	task    scheduler.Task  // the request to the scheduler
	lane    *scheduler.Lane // nil until the resources are reserved
	pool    *resource.Pool  // the other bundles are empty in it
	freed   bool
	answer  func(refusal string) // gets the outcome, in a cluster; nil once it has been called
}

// groupShare is the scheduler's job for those groups of a job that may outlast the job on this node. They share it, so
// that a job with many groups gets no more turns than a job with one.
type groupShare struct {
	sched  *scheduler.Job
	groups int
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

// fitsHere reports whether the strategy allows all bundles of a group on one node, and this node matches their
// selectors and has room for them now.
func (pg *placementGroups) fitsHere(p *placementGroup) bool {
	strategy, bundles := p.info.GetStrategy(), p.info.GetBundles()
	apart := strategy == mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_SPREAD ||
		strategy == mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD
	total, err := pg.totalShape(bundles)
	return err == nil && (len(bundles) == 1 || !apart) && unmetSelector(pg.labels, bundles) == "" &&
		pg.sched.Ledger().Fits(total)
}

// reserveAll asks the scheduler for all bundles of a group, on a node without peers. The request waits for as long as
// it takes.
func (pg *placementGroups) reserveAll(p *placementGroup) {
	unmet, bundles := "", p.info.GetBundles()
	if p.info.GetStrategy() == mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD &&
		len(bundles) > 1 {
		unmet = fmt.Sprintf("each of its %d bundles needs a node of its own, and there is one node", len(bundles))
	}
	p.reservation = &reservation{group: p}
	// Only a recorded group can fail, because add has checked the bundles of a new one.
	if err := pg.reserve(p.reservation, bundles, unmet); err != nil {
		pg.log.Warn("cannot reserve a detached placement group again", "error", err)
		pg.remove(p)
		return
	}
	p.pool = p.reservation.pool
}

// reserveFor asks the scheduler for the bundles with these indexes. In a later event, answer gets "" or the reason why
// they are not reserved. It is not called after unreserve. The bundles wait for reserveTimeout, and up to waitNs while
// running tasks will make room for them.
func (pg *placementGroups) reserveFor(p *placementGroup, indexes []uint32, waitNs int64, answer func(refusal string)) {
	bundles := slices.Repeat([]*mobulav1.Bundle{{}}, len(p.info.GetBundles())) // The bundles of other nodes are empty.
	for _, i := range indexes {
		bundles[i] = p.info.GetBundles()[i]
	}
	sweepResources(pg.shared)
	x, deadline := &reservation{group: p, bundles: indexes, answer: answer},
		pg.loop.now()+min(waitNs, bundleplan.WaitMaxNs)
	p.reservation = x
	err := pg.reserve(x, bundles, "")
	var check func()
	check = func() {
		switch {
		case x.freed || x.answer == nil || pg.loop.closing():
		case err != nil:
			pg.unreserve(p)
			answer(err.Error())
		case pg.loop.now() < deadline && x.task.Class.HasTurn(pg.sched):
			time.AfterFunc(pg.limits.reserve, func() { pg.loop.locked(check) })
		default:
			pg.unreserve(p)
			answer(notReserved)
		}
	}
	time.AfterFunc(pg.limits.reserve, func() { pg.loop.locked(check) })
}

// reserve asks the scheduler to reserve bundles on this node. onPlaced is called when it has done so. unmet may say why
// it never will.
func (pg *placementGroups) reserve(x *reservation, bundles []*mobulav1.Bundle, unmet string) error {
	pool, err := pg.poolOf(bundles)
	if err != nil {
		return err
	}
	shape, err := pg.resources.Shape(pool.Total())
	if err != nil {
		return err
	}
	p := x.group
	if p.sched == nil {
		p.sched = pg.joinShare(p)
	}
	x.pool = pool
	spec := scheduler.Spec{Shape: shape, Kind: scheduler.Shared, Env: placementEnv, Actor: true, LocalOnly: true}
	spec.UnmetConstraint = cmp.Or(unmet, unmetSelector(pg.labels, bundles))
	x.task.Record = x
	x.task.Class = pg.sched.Class(p.sched, spec)
	pg.sched.Submit(&x.task, 0, pg.loop.now())
	return nil
}

// joinShare returns the scheduler's job of a group's share.
func (pg *placementGroups) joinShare(p *placementGroup) *scheduler.Job {
	share := pg.shares[p.job.id]
	if share == nil {
		share = &groupShare{}
		share.sched, pg.shares[p.job.id] = pg.sched.NewJob(share), share
		share.sched.SetPriority(p.job.budget.priority)
	}
	share.groups++
	return share.sched
}

// leaveShare reverses joinShare, if it was called.
func (pg *placementGroups) leaveShare(p *placementGroup) {
	share := pg.shares[p.job.id]
	if share == nil || share.sched != p.sched {
		return
	}
	if share.groups--; share.groups == 0 {
		delete(pg.shares, p.job.id)
		pg.sched.JobGone(share.sched, pg.loop.now())
	}
}

// keepReservation lets work use the bundles of the latest request, in addition to those that were ready before.
func (pg *placementGroups) keepReservation(p *placementGroup) {
	x := p.reservation
	if x == nil {
		return
	}
	if p.reservation, p.kept = nil, append(p.kept, x); p.pool == nil {
		p.pool = x.pool
		return
	}
	p.pool.Take(x.pool, x.bundles)
	pg.sched.Tick(pg.loop.now()) // The tasks that may use any bundle have more room now.
}

// unreserve frees the bundles of the latest request, or cancels it. It does nothing if they are kept.
func (pg *placementGroups) unreserve(p *placementGroup) {
	if x := p.reservation; x != nil {
		p.reservation = nil
		pg.free(x)
	}
}

// freeBundles frees all that a group has on this node.
func (pg *placementGroups) freeBundles(p *placementGroup) {
	pg.unreserve(p)
	for _, x := range p.kept {
		pg.free(x)
	}
	p.kept = nil
	pg.leaveShare(p)
}

// free gives the resources of a reservation back. It also frees the scheduler's class, unless another reservation has
// the same demand.
func (pg *placementGroups) free(x *reservation) {
	if x.freed = true; x.pool == nil {
		return
	}
	defer pg.status.signalHeartbeat()
	if x.pool.Close(); x.lane != nil {
		pg.sched.ActorGone(x.lane, pg.loop.now())
	} else {
		pg.sched.Cancel(&x.task, pg.loop.now())
	}
	sameClass := func(other *reservation) bool {
		return other != nil && !other.freed && other.task.Class == x.task.Class
	}
	for _, p := range pg.byID {
		if sameClass(p.reservation) || slices.ContainsFunc(p.kept, sameClass) {
			return
		}
	}
	pg.sched.Forget(x.task.Class)
}

// onPlaced is called when the scheduler has reserved some bundles on this node.
func (pg *placementGroups) onPlaced(x *reservation, l *scheduler.Lane) {
	defer pg.status.signalHeartbeat()
	devices := l.Devices()
	pg.sched.Done(&x.task, 0, pg.loop.now())
	if x.freed {
		pg.sched.ActorGone(l, pg.loop.now())
		return
	}
	x.lane = l
	x.pool.Open(devices)
	if answer := x.answer; answer != nil {
		x.answer = nil
		answer("")
		return
	}
	info := x.group.info
	info.State, info.Reason = mobulav1.PlacementGroupInfo_STATE_CREATED, ""
	info.BundleNodes = slices.Repeat([][]byte{pg.id[:]}, len(info.GetBundles()))
	pg.sched.Tick(pg.loop.now()) // The tasks that waited for the group can run now.
}

package execution

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// groupShare is the scheduler's job for those groups of a job that may outlast the job on this node. They share it, so
// that a job with many groups gets no more turns than a job with one.
type groupShare struct {
	sched  *scheduler.Job
	groups int
}

// TotalShape returns the sum of the resources of the bundles.
func (gt *GroupTable) TotalShape(bundles []*mobulav1.Bundle) (*resource.Shape, error) {
	pool, err := gt.PoolOf(bundles)
	if err != nil {
		return nil, err
	}
	return gt.Resources.Shape(pool.Total())
}

// PoolOf returns a pool that has the resources of the bundles.
func (gt *GroupTable) PoolOf(bundles []*mobulav1.Bundle) (*resource.Pool, error) {
	requests := make([]resource.Request, 0, len(bundles))
	for _, b := range bundles {
		requests = append(requests, requestOf(b.GetResources()))
	}
	return gt.Resources.NewPool(requests)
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

// FitsHere reports whether the strategy allows all bundles of a group on one node, and this node matches their
// selectors and has room for them now.
func (gt *GroupTable) FitsHere(p *kernel.Group) bool {
	strategy, bundles := p.Info.GetStrategy(), p.Info.GetBundles()
	apart := strategy == mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_SPREAD ||
		strategy == mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD
	total, err := gt.TotalShape(bundles)
	return err == nil && (len(bundles) == 1 || !apart) && unmetSelector(gt.Labels, bundles) == "" &&
		gt.Sched.Ledger().Fits(total)
}

// ReserveAll asks the scheduler for all bundles of a group, on a node without peers. The request waits for as long as
// it takes.
func (gt *GroupTable) ReserveAll(p *kernel.Group) {
	unmet, bundles := "", p.Info.GetBundles()
	if p.Info.GetStrategy() == mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD &&
		len(bundles) > 1 {
		unmet = fmt.Sprintf("each of its %d bundles needs a node of its own, and there is one node", len(bundles))
	}
	p.Reservation = &kernel.Reservation{Group: p}
	// Only a recorded group can fail, because Add has checked the bundles of a new one.
	if err := gt.reserve(p.Reservation, bundles, unmet); err != nil {
		gt.Log.Warn("cannot reserve a detached placement group again", "error", err)
		gt.Remove(p)
		return
	}
	p.Pool = p.Reservation.Pool
}

// notReserved is the answer of a node whose bundles have waited for too long.
const notReserved = "the resources did not become free in time"

// ReserveFor asks the scheduler for the bundles with these indexes. In a later event, answer gets "" or the reason why
// they are not reserved. It is not called after Unreserve. The bundles wait for Limits.Reserve, and up to waitNs
// while running tasks will make room for them.
func (gt *GroupTable) ReserveFor(p *kernel.Group, indexes []uint32, waitNs int64, answer func(refusal string)) {
	bundles := slices.Repeat([]*mobulav1.Bundle{{}}, len(p.Info.GetBundles())) // The bundles of other nodes are empty.
	for _, i := range indexes {
		bundles[i] = p.Info.GetBundles()[i]
	}
	kernel.SweepResources(gt.Shared)
	x := &kernel.Reservation{Group: p, Bundles: indexes, Answer: answer}
	deadline := gt.Loop.Now() + waitNs
	p.Reservation = x
	err := gt.reserve(x, bundles, "")
	var check func()
	check = func() {
		switch {
		case x.Freed || x.Answer == nil || gt.Loop.Closing():
		case err != nil:
			gt.Unreserve(p)
			answer(err.Error())
		case gt.Loop.Now() < deadline && x.Task.Class.HasTurn(gt.Sched):
			time.AfterFunc(gt.Limits.Reserve, func() { gt.Loop.Locked(check) })
		default:
			gt.Unreserve(p)
			answer(notReserved)
		}
	}
	time.AfterFunc(gt.Limits.Reserve, func() { gt.Loop.Locked(check) })
}

// reserve asks the scheduler to reserve bundles on this node. OnPlaced is called when it has done so. unmet may say why
// it never will.
func (gt *GroupTable) reserve(x *kernel.Reservation, bundles []*mobulav1.Bundle, unmet string) error {
	pool, err := gt.PoolOf(bundles)
	if err != nil {
		return err
	}
	shape, err := gt.Resources.Shape(pool.Total())
	if err != nil {
		return err
	}
	p := x.Group
	if p.Sched == nil {
		p.Sched = gt.joinShare(p)
	}
	x.Pool = pool
	spec := scheduler.Spec{Shape: shape, Kind: scheduler.Shared, Env: kernel.GroupEnv, Actor: true, LocalOnly: true}
	spec.UnmetConstraint = cmp.Or(unmet, unmetSelector(gt.Labels, bundles))
	x.Task.Record = x
	x.Task.Class = gt.Sched.Class(p.Sched, spec)
	gt.Sched.Submit(&x.Task, 0, gt.Loop.Now())
	return nil
}

// joinShare returns the scheduler's job of a group's share.
func (gt *GroupTable) joinShare(p *kernel.Group) *scheduler.Job {
	share := gt.shares[p.Job.ID]
	if share == nil {
		share = &groupShare{}
		share.sched, gt.shares[p.Job.ID] = gt.Sched.NewJob(share), share
		share.sched.SetPriority(p.Job.Budget.Priority)
	}
	share.groups++
	return share.sched
}

// leaveShare reverses joinShare, if it was called.
func (gt *GroupTable) leaveShare(p *kernel.Group) {
	share := gt.shares[p.Job.ID]
	if share == nil || share.sched != p.Sched {
		return
	}
	if share.groups--; share.groups == 0 {
		delete(gt.shares, p.Job.ID)
		gt.Sched.JobGone(share.sched, gt.Loop.Now())
	}
}

// KeepReservation lets work use the bundles of the latest request, in addition to those that were ready before.
func (gt *GroupTable) KeepReservation(p *kernel.Group) {
	x := p.Reservation
	if x == nil {
		return
	}
	if p.Reservation, p.Kept = nil, append(p.Kept, x); p.Pool == nil {
		p.Pool = x.Pool
		return
	}
	p.Pool.Take(x.Pool, x.Bundles)
	gt.Sched.Tick(gt.Loop.Now()) // The tasks that may use any bundle have more room now.
}

// Unreserve frees the bundles of the latest request, or cancels it. It does nothing if they are kept.
func (gt *GroupTable) Unreserve(p *kernel.Group) {
	if x := p.Reservation; x != nil {
		p.Reservation = nil
		gt.free(x)
	}
}

// GiveUpIfUnused frees the ready bundles that a group has on this node, and reports whether it has done so. It keeps
// them while they have work, or while further bundles are being reserved here. The caller must route the group's work
// again.
func (gt *GroupTable) GiveUpIfUnused(p *kernel.Group) bool {
	if len(p.Kept) == 0 || p.Reservation != nil || gt.hasWorkIn(p.Pool) {
		return false
	}
	for _, x := range p.Kept {
		gt.free(x)
	}
	p.Kept, p.Pool, p.HasGivenUp = nil, nil, true
	return true
}

// hasWorkIn reports whether a task or an actor runs in the bundles of a pool, or is queued for them. Work that
// still waits for its arguments does not count, because those may have to come from a bundle that was lost.
func (gt *GroupTable) hasWorkIn(pool *resource.Pool) bool {
	inPool := func(c *scheduler.Class) bool { return c != nil && c.Spec().Pool == pool }
	hasArguments := func(t *scheduler.Task) bool { return t.State() != scheduler.Waiting }
	for a := range gt.actors.Values() {
		if !a.Remote() && !a.IsAway() && a.State() != lifecycle.Dead && inPool(a.Template.Class) &&
			(a.State() == lifecycle.Alive || hasArguments(&a.CreationTask().Sched)) {
			return true
		}
	}
	for _, j := range gt.jobs.All() {
		if slices.ContainsFunc(j.Sched.Tasks(inPool), hasArguments) {
			return true
		}
	}
	return false
}

// freeBundles frees all that a group has on this node.
func (gt *GroupTable) freeBundles(p *kernel.Group) {
	gt.Unreserve(p)
	for _, x := range p.Kept {
		gt.free(x)
	}
	p.Kept = nil
	gt.leaveShare(p)
}

// free gives the resources of a reservation back. It also frees the scheduler's class, unless another reservation has
// the same demand.
func (gt *GroupTable) free(x *kernel.Reservation) {
	if x.Freed = true; x.Pool == nil {
		return
	}
	defer gt.status.SignalHeartbeat()
	if x.Pool.Close(); x.Lane != nil {
		gt.Sched.ActorGone(x.Lane, gt.Loop.Now())
	} else {
		gt.Sched.Cancel(&x.Task, gt.Loop.Now())
	}
	sameClass := func(other *kernel.Reservation) bool {
		return other != nil && !other.Freed && other.Task.Class == x.Task.Class
	}
	for _, p := range gt.byID {
		if sameClass(p.Reservation) || slices.ContainsFunc(p.Kept, sameClass) {
			return
		}
	}
	gt.Sched.Forget(x.Task.Class)
}

// OnPlaced is called when the scheduler has reserved some bundles on this node.
func (gt *GroupTable) OnPlaced(x *kernel.Reservation, l *scheduler.Lane) {
	defer gt.status.SignalHeartbeat()
	devices := l.Devices()
	gt.Sched.Done(&x.Task, 0, gt.Loop.Now())
	if x.Freed {
		gt.Sched.ActorGone(l, gt.Loop.Now())
		return
	}
	x.Lane = l
	x.Pool.Open(devices)
	if answer := x.Answer; answer != nil {
		x.Answer = nil
		answer("")
		return
	}
	info := x.Group.Info
	info.State, info.Reason = mobulav1.PlacementGroupInfo_STATE_CREATED, ""
	info.BundleNodes = slices.Repeat([][]byte{gt.ID[:]}, len(info.GetBundles()))
	gt.Sched.Tick(gt.Loop.Now()) // The tasks that waited for the group can run now.
}

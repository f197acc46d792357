package service

import (
	"context"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// at gives a template an affinity to a node.
func at(node id.Node, soft bool) func(*mobulav1.Template) {
	return options(func(o *mobulav1.Options) {
		o.SchedulingStrategy = &mobulav1.SchedulingStrategy{Kind: &mobulav1.SchedulingStrategy_NodeAffinity_{
			NodeAffinity: &mobulav1.SchedulingStrategy_NodeAffinity{NodeId: node[:], Soft: soft},
		}}
	})
}

func TestATaskRunsOnTheNodeOfItsAffinity(t *testing.T) {
	t.Parallel()
	for name, soft := range map[string]bool{"only there": false, "preferably there": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				here, there := openTwo(t)
				d := here.driver()
				c := d.submit(d.template(aFunction, at(there.n.id, soft)))
				far := there.worker()
				far.done(far.executes(c), "there")
				if got := d.result(c, 0); got != "there" {
					t.Errorf("result is %q", got)
				}
				d.goodbye()
				here.quiescent()
				there.quiescent()
			})
		})
	}
}

func TestATaskWithAffinityToADeadNodeRunsLocallyOrFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, _ := openTwo(t)
		d := here.driver()
		nowhere := id.Node{9}
		c := d.submit(d.template(aFunction, at(nowhere, true)))
		near := here.worker()
		near.done(near.executes(c), "here")
		if got := d.result(c, 0); got != "here" {
			t.Errorf("result is %q", got)
		}
		f := d.template(aFunction, at(nowhere, false))
		for range 2 {
			if e := d.failure(d.submit(f),
				mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE); e.GetExecution() != notExecuted {
				t.Errorf("%v", e)
			}
		}
		d.goodbye()
		here.quiescent()
	})
}

func TestTasksAreSpread(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openTwo(t)
		d := here.driver()
		f := d.template(aFunction, options(func(o *mobulav1.Options) {
			o.SchedulingStrategy = &mobulav1.SchedulingStrategy{Kind: &mobulav1.SchedulingStrategy_Spread{Spread: true}}
		}))
		a, b := d.submit(f), d.submit(f)
		far, near := there.worker(), here.worker()
		far.done(far.execute(), "there")
		near.done(near.execute(), "here")
		got := d.results(a, b)
		if got[a.GetSequence()] == got[b.GetSequence()] {
			t.Errorf("both ran %v", got)
		}
		d.goodbye()
		here.quiescent()
		there.quiescent()
	})
}

func TestSpreadTasksRunOnlyOnNodesWithTheirResources(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openBoth(t)
		d := here.driver()
		f := d.template(aFunction, only("near"), options(func(o *mobulav1.Options) {
			o.SchedulingStrategy = &mobulav1.SchedulingStrategy{Kind: &mobulav1.SchedulingStrategy_Spread{Spread: true}}
		}))
		calls := []call{d.submit(f), d.submit(f), d.submit(f)}
		near := here.worker()
		for range calls {
			near.done(near.execute(), "here")
		}
		for sequence, got := range d.results(calls...) {
			if got != "here" {
				t.Errorf("task %d ran %q", sequence, got)
			}
		}
		d.goodbye()
		here.quiescent()
		there.quiescent()
	})
}

// PlaceBundles implements mobulav1.ControlPlaneServiceClient. It places bundles in round-robin order, starting with the
// caller's node.
func (c *control) PlaceBundles(
	_ context.Context, r *mobulav1.PlaceBundlesRequest, _ ...grpc.CallOption,
) (*mobulav1.PlaceBundlesResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	nodes := append([]id.Node{id.Node(r.GetFrom().GetNodeId())}, c.others...)
	resp := new(mobulav1.PlaceBundlesResponse)
	for i := range r.GetBundles() {
		resp.Rooms = append(resp.Rooms,
			&mobulav1.Room{Ref: &mobulav1.NodeRef{NodeId: nodes[i%len(nodes)][:], Epoch: 1}})
	}
	return resp, nil
}

func TestATaskThatFitsNoBundleOfAMultiNodeGroupFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, _ := openTwo(t)
		d := here.driver()
		gid, e := d.group(1, func(q *mobulav1.CreatePlacementGroup) {
			q.Strategy = mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD
		}, 1, 1)
		if e != nil {
			t.Fatal(e)
		}
		twoCPUs := options(func(o *mobulav1.Options) { o.NumCpus = new(2 * int64(unit)) })
		for _, bundle := range []int32{-1, 0, 1} {
			d.failure(d.submit(d.template(aFunction, inGroup(gid, bundle), twoCPUs)),
				mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE)
		}
	})
}

func TestAMultiNodeGroupRunsTasksOnEachNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openTwo(t)
		d := here.driver()
		gid, e := d.group(1, func(q *mobulav1.CreatePlacementGroup) {
			q.Strategy = mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD
		}, 1, 1)
		if e != nil {
			t.Fatal(e)
		}
		second := d.submit(d.template(aFunction, inGroup(gid, 1)))
		far := there.worker()
		far.done(far.executes(second), "there")
		if got := d.result(second, 0); got != "there" {
			t.Errorf("result is %q", got)
		}
		first := d.submit(d.template(aFunction, inGroup(gid, 0)))
		near := here.worker()
		near.done(near.executes(first), "here")
		if got := d.result(first, 0); got != "here" {
			t.Errorf("result is %q", got)
		}
		either := d.template(aFunction, inGroup(gid, -1))
		a, b := d.submit(either), d.submit(either) // together they fill the group
		x, y := near.execute(), far.execute()
		near.done(x, "one")
		far.done(y, "other")
		if got := d.results(a, b); got[a.GetSequence()] == got[b.GetSequence()] {
			t.Errorf("results are %v", got)
		}
		info := d.groups(&mobulav1.ListPlacementGroups{})[0]
		if info.GetState() != groupCreated || len(info.GetBundleNodes()) != 2 ||
			string(info.GetBundleNodes()[1]) != string(there.n.id[:]) {
			t.Errorf("%v", info)
		}
		d.ungroup(gid)
		wait.UntilMet(t, func() string {
			there.n.loop.mu.Lock()
			defer there.n.loop.mu.Unlock()
			if len(there.n.groups.byID) > 0 {
				return "the other node keeps its bundles"
			}
			return ""
		})
		d.goodbye()
		here.quiescent()
		there.quiescent()
	})
}

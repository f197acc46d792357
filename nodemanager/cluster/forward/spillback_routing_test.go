package forward_test

import (
	"slices"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// at gives a template an affinity to a node.
func at(node id.Node, soft bool) func(*mobulav1.Template) {
	return nodetest.Options(func(o *mobulav1.Options) {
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
				here, there := nodetest.OpenTwo(t)
				d := here.Driver()
				c := d.Submit(d.Template(nodetest.AFunction, at(there.N.ID, soft)))
				far := there.Worker()
				far.Done(far.Executes(c), "there")
				if got := d.Result(c, 0); got != "there" {
					t.Errorf("result is %q", got)
				}
				d.Goodbye()
				here.Quiescent()
				there.Quiescent()
			})
		})
	}
}

func TestATaskWithAffinityToADeadNodeRunsLocallyOrFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, _ := nodetest.OpenTwo(t)
		d := here.Driver()
		nowhere := id.Node{9}
		c := d.Submit(d.Template(nodetest.AFunction, at(nowhere, true)))
		near := here.Worker()
		near.Done(near.Executes(c), "here")
		if got := d.Result(c, 0); got != "here" {
			t.Errorf("result is %q", got)
		}
		f := d.Template(nodetest.AFunction, at(nowhere, false))
		for range 2 {
			if e := d.Failure(d.Submit(f),
				mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE); e.GetExecution() != nodetest.NotExecuted {
				t.Errorf("%v", e)
			}
		}
		d.Goodbye()
		here.Quiescent()
	})
}

func TestTasksAreSpread(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t)
		d := here.Driver()
		f := d.Template(nodetest.AFunction, nodetest.Options(func(o *mobulav1.Options) {
			o.SchedulingStrategy = &mobulav1.SchedulingStrategy{Kind: &mobulav1.SchedulingStrategy_Spread{Spread: true}}
		}))
		a, b := d.Submit(f), d.Submit(f)
		far, near := there.Worker(), here.Worker()
		far.Done(far.Execute(), "there")
		near.Done(near.Execute(), "here")
		got := d.Results(a, b)
		if got[a.GetSequence()] == got[b.GetSequence()] {
			t.Errorf("both ran %v", got)
		}
		d.Goodbye()
		here.Quiescent()
		there.Quiescent()
	})
}

func TestTheFirstSpreadTasksWaitUntilTheJobIsConnectedToAllNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenThreeNodes(t)
		c.Start("middle")
		listNodes := c.Nodes["origin"].Control.Hold()
		f := c.D.Template(nodetest.AFunction, nodetest.NoCPU, nodetest.Options(func(o *mobulav1.Options) {
			o.SchedulingStrategy = &mobulav1.SchedulingStrategy{Kind: &mobulav1.SchedulingStrategy_Spread{Spread: true}}
		}))
		for range c.Nodes {
			c.D.Submit(f)
		}
		synctest.Wait()
		c.Worker("middle").Silence()
		listNodes()
		for node := range c.Nodes {
			c.Worker(node).Execute()
		}
		c.End()
	})
}

func TestSpreadTasksRunOnlyOnNodesWithTheirResources(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenBoth(t)
		d := here.Driver()
		f := d.Template(nodetest.AFunction, nodetest.Only("near"), nodetest.Options(func(o *mobulav1.Options) {
			o.SchedulingStrategy = &mobulav1.SchedulingStrategy{Kind: &mobulav1.SchedulingStrategy_Spread{Spread: true}}
		}))
		calls := []nodetest.Call{d.Submit(f), d.Submit(f), d.Submit(f)}
		near := here.Worker()
		for range calls {
			near.Done(near.Execute(), "here")
		}
		for sequence, got := range d.Results(calls...) {
			if got != "here" {
				t.Errorf("task %d ran %q", sequence, got)
			}
		}
		d.Goodbye()
		here.Quiescent()
		there.Quiescent()
	})
}

func TestATaskThatFitsNoBundleOfAMultiNodeGroupFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, _ := nodetest.OpenTwo(t)
		d := here.Driver()
		gid, e := d.Group(1, func(q *mobulav1.CreatePlacementGroup) {
			q.Strategy = mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD
		}, 1, 1)
		if e != nil {
			t.Fatal(e)
		}
		twoCPUs := nodetest.Options(func(o *mobulav1.Options) { o.NumCpus = new(2 * int64(kernel.Unit)) })
		for _, bundle := range []int32{-1, 0, 1} {
			d.Failure(d.Submit(d.Template(nodetest.AFunction, nodetest.InGroup(gid, bundle), twoCPUs)),
				mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE)
		}
	})
}

func TestAMultiNodeGroupRunsTasksOnEachNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t)
		d := here.Driver()
		gid, e := d.Group(1, func(q *mobulav1.CreatePlacementGroup) {
			q.Strategy = mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD
		}, 1, 1)
		if e != nil {
			t.Fatal(e)
		}
		second := d.Submit(d.Template(nodetest.AFunction, nodetest.InGroup(gid, 1)))
		far := there.Worker()
		far.Done(far.Executes(second), "there")
		if got := d.Result(second, 0); got != "there" {
			t.Errorf("result is %q", got)
		}
		first := d.Submit(d.Template(nodetest.AFunction, nodetest.InGroup(gid, 0)))
		near := here.Worker()
		near.Done(near.Executes(first), "here")
		if got := d.Result(first, 0); got != "here" {
			t.Errorf("result is %q", got)
		}
		either := d.Template(nodetest.AFunction, nodetest.InGroup(gid, -1))
		a, b := d.Submit(either), d.Submit(either) // together they fill the group
		x, y := near.Execute(), far.Execute()
		near.Done(x, "one")
		far.Done(y, "other")
		if got := d.Results(a, b); got[a.GetSequence()] == got[b.GetSequence()] {
			t.Errorf("results are %v", got)
		}
		info := d.Groups(&mobulav1.ListPlacementGroups{})[0]
		if info.GetState() != nodetest.GroupCreated || len(info.GetBundleNodes()) != 2 ||
			string(info.GetBundleNodes()[1]) != string(there.N.ID[:]) {
			t.Errorf("%v", info)
		}
		d.Ungroup(gid)
		wait.UntilMet(t, func() string {
			there.N.Loop.Lock()
			defer there.N.Loop.Unlock()
			if len(slices.Collect(there.N.Groups.Values())) > 0 {
				return "the other node keeps its bundles"
			}
			return ""
		})
		d.Goodbye()
		here.Quiescent()
		there.Quiescent()
	})
}

func TestAffinityOutranksTheNodeThatHasTheArguments(t *testing.T) {
	t.Parallel()
	for name, soft := range map[string]bool{"hard": false, "soft": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := nodetest.OpenValueCluster(t, 2, 64<<20)
				made, target := c.Produce(), c.Members[1]
				c.Head.Knows(c.Members[0].N.ID, target.N.ID)
				function := c.D.Template(nodetest.AFunction, at(target.N.ID, soft))
				task := c.D.Submit(function, nodetest.Refs(made.Object(0)))
				synctest.Wait()
				target.Locked(func(n *nodetest.Node) {
					if n.Dir.Lookup(task.Object(0)) == nil {
						t.Error("the task has not been sent to its node")
					}
				})
			})
		})
	}
}

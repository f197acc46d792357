package execution_test

import (
	"encoding/binary"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestPlacementGroupReservesAllOrNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, nodetest.FourCPUs)
		d := w.Driver()
		free := d.FreeCPUs()
		first, e := d.Group(1, nil, free/kernel.Unit-1, 1)
		if e != nil {
			t.Fatal(e)
		}
		second, e := d.Group(2, nil, 1)
		if e != nil {
			t.Fatal(e)
		}
		all := d.Groups(&mobulav1.ListPlacementGroups{})
		if len(all) != 2 || all[0].GetState() != nodetest.GroupCreated || all[1].GetState() != nodetest.GroupPending ||
			all[1].GetReason() == "" || d.FreeCPUs() != 0 {
			t.Fatalf("%v, %d free", all, d.FreeCPUs())
		}
		if got := all[0].GetBundleNodes(); len(got) != 2 {
			t.Errorf("nodes of bundles: %x", got)
		}
		d.Ungroup(first)
		d.Ungroup(first) // A second removal does nothing.
		all = d.Groups(&mobulav1.ListPlacementGroups{})
		if all[0].GetState() != nodetest.GroupRemoved || all[1].GetState() != nodetest.GroupCreated ||
			d.FreeCPUs() != free-kernel.Unit {
			t.Fatalf("%v, %d free", all, d.FreeCPUs())
		}
		d.Ungroup(second)
		if d.FreeCPUs() != free {
			t.Errorf("%d free, want %d", d.FreeCPUs(), free)
		}
	})
}

func TestInvalidPlacementGroupsAreRefusedAndInfeasibleOnesWait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := nodetest.Open(t).Driver()
		if _, e := d.Group(1, func(q *mobulav1.CreatePlacementGroup) { q.Name = "g" }, 1); e != nil {
			t.Fatal(e)
		}
		for name, change := range map[string]func(*mobulav1.CreatePlacementGroup){
			"no bundle":    func(q *mobulav1.CreatePlacementGroup) { q.Bundles = nil },
			"negative":     func(q *mobulav1.CreatePlacementGroup) { q.Bundles[0].Resources["CPU"] = -1 },
			"strategy":     func(q *mobulav1.CreatePlacementGroup) { q.Strategy = 9 },
			"name taken":   func(q *mobulav1.CreatePlacementGroup) { q.Name = "g" },
			"id taken":     func(q *mobulav1.CreatePlacementGroup) { q.PlacementGroupId[15] = 1 },
			"id too short": func(q *mobulav1.CreatePlacementGroup) { q.PlacementGroupId = q.PlacementGroupId[:3] },
		} {
			if _, e := d.Group(2, change, 1); e.GetKind() != mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT {
				t.Errorf("%s: %v", name, e)
			}
		}
		// A group that could fit after a node joins stays pending, and reports the reason.
		for number, change := range map[byte]func(*mobulav1.CreatePlacementGroup){
			3: func(q *mobulav1.CreatePlacementGroup) { q.Bundles[0].Resources["CPU"] = 1000 * kernel.Unit },
			4: func(q *mobulav1.CreatePlacementGroup) {
				q.Bundles = append(q.Bundles, proto.CloneOf(q.Bundles[0]))
				q.Strategy = mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD
			},
		} {
			gid, e := d.Group(number, change, 1)
			if e != nil {
				t.Fatal(e)
			}
			d.Warning()
			if g := d.Groups(&mobulav1.ListPlacementGroups{PlacementGroupId: gid}); len(g) != 1 ||
				g[0].GetState() != nodetest.GroupPending || g[0].GetReason() == "" {
				t.Errorf("%v", g)
			}
			d.Ungroup(gid)
		}
	})
}

func TestTasksOfAGroupRunInItsBundles(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, nodetest.FourCPUs)
		d := w.Driver()
		free := d.FreeCPUs()
		first, _ := d.Group(1, nil, free/kernel.Unit)
		second, _ := d.Group(2, nil, 1, 1) // It has to wait for the first group.
		waits := d.Submit(d.Template(nodetest.AFunction, nodetest.InGroup(second, 1)))
		d.Ungroup(first)
		wk := w.Worker()
		wk.Done(wk.Executes(waits), "inside")
		if got := d.Result(waits, 0); got != "inside" {
			t.Error(got)
		}
		never := d.Submit(d.Template(nodetest.AFunction, nodetest.InGroup(second, -1),
			nodetest.Options(func(o *mobulav1.Options) { o.NumCpus = proto.Int64(2 * kernel.Unit) })))
		d.Failure(never, mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE) // No bundle has two CPUs.
		d.Failure(d.Submit(d.Template(nodetest.AFunction, nodetest.InGroup(second, 2))),
			mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT)
	})
}

func TestRemovingAGroupStopsItsTasks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, nodetest.FourCPUs)
		d := w.Driver()
		gid, _ := d.Group(1, nil, 1)
		f := d.Template(nodetest.AFunction, nodetest.InGroup(gid, 0),
			nodetest.Options(func(o *mobulav1.Options) { o.Isolation = mobulav1.Isolation_ISOLATION_PROCESS }))
		runs, waits := d.Submit(f), d.Submit(f)
		wk := w.Worker()
		wk.Executes(runs)
		d.Ungroup(gid)
		d.Failure(waits, mobulav1.ErrorKind_ERROR_KIND_PLACEMENT_GROUP_REMOVED)
		if got := wk.Order(); got != "its work was cancelled" {
			t.Error(got)
		}
		wk.Crash()
		d.Failure(runs, mobulav1.ErrorKind_ERROR_KIND_PLACEMENT_GROUP_REMOVED)
		// The template is older than the removal.
		d.Failure(d.Submit(f), mobulav1.ErrorKind_ERROR_KIND_PLACEMENT_GROUP_REMOVED)
		late := d.Submit(d.Template(nodetest.AFunction, nodetest.InGroup(gid, 0)))
		if e := d.Failure(late, mobulav1.ErrorKind_ERROR_KIND_PLACEMENT_GROUP_REMOVED); e.GetExecution() !=
			mobulav1.Execution_EXECUTION_NOT_EXECUTED {
			t.Error(e)
		}
	})
}

func TestGroupsEndWithTheirJobUnlessTheyAreDetached(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, nodetest.FourCPUs)
		d, other := w.Driver(), w.Driver()
		free := other.FreeCPUs()
		if _, e := d.Group(1, nil, 1); e != nil {
			t.Fatal(e)
		}
		detached, e := d.Group(2, func(q *mobulav1.CreatePlacementGroup) { q.Detached, q.Name = true, "stays" }, 1)
		if e != nil {
			t.Fatal(e)
		}
		d.Goodbye()
		wait.UntilMet(t, func() string {
			if other.FreeCPUs() != free-kernel.Unit {
				return "the group of the ended job still has its resources"
			}
			return ""
		})
		g := other.Groups(&mobulav1.ListPlacementGroups{Name: "stays"})
		if len(g) != 1 || g[0].GetState() != nodetest.GroupCreated {
			t.Fatalf("%v", g)
		}
		other.Ungroup(detached)
		if other.FreeCPUs() != free {
			t.Errorf("%d free, want %d", other.FreeCPUs(), free)
		}
	})
}

func TestALongJobKeepsOnlyItsLatestRemovedGroups(t *testing.T) {
	t.Parallel()
	keepsRemovedGroups(t, 0, 10_000)
}

func TestTheLimitOnRemovedGroupsCanBeRaised(t *testing.T) {
	t.Parallel()
	keepsRemovedGroups(t, 10_001, 10_001)
}

// keepsRemovedGroups checks that a node with a configured limit lists exactly so many removed groups.
func keepsRemovedGroups(t *testing.T, configured int, kept uint32) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		d := nodetest.Open(t, func(c *kernel.Config) {
			nodetest.FourCPUs(c)
			c.RemovedGroups = configured
		}).Driver()
		var ids [][]byte
		for i := range kept + 1 {
			gid, e := d.Group(1, func(q *mobulav1.CreatePlacementGroup) {
				binary.BigEndian.PutUint32(q.GetPlacementGroupId()[12:], i)
			}, 1)
			if e != nil {
				t.Fatal(e)
			}
			d.Ungroup(gid)
			ids = append(ids, gid)
		}
		for i, want := range []int{0, 1} {
			if g := d.Groups(&mobulav1.ListPlacementGroups{PlacementGroupId: ids[i]}); len(g) != want {
				t.Errorf("group %d is listed as %v", i, g)
			}
		}
	})
}

func TestAWorkerOfAnEndedJobCannotCreateAGroupOrADetachedActor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, nodetest.FourCPUs)
		d := w.Driver()
		c := d.Submit(d.Template(nodetest.AFunction))
		wk := w.Worker()
		wk.Executes(c)
		w.Locked(func(*nodetest.Node) { wk.Process.Stubborn = true })
		d.HungUp()
		nodetest.Expect[*mobulav1.Exit](wk)
		for _, detached := range []bool{false, true} {
			_, e := wk.Group(1, func(q *mobulav1.CreatePlacementGroup) { q.Detached = detached }, 1)
			if e.GetMessage() != "the job has ended" {
				t.Errorf("detached %v: the error is %v", detached, e)
			}
		}
		wk.Failure(wk.Submit(wk.Template(nodetest.AnActor, nodetest.DetachedActor)),
			mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE)
		wk.Crash()
		w.Quiescent()
	})
}

func TestNodesAreChosenByIDAndLabels(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, func(c *kernel.Config) { c.Labels = map[string]string{"zone": "a"} })
		d := w.Driver()
		strategy := func(s *mobulav1.SchedulingStrategy) func(*mobulav1.Template) {
			return nodetest.Options(func(o *mobulav1.Options) { o.SchedulingStrategy = s })
		}
		affinity := func(id []byte, soft bool) *mobulav1.SchedulingStrategy {
			return &mobulav1.SchedulingStrategy{Kind: &mobulav1.SchedulingStrategy_NodeAffinity_{
				NodeAffinity: &mobulav1.SchedulingStrategy_NodeAffinity{NodeId: id, Soft: soft},
			}}
		}
		selector := func(label, expression string) func(*mobulav1.Template) {
			return nodetest.Options(
				func(o *mobulav1.Options) { o.LabelSelector = map[string]string{label: expression} },
			)
		}
		elsewhere := make([]byte, 16)
		d.Failure(d.Submit(d.Template(nodetest.AFunction, strategy(affinity(elsewhere, false)))),
			mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE)
		for _, change := range []func(*mobulav1.Template){
			selector("zone", "b"), selector("zone", "!a"), selector("zone", "in(b, c)"), selector("zone", "!exists()"),
			selector("rack", "1"),
		} {
			d.Submit(d.Template(nodetest.AFunction, change)) // The task waits, because a node with the label may join.
			if text := d.Warning(); !strings.Contains(text, "no node has a label") {
				t.Error(text)
			}
		}
		var wk *nodetest.Peer
		for _, change := range []func(*mobulav1.Template){
			strategy(affinity(w.N.ID[:], false)), strategy(affinity(elsewhere, true)), selector("zone", "a"),
			selector("zone", "!b"), selector("zone", "in(b, a)"), selector("zone", "exists()"),
			selector("rack", "!in(1)"), nodetest.Options(func(o *mobulav1.Options) {
				o.LabelSelector, o.FallbackStrategy = map[string]string{"zone": "b"}, []string{"zone=c", "zone=a"}
			}),
		} {
			c := d.Submit(d.Template(nodetest.AFunction, change))
			if wk == nil {
				wk = w.Worker()
			}
			wk.Done(wk.Executes(c), "ran")
			if got := d.Result(c, 0); got != "ran" {
				t.Error(got)
			}
		}
	})
}

func TestCallsOfAnUnschedulableActorReportTheCause(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := nodetest.Open(t).Driver()
		nowhere := nodetest.Options(func(o *mobulav1.Options) {
			o.SchedulingStrategy = &mobulav1.SchedulingStrategy{Kind: &mobulav1.SchedulingStrategy_NodeAffinity_{
				NodeAffinity: &mobulav1.SchedulingStrategy_NodeAffinity{NodeId: make([]byte, 16)},
			}}
		})
		made := d.Submit(d.Template(nodetest.AnActor, nowhere))
		d.Failure(made, mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE)
		e := d.Failure(d.Submit(d.Template(nodetest.AMethod), nodetest.On(made)),
			mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED)
		if e.GetCause().GetKind() != mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE {
			t.Error(e)
		}
	})
}

func TestAChangeOfReservationsTriggersAHeartbeat(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.OpenWithCluster(t)
		d := w.Driver()
		gid, e := d.Group(1, nil, 1)
		if e != nil {
			t.Fatal(e)
		}
		d.Wait(w.N.Membership().Reserved(), "no heartbeat is triggered when a group reserves its resources")
		d.Ungroup(gid)
		d.Wait(w.N.Membership().Reserved(), "no heartbeat is triggered when a group frees its resources")
		d.Goodbye()
		w.Quiescent()
	})
}

func TestAFallbackMayListSeveralValues(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, func(c *kernel.Config) { c.Labels = map[string]string{"zone": "b"} })
		d := w.Driver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Options(func(o *mobulav1.Options) {
			o.LabelSelector, o.FallbackStrategy = map[string]string{"zone": "c"}, []string{"zone=in(a,b)"}
		})))
		wk := w.Worker()
		wk.Done(wk.Executes(c), "ran")
		if got := d.Result(c, 0); got != "ran" {
			t.Errorf("the result is %q", got)
		}
	})
}

func TestADetachedGroupThatCannotBeRecordedWarnsItsDriver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, nodetest.FourCPUs, func(c *kernel.Config) { c.Persistent = true })
		d, release := w.Driver(nodetest.InShop), w.Control.Hold()
		if _, e := d.Group(1, func(q *mobulav1.CreatePlacementGroup) {
			q.Detached, q.Name = true, "taken"
		}, 1); e != nil {
			t.Fatal(e)
		}
		w.Control.Groups.Apply(&mobulav1.Command{Kind: &mobulav1.Command_CreateGroup{CreateGroup: &mobulav1.GroupRecord{
			GroupId: nodetest.GroupID(2), Namespace: "shop", Name: "taken", Detached: true,
		}}})
		release()
		if text := d.Warning(); !strings.Contains(text, "cannot be recorded") || d.FreeCPUs() != 4*kernel.Unit {
			t.Errorf("the warning is %q, and %d CPUs are free", text, d.FreeCPUs()/kernel.Unit)
		}
	})
}

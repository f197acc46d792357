package service

import (
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func groupID(number byte) []byte { return append(make([]byte, 15), number) }

// groupRequest describes a placement group with one bundle for each number of CPUs.
func groupRequest(number byte, cpus ...int64) *mobulav1.CreatePlacementGroup {
	q := &mobulav1.CreatePlacementGroup{
		PlacementGroupId: groupID(number), Strategy: mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_PACK,
	}
	for _, c := range cpus {
		q.Bundles = append(q.Bundles, &mobulav1.Bundle{Resources: map[string]int64{"CPU": c * unit}})
	}
	return q
}

func groupCreation(q *mobulav1.CreatePlacementGroup) *mobulav1.Query {
	return &mobulav1.Query{Kind: &mobulav1.Query_CreatePlacementGroup{CreatePlacementGroup: q}}
}

func groupRemoval(gid []byte) *mobulav1.Query {
	return &mobulav1.Query{
		Kind: &mobulav1.Query_RemovePlacementGroup{
			RemovePlacementGroup: &mobulav1.RemovePlacementGroup{PlacementGroupId: gid},
		},
	}
}

// group creates the placement group of groupRequest. It returns the id and the error.
func (p *peer) group(
	number byte, change func(*mobulav1.CreatePlacementGroup), cpus ...int64,
) ([]byte, *mobulav1.ErrorValue) {
	p.t.Helper()
	q := groupRequest(number, cpus...)
	if change != nil {
		change(q)
	}
	return q.GetPlacementGroupId(), p.ask(groupCreation(q)).GetError()
}

func (p *peer) groups(q *mobulav1.ListPlacementGroups) []*mobulav1.PlacementGroupInfo {
	p.t.Helper()
	return p.ask(&mobulav1.Query{
		Kind: &mobulav1.Query_ListPlacementGroups{ListPlacementGroups: q},
	}).GetPlacementGroups()
}

func (p *peer) ungroup(gid []byte) {
	p.t.Helper()
	r := p.ask(groupRemoval(gid))
	if r.GetError() != nil {
		p.t.Fatal(r.GetError())
	}
}

// freeCPUs returns how many CPUs the node has free, in units.
func (p *peer) freeCPUs() int64 {
	return p.ask(&mobulav1.Query{
		Kind: &mobulav1.Query_Resources{Resources: &mobulav1.ResourcesQuery{}},
	}).GetAvailable()["CPU"]
}

// fourCPUs gives the node four CPUs.
func fourCPUs(c *Config) { c.Resources.CPUs = 4 * unit }

const (
	groupPending = mobulav1.PlacementGroupInfo_STATE_PENDING
	groupCreated = mobulav1.PlacementGroupInfo_STATE_CREATED
	groupRemoved = mobulav1.PlacementGroupInfo_STATE_REMOVED
)

func TestPlacementGroupReservesAllOrNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, fourCPUs)
		d := w.driver()
		free := d.freeCPUs()
		first, e := d.group(1, nil, free/unit-1, 1)
		if e != nil {
			t.Fatal(e)
		}
		second, e := d.group(2, nil, 1)
		if e != nil {
			t.Fatal(e)
		}
		all := d.groups(&mobulav1.ListPlacementGroups{})
		if len(all) != 2 || all[0].GetState() != groupCreated || all[1].GetState() != groupPending ||
			all[1].GetReason() == "" || d.freeCPUs() != 0 {
			t.Fatalf("%v, %d free", all, d.freeCPUs())
		}
		if got := all[0].GetBundleNodes(); len(got) != 2 {
			t.Errorf("nodes of bundles: %x", got)
		}
		d.ungroup(first)
		d.ungroup(first) // A second removal does nothing.
		all = d.groups(&mobulav1.ListPlacementGroups{})
		if all[0].GetState() != groupRemoved || all[1].GetState() != groupCreated || d.freeCPUs() != free-unit {
			t.Fatalf("%v, %d free", all, d.freeCPUs())
		}
		d.ungroup(second)
		if d.freeCPUs() != free {
			t.Errorf("%d free, want %d", d.freeCPUs(), free)
		}
	})
}

func TestInvalidPlacementGroupsAreRefusedAndInfeasibleOnesWait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := open(t).driver()
		if _, e := d.group(1, func(q *mobulav1.CreatePlacementGroup) { q.Name = "g" }, 1); e != nil {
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
			if _, e := d.group(2, change, 1); e.GetKind() != mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT {
				t.Errorf("%s: %v", name, e)
			}
		}
		// A group that could fit after a node joins stays pending, and reports the reason.
		for number, change := range map[byte]func(*mobulav1.CreatePlacementGroup){
			3: func(q *mobulav1.CreatePlacementGroup) { q.Bundles[0].Resources["CPU"] = 1000 * unit },
			4: func(q *mobulav1.CreatePlacementGroup) {
				q.Bundles = append(q.Bundles, proto.CloneOf(q.Bundles[0]))
				q.Strategy = mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD
			},
		} {
			gid, e := d.group(number, change, 1)
			if e != nil {
				t.Fatal(e)
			}
			d.warning()
			if g := d.groups(&mobulav1.ListPlacementGroups{PlacementGroupId: gid}); len(g) != 1 ||
				g[0].GetState() != groupPending || g[0].GetReason() == "" {
				t.Errorf("%v", g)
			}
			d.ungroup(gid)
		}
	})
}

func inGroup(gid []byte, bundle int32) func(*mobulav1.Template) {
	return func(m *mobulav1.Template) {
		if m.Options == nil {
			m.Options = new(mobulav1.Options)
		}
		m.Options.SchedulingStrategy = &mobulav1.SchedulingStrategy{Kind: &mobulav1.SchedulingStrategy_PlacementGroup_{
			PlacementGroup: &mobulav1.SchedulingStrategy_PlacementGroup{PlacementGroupId: gid, BundleIndex: bundle},
		}}
	}
}

func TestTasksOfAGroupRunInItsBundles(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, fourCPUs)
		d := w.driver()
		free := d.freeCPUs()
		first, _ := d.group(1, nil, free/unit)
		second, _ := d.group(2, nil, 1, 1) // It has to wait for the first group.
		waits := d.submit(d.template(aFunction, inGroup(second, 1)))
		d.ungroup(first)
		wk := w.worker()
		wk.done(wk.executes(waits), "inside")
		if got := d.result(waits, 0); got != "inside" {
			t.Error(got)
		}
		never := d.submit(d.template(aFunction, inGroup(second, -1),
			options(func(o *mobulav1.Options) { o.NumCpus = proto.Int64(2 * unit) })))
		d.failure(never, mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE) // No bundle has two CPUs.
		d.failure(d.submit(d.template(aFunction, inGroup(second, 2))), mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT)
	})
}

func TestRemovingAGroupStopsItsTasks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, fourCPUs)
		d := w.driver()
		gid, _ := d.group(1, nil, 1)
		f := d.template(aFunction, inGroup(gid, 0),
			options(func(o *mobulav1.Options) { o.Isolation = mobulav1.Isolation_ISOLATION_PROCESS }))
		runs, waits := d.submit(f), d.submit(f)
		wk := w.worker()
		wk.executes(runs)
		d.ungroup(gid)
		d.failure(waits, mobulav1.ErrorKind_ERROR_KIND_PLACEMENT_GROUP_REMOVED)
		if got := wk.order(); got != "its work was cancelled" {
			t.Error(got)
		}
		wk.crash()
		d.failure(runs, mobulav1.ErrorKind_ERROR_KIND_PLACEMENT_GROUP_REMOVED)
		// The template is older than the removal.
		d.failure(d.submit(f), mobulav1.ErrorKind_ERROR_KIND_PLACEMENT_GROUP_REMOVED)
		late := d.submit(d.template(aFunction, inGroup(gid, 0)))
		if e := d.failure(
			late,
			mobulav1.ErrorKind_ERROR_KIND_PLACEMENT_GROUP_REMOVED,
		); e.GetExecution() != mobulav1.Execution_EXECUTION_NOT_EXECUTED {
			t.Error(e)
		}
	})
}

func TestGroupsEndWithTheirJobUnlessTheyAreDetached(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, fourCPUs)
		d, other := w.driver(), w.driver()
		free := other.freeCPUs()
		if _, e := d.group(1, nil, 1); e != nil {
			t.Fatal(e)
		}
		detached, e := d.group(2, func(q *mobulav1.CreatePlacementGroup) { q.Detached, q.Name = true, "stays" }, 1)
		if e != nil {
			t.Fatal(e)
		}
		d.goodbye()
		wait.UntilMet(t, func() string {
			if other.freeCPUs() != free-unit {
				return "the group of the ended job still has its resources"
			}
			return ""
		})
		g := other.groups(&mobulav1.ListPlacementGroups{Name: "stays"})
		if len(g) != 1 || g[0].GetState() != groupCreated {
			t.Fatalf("%v", g)
		}
		other.ungroup(detached)
		if other.freeCPUs() != free {
			t.Errorf("%d free, want %d", other.freeCPUs(), free)
		}
	})
}

func TestAWorkerOfAnEndedJobCannotCreateAGroupOrADetachedActor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, fourCPUs)
		d := w.driver()
		c := d.submit(d.template(aFunction))
		wk := w.worker()
		wk.executes(c)
		w.locked(func(*Node) { wk.process.stubborn = true })
		d.hungUp()
		expect[*mobulav1.Exit](wk)
		for _, detached := range []bool{false, true} {
			_, e := wk.group(1, func(q *mobulav1.CreatePlacementGroup) { q.Detached = detached }, 1)
			if e.GetMessage() != "the job has ended" {
				t.Errorf("detached %v: the error is %v", detached, e)
			}
		}
		wk.failure(wk.submit(wk.template(anActor, detachedActor)), mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE)
		wk.crash()
		w.quiescent()
	})
}

func TestNodesAreChosenByIDAndLabels(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, func(c *Config) { c.Labels = map[string]string{"zone": "a"} })
		d := w.driver()
		strategy := func(s *mobulav1.SchedulingStrategy) func(*mobulav1.Template) {
			return options(func(o *mobulav1.Options) { o.SchedulingStrategy = s })
		}
		affinity := func(id []byte, soft bool) *mobulav1.SchedulingStrategy {
			return &mobulav1.SchedulingStrategy{Kind: &mobulav1.SchedulingStrategy_NodeAffinity_{
				NodeAffinity: &mobulav1.SchedulingStrategy_NodeAffinity{NodeId: id, Soft: soft},
			}}
		}
		selector := func(label, expression string) func(*mobulav1.Template) {
			return options(func(o *mobulav1.Options) { o.LabelSelector = map[string]string{label: expression} })
		}
		elsewhere := make([]byte, 16)
		d.failure(d.submit(d.template(aFunction, strategy(affinity(elsewhere, false)))),
			mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE)
		for _, change := range []func(*mobulav1.Template){
			selector("zone", "b"), selector("zone", "!a"), selector("zone", "in(b, c)"), selector("zone", "!exists()"),
			selector("rack", "1"),
		} {
			d.submit(d.template(aFunction, change)) // The task waits, because a node with the label may join.
			if text := d.warning(); !strings.Contains(text, "no node has a label") {
				t.Error(text)
			}
		}
		var wk *peer
		for _, change := range []func(*mobulav1.Template){
			strategy(affinity(w.n.id[:], false)), strategy(affinity(elsewhere, true)), selector("zone", "a"),
			selector("zone", "!b"), selector("zone", "in(b, a)"), selector("zone", "exists()"),
			selector("rack", "!in(1)"), options(func(o *mobulav1.Options) {
				o.LabelSelector, o.FallbackStrategy = map[string]string{"zone": "b"}, []string{"zone=c", "zone=a"}
			}),
		} {
			c := d.submit(d.template(aFunction, change))
			if wk == nil {
				wk = w.worker()
			}
			wk.done(wk.executes(c), "ran")
			if got := d.result(c, 0); got != "ran" {
				t.Error(got)
			}
		}
	})
}

func TestCallsOfAnUnschedulableActorReportTheCause(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := open(t).driver()
		nowhere := options(func(o *mobulav1.Options) {
			o.SchedulingStrategy = &mobulav1.SchedulingStrategy{Kind: &mobulav1.SchedulingStrategy_NodeAffinity_{
				NodeAffinity: &mobulav1.SchedulingStrategy_NodeAffinity{NodeId: make([]byte, 16)},
			}}
		})
		made := d.submit(d.template(anActor, nowhere))
		d.failure(made, mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE)
		e := d.failure(d.submit(d.template(aMethod), on(made)), mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED)
		if e.GetCause().GetKind() != mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE {
			t.Error(e)
		}
	})
}

func TestAChangeOfReservationsTriggersAHeartbeat(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d := w.driver()
		gid, e := d.group(1, nil, 1)
		if e != nil {
			t.Fatal(e)
		}
		d.wait(w.n.Membership().Reserved(), "no heartbeat is triggered when a group reserves its resources")
		d.ungroup(gid)
		d.wait(w.n.Membership().Reserved(), "no heartbeat is triggered when a group frees its resources")
		d.goodbye()
		w.quiescent()
	})
}

func TestAFallbackMayListSeveralValues(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, func(c *Config) { c.Labels = map[string]string{"zone": "b"} })
		d := w.driver()
		c := d.submit(d.template(aFunction, options(func(o *mobulav1.Options) {
			o.LabelSelector, o.FallbackStrategy = map[string]string{"zone": "c"}, []string{"zone=in(a,b)"}
		})))
		wk := w.worker()
		wk.done(wk.executes(c), "ran")
		if got := d.result(c, 0); got != "ran" {
			t.Errorf("the result is %q", got)
		}
	})
}

func TestADetachedGroupThatCannotBeRecordedWarnsItsDriver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, fourCPUs, func(c *Config) { c.Persistent = true })
		d, release := w.driver(inShop), w.control.hold()
		if _, e := d.group(1, func(q *mobulav1.CreatePlacementGroup) {
			q.Detached, q.Name = true, "taken"
		}, 1); e != nil {
			t.Fatal(e)
		}
		w.control.groups.apply(&mobulav1.Command{Kind: &mobulav1.Command_CreateGroup{CreateGroup: &mobulav1.GroupRecord{
			GroupId: groupID(2), Namespace: "shop", Name: "taken", Detached: true,
		}}})
		release()
		if text := d.warning(); !strings.Contains(text, "cannot be recorded") || d.freeCPUs() != 4*unit {
			t.Errorf("the warning is %q, and %d CPUs are free", text, d.freeCPUs()/unit)
		}
	})
}

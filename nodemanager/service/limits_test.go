package service

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/resource"
	"github.com/mobula-dev/mobula/tests/framework/long"
)

func TestTheWorkerLimitGrowsWithTheMachine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct{ cores, gibibytes, want int }{{2, 4, 1024}, {128, 64, 2048}, {16, 512, 8192}} {
			w := open(t, func(cfg *Config) { cfg.CPUs, cfg.Resources.Memory = c.cores, int64(c.gibibytes)<<30 })
			if cfg := &w.n.cfg; cfg.Scheduler.MaxWorkers != c.want || cfg.processesMax() <= c.want {
				t.Errorf("%+v: %d workers and %d processes", c, cfg.Scheduler.MaxWorkers, cfg.processesMax())
			}
		}
	})
}

func TestUnusedDemandsNamesAndClassesAreFreed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d := w.driver()
		d.template(aFunction, only("kept"))
		for i := range 2000 {
			d.send(&mobulav1.Template{Id: d.template(aFunction, only(fmt.Sprint("name-", i)))})
		}
		for i := range byte(20) {
			gid, _ := d.group(i, func(q *mobulav1.CreatePlacementGroup) {
				q.Bundles[0].Resources["memory"] = 1 + int64(i)
			}, 1)
			d.ungroup(gid)
		}
		w.locked(func(n *Node) {
			shapes := slices.DeleteFunc(slices.Collect(n.sched.Shapes),
				func(s *resource.Shape) bool { return s == nil })
			if n.resources.Len() > 500 || len(shapes) != 1 || !strings.Contains(shapes[0].String(), "kept") {
				t.Errorf("%d columns are left, and the classes %v", n.resources.Len(), shapes)
			}
		})
	})
}

func TestLargePlacementGroupsWorkOrFailAtOnce(t *testing.T) {
	t.Parallel()
	long.Test(t, "it creates groups with thousands of bundles")
	synctest.Test(t, func(t *testing.T) {
		d := open(t, func(c *Config) { c.Resources.CPUs = 1e6 * unit }).driver()
		cpus := slices.Repeat([]int64{1}, bundlesMax)
		for i := range byte(6) {
			gid, err := d.group(i, nil, cpus...)
			if got := d.groups(&mobulav1.ListPlacementGroups{PlacementGroupId: gid}); err != nil || len(got) != 1 ||
				len(got[0].GetBundles()) < 8000 {
				t.Fatalf("group %d: %v", i, err)
			}
		}
		all := d.ask(&mobulav1.Query{
			Kind: &mobulav1.Query_ListPlacementGroups{ListPlacementGroups: new(mobulav1.ListPlacementGroups)},
		})
		if !strings.Contains(all.GetError().GetMessage(), "longer than 1 MiB") {
			t.Errorf("a list that exceeds a frame: %v", all.GetError())
		}
		_, err := d.group(9, func(q *mobulav1.CreatePlacementGroup) {
			for _, b := range q.GetBundles() {
				b.Resources[strings.Repeat("x", 35)] = 1
			}
		}, cpus...)
		if !strings.Contains(err.GetMessage(), "shorter names") {
			t.Errorf("a group whose description exceeds a frame: %v", err)
		}
	})
}

func TestAPeerMayRegisterTheTemplatesOfSeveralSessions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openTwo(t, func(_, there *Config) {
			there.Resources.Custom = map[string]int64{"far": 9 * unit}
			withLimits(func(l *limits) { l.templates = 0 })(there)
		})
		d := here.driver()
		c := d.submit(d.template(aFunction, only("far")))
		there.worker().executes(c)
	})
}

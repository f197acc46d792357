package kernel_test

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
	"github.com/mobula-dev/mobula/tests/framework/long"
)

func TestTheWorkerLimitGrowsWithTheMachine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct{ cores, gibibytes, want int }{{2, 4, 1024}, {128, 64, 2048}, {16, 512, 8192}} {
			w := nodetest.Open(t, func(cfg *kernel.Config) {
				cfg.CPUs, cfg.Resources.Memory = c.cores, int64(c.gibibytes)<<30
			})
			if cfg := &w.N.Config; cfg.Scheduler.MaxWorkers != c.want || cfg.ProcessesMax() <= c.want {
				t.Errorf("%+v: %d workers and %d processes", c, cfg.Scheduler.MaxWorkers, cfg.ProcessesMax())
			}
		}
	})
}

func TestOnlyAControlPlaneThatCanFailIsGivenUpOnSoon(t *testing.T) {
	t.Parallel()
	for want, configs := range map[time.Duration][]kernel.Config{
		time.Minute: {{}}, kernel.QueryTimeout: {{Persistent: true}, {Network: nodetest.Unreachable{}}},
	} {
		for _, cfg := range configs {
			cfg.Logger, cfg.ControlPlane = slog.New(slog.DiscardHandler), mobulav1.NewControlPlaneServiceClient(nil)
			k, err := kernel.New(cfg, nil, nil)
			if err != nil {
				t.Fatal(err)
			}
			if l := k.Limits; l.Claim != want || l.Answer != want {
				t.Errorf("with %+v, a name takes %v and a query %v, want %v", cfg, l.Claim, l.Answer, want)
			}
		}
	}
}

func TestUnusedDemandsNamesAndClassesAreFreed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		d.Template(nodetest.AFunction, nodetest.Only("kept"))
		for i := range 2000 {
			d.Send(&mobulav1.Template{Id: d.Template(nodetest.AFunction, nodetest.Only(fmt.Sprint("name-", i)))})
		}
		for i := range byte(20) {
			gid, _ := d.Group(i, func(q *mobulav1.CreatePlacementGroup) {
				q.Bundles[0].Resources["memory"] = 1 + int64(i)
			}, 1)
			d.Ungroup(gid)
		}
		w.Locked(func(n *nodetest.Node) {
			shapes := slices.DeleteFunc(slices.Collect(n.Sched.Shapes),
				func(s *resource.Shape) bool { return s == nil })
			if n.Resources.Len() > 500 || len(shapes) != 1 || !strings.Contains(shapes[0].String(), "kept") {
				t.Errorf("%d columns are left, and the classes %v", n.Resources.Len(), shapes)
			}
		})
	})
}

func TestLargePlacementGroupsWorkOrFailAtOnce(t *testing.T) {
	t.Parallel()
	long.Test(t, "it creates groups with thousands of bundles")
	synctest.Test(t, func(t *testing.T) {
		d := nodetest.Open(t, func(c *kernel.Config) { c.Resources.CPUs = 1e6 * kernel.Unit }).Driver()
		const bundles = 1 << 14 // the most that a group may have
		cpus := slices.Repeat([]int64{1}, bundles)
		for i := range byte(6) {
			gid, err := d.Group(i, nil, cpus...)
			if got := d.Groups(&mobulav1.ListPlacementGroups{PlacementGroupId: gid}); err != nil || len(got) != 1 ||
				len(got[0].GetBundles()) < 8000 {
				t.Fatalf("group %d: %v", i, err)
			}
		}
		all := d.Ask(&mobulav1.Query{
			Kind: &mobulav1.Query_ListPlacementGroups{ListPlacementGroups: new(mobulav1.ListPlacementGroups)},
		})
		if !strings.Contains(all.GetError().GetMessage(), "longer than 1 MiB") {
			t.Errorf("a list that exceeds a frame: %v", all.GetError())
		}
		_, err := d.Group(9, func(q *mobulav1.CreatePlacementGroup) {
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
		here, there := nodetest.OpenTwo(t, func(_, there *kernel.Config) {
			there.Resources.Custom = map[string]int64{"far": 9 * kernel.Unit}
			nodetest.WithLimits(func(l *kernel.Limits) { l.Templates = 0 })(there)
		})
		d := here.Driver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Only("far")))
		there.Worker().Executes(c)
	})
}

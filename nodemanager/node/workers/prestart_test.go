package workers_test

import (
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

func TestLargePackagesAreLoadedOnceTheFirstResultIsThere(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver(
			nodetest.InPythonHello,
			func(h *mobulav1.Hello) { h.WorkerEnv = map[string]string{workers.PreloadVariable: "numpy"} },
		)
		wk := w.PythonWorker()
		if s := wk.Process.Spec; len(s.Preload) > 0 || s.Env[workers.PreloadVariable] != "" {
			t.Errorf("the first worker is started with %v, %v", s.Preload, s.Env)
		}
		f := d.Template(nodetest.AFunction, nodetest.InPython)
		for _, want := range []int{0, 1} {
			c := d.Submit(f)
			e := wk.Executes(c)
			w.Locked(func(*nodetest.Node) {
				if got := w.Procs.Preloads; len(got) != want || want == 1 && got[0] != "numpy" {
					t.Errorf("preloaded %v before result %d", got, want+1)
				}
			})
			wk.Done(e, "result")
			d.Result(c, 0)
		}
	})
}

func TestTorchIsImportedInTheBackgroundOnlyAfterManyStarts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver(nodetest.InPythonHello, func(h *mobulav1.Hello) {
			h.WorkerEnv = map[string]string{workers.PreloadVariable: "numpy,torch"}
		})
		wk := w.PythonWorker()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.InPython))
		wk.Done(wk.Executes(c), "result")
		d.Result(c, 0)
		w.Locked(func(n *nodetest.Node) {
			j := n.Workers.Get(wk.Process.Spec.Worker).Job
			start := func(imports string) bool {
				spec := workers.WorkerSpec(n.Workers, j, "", true)
				workers.AddImports(&spec, j, imports)
				return len(spec.Preload) > 0
			}
			early := start("")
			for range 2 * n.Workers.CPUs {
				start("")
			}
			if late, waiting := start(""), start("torch"); early || !late || waiting {
				t.Errorf("preloading for an early worker: %t, a late one: %t, one that waits for torch: %t",
					early, late, waiting)
			}
		})
	})
}

func TestADriverInNodeJSGetsAWorkerAheadIfItHasFunctions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		w.Driver(func(h *mobulav1.Hello) {
			h.Language, h.WorkerArgs = mobulav1.Language_LANGUAGE_TYPESCRIPT, []string{"/bin/node"}
			h.Functions = []*mobulav1.FunctionInfo{{Name: "./tools.js#square"}}
		})
		w.WorkerIn(mobulav1.Language_LANGUAGE_TYPESCRIPT)
	})
}

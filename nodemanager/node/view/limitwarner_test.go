package view_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/view"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// spendCredit sends puts until the first credit is nearly used up.
func spendCredit(p *nodetest.Peer) {
	for range kernel.CreditWindow/len(nodetest.Large) - 2 {
		p.Release(p.Put(nodetest.Value(nodetest.Large)))
	}
}

// look makes a node look for waits that many times, while no time passes.
func look(w *nodetest.World, times int) {
	for range times {
		w.Locked(func(n *nodetest.Node) { n.LimitWarner.Check() })
	}
}

func TestAWaitForALimitIsReportedOnceWithItsFlag(t *testing.T) {
	t.Parallel()
	if latest := view.WaitChecks * nodetest.BareNode().Limits.WaitCheck; latest >= 10*time.Second {
		t.Errorf("a warning may take %v", latest)
	}
	submit := func(w *nodetest.World) *nodetest.Peer {
		d := w.Driver()
		d.Submit(d.Template(nodetest.AFunction))
		spendCredit(d)
		return d
	}
	twoTasks := func(refusal error) func(*nodetest.World) *nodetest.Peer {
		return func(w *nodetest.World) *nodetest.Peer {
			d, wk := w.PythonDriver()
			w.Procs.Mu.Lock()
			w.Procs.Refuse = refusal
			w.Procs.Mu.Unlock()
			f := d.Template(nodetest.AFunction, nodetest.InPython)
			wk.Executes(d.Submit(f))
			d.Submit(f)
			return d
		}
	}
	for name, c := range map[string]struct {
		flag   string
		config func(*kernel.Config)
		wait   func(*nodetest.World) *nodetest.Peer
	}{
		"budget":    {"--job-bytes", func(c *kernel.Config) { c.JobBytes = 1 }, submit},
		"tasks":     {"--job-tasks", func(c *kernel.Config) { c.JobTasks = 1 }, submit},
		"workers":   {"--max-workers", func(c *kernel.Config) { c.Scheduler.MaxWorkers = 1 }, twoTasks(nil)},
		"processes": {"--max-workers", nodetest.FourCPUs, twoTasks(&workerpool.LimitError{Max: 1})},
		"items": {"--job-bytes", nodetest.Narrow, func(w *nodetest.World) *nodetest.Peer {
			d, wk := w.PythonDriver()
			c := d.Submit(d.Template(nodetest.AFunction, nodetest.Streaming))
			wk.Flood(d, c, wk.Executes(c), 1)
			return d
		}},
		"store": {"--store-bytes", nodetest.FourCPUs, func(w *nodetest.World) *nodetest.Peer {
			d, wk := w.PythonDriver()
			wk.Room(40 << 20)
			wk.Send(&mobulav1.GrantRequest{Id: 7, Bytes: 40 << 20})
			return d
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := nodetest.Open(t, nodetest.FourCPUs, c.config)
				d := c.wait(w)
				d.Silence()
				wait.UntilMet(t, func() string {
					unmet := "nothing waits"
					w.Locked(func(n *nodetest.Node) {
						if n.LimitWarner.FindsWait() {
							unmet = ""
						}
					})
					return unmet
				})
				synctest.Wait() // Small values that move to the store would count as progress.
				look(w, view.WaitChecks-1)
				d.Silence()
				look(w, 1)
				if got := strings.Join(nodetest.Expect[*mobulav1.Notice](d).GetLines(), " "); !strings.Contains(got,
					c.flag) {
					t.Errorf("the warning is %q", got)
				}
				look(w, 2*view.WaitChecks)
				d.Silence()
			})
		})
	}
}

func TestTheProgressOfAnotherJobDoesNotHideAWait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, func(c *kernel.Config) { c.JobBytes = 1 })
		d, other := w.Driver(), w.Driver()
		f := d.Template(nodetest.AFunction)
		for range kernel.CreditWindow/len(nodetest.Large) - 2 {
			d.Submit(f, func(m *mobulav1.Submit) { m.Args = nodetest.Value(nodetest.Large) })
		}
		d.Silence()
		for i := range uint64(view.WaitChecks) {
			other.Send(&mobulav1.GrantRequest{Id: i + 1, Bytes: 1 << 20})
			nodetest.Expect[*mobulav1.Grant](other)
			look(w, 1)
		}
		d.WarnedOfLimit("--job-bytes")
	})
}

func TestAWaitForTheWorkerLimitOfAnotherNodeIsReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t, func(_, there *kernel.Config) {
			nodetest.FourCPUs(there)
			there.Resources.Custom, there.Scheduler.MaxWorkers = map[string]int64{"far": 2 * kernel.Unit}, 1
		})
		d := here.Driver()
		f := d.Template(nodetest.AFunction, nodetest.Only("far"),
			nodetest.Options(func(o *mobulav1.Options) { o.Isolation = mobulav1.Isolation_ISOLATION_PROCESS }))
		d.Submit(f)
		there.Worker().Execute()
		look(there, view.WaitChecks)
		d.Silence()
		d.Submit(f)
		for range view.WaitChecks {
			wait.UntilMet(t, func() (unmet string) {
				there.Locked(func(n *nodetest.Node) {
					if !n.LimitWarner.FindsWait() {
						unmet = "nothing waits"
					}
				})
				return unmet
			})
			look(there, 1)
		}
		d.WarnedOfLimit("--max-workers")
	})
}

package service

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/workerpool"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// spendCredit sends puts until the first credit is nearly used up.
func (p *peer) spendCredit() {
	for range creditWindow/len(large) - 2 {
		p.release(p.put(value(large)))
	}
}

func TestAWaitForALimitIsReportedOnceWithItsFlag(t *testing.T) {
	t.Parallel()
	if latest := waitChecks * waitCheckInterval; latest >= 10*time.Second {
		t.Errorf("a warning may take %v", latest)
	}
	submit := func(w *world) *peer {
		d := w.driver()
		d.submit(d.template(aFunction))
		d.spendCredit()
		return d
	}
	twoTasks := func(refusal error) func(*world) *peer {
		return func(w *world) *peer {
			d, wk := w.pythonDriver()
			w.procs.mu.Lock()
			w.procs.refuse = refusal
			w.procs.mu.Unlock()
			f := d.template(aFunction, inPython)
			wk.executes(d.submit(f))
			d.submit(f)
			return d
		}
	}
	for name, c := range map[string]struct {
		flag   string
		config func(*Config)
		wait   func(*world) *peer
	}{
		"budget":    {"--job-bytes", func(c *Config) { c.JobBytes = 1 }, submit},
		"tasks":     {"--job-tasks", func(c *Config) { c.JobTasks = 1 }, submit},
		"workers":   {"--max-workers", func(c *Config) { c.Scheduler.MaxWorkers = 1 }, twoTasks(nil)},
		"processes": {"--max-workers", fourCPUs, twoTasks(&workerpool.LimitError{Max: 1})},
		"items": {"--job-bytes", narrow, func(w *world) *peer {
			d, wk := w.pythonDriver()
			c := d.submit(d.template(aFunction, streaming))
			wk.flood(d, c, wk.executes(c), 1)
			return d
		}},
		"store": {"--store-bytes", withLimits(func(l *limits) { l.stuck = time.Hour }), func(w *world) *peer {
			d, wk := w.pythonDriver()
			wk.room(40 << 20)
			wk.send(&mobulav1.GrantRequest{Id: 7, Bytes: 40 << 20})
			return d
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := open(t, fourCPUs, c.config)
				d := c.wait(w)
				d.silence()
				wait.UntilMet(t, func() string {
					unmet := "nothing waits"
					w.locked(func(n *Node) {
						if len(n.limitWarner.find()) > 0 && !n.overflow.moving {
							unmet = ""
						}
					})
					return unmet
				})
				look := func(times int) {
					for range times {
						w.locked(func(n *Node) { n.limitWarner.check() })
					}
				}
				look(waitChecks - 1)
				d.silence()
				look(1)
				if got := strings.Join(expect[*mobulav1.Notice](d).GetLines(), " "); !strings.Contains(got, c.flag) {
					t.Errorf("the warning is %q", got)
				}
				look(2 * waitChecks)
				d.silence()
			})
		})
	}
}

// look lets the node look for waits several times.
func (w *world) look(times int) {
	for range times {
		w.locked(func(n *Node) { n.limitWarner.check() })
	}
}

func TestTheProgressOfAnotherJobDoesNotHideAWait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, func(c *Config) { c.JobBytes = 1 })
		d, other := w.driver(), w.driver()
		f := d.template(aFunction)
		for range creditWindow/len(large) - 2 {
			d.submit(f, func(m *mobulav1.Submit) { m.Args = value(large) })
		}
		d.silence()
		for i := range uint64(waitChecks) {
			other.send(&mobulav1.GrantRequest{Id: i + 1, Bytes: 1 << 20})
			expect[*mobulav1.Grant](other)
			w.look(1)
		}
		d.warnedOfLimit("--job-bytes")
	})
}

// warnedOfLimit checks that the next frame is a warning that names a limit.
func (p *peer) warnedOfLimit(limit string) {
	p.t.Helper()
	if got := p.warning(); !strings.Contains(got, limit) {
		p.t.Errorf("the warning is %q, want %q in it", got, limit)
	}
}

func TestAWaitForTheWorkerLimitOfAnotherNodeIsReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openTwo(t, func(_, there *Config) {
			fourCPUs(there)
			there.Resources.Custom, there.Scheduler.MaxWorkers = map[string]int64{"far": 2 * unit}, 1
		})
		d := here.driver()
		f := d.template(aFunction, only("far"),
			options(func(o *mobulav1.Options) { o.Isolation = mobulav1.Isolation_ISOLATION_PROCESS }))
		d.submit(f)
		there.worker().execute()
		there.look(waitChecks)
		d.silence()
		d.submit(f)
		for range waitChecks {
			wait.UntilMet(t, func() (unmet string) {
				there.locked(func(n *Node) {
					if len(n.limitWarner.find()) == 0 {
						unmet = "nothing waits"
					}
				})
				return unmet
			})
			there.look(1)
		}
		d.warnedOfLimit("--max-workers")
	})
}

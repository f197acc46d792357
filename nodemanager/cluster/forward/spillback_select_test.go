package forward_test

import (
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/forward"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// crowd is a node whose driver has submitted one task for each of many other nodes. The test plays those nodes. The
// node searches for them only once.
type crowd struct {
	*nodetest.World
	network  nodetest.DialRecorder
	d        *nodetest.Peer
	function uint32
}

func openCrowd(t *testing.T, nodes int) *crowd {
	t.Helper()
	c := &crowd{network: nodetest.DialRecorder{T: t, Accepted: make(chan net.Conn)}}
	c.World = nodetest.Open(t,
		func(cfg *kernel.Config) { cfg.Network, cfg.Scheduler.SpillbackEveryNs = c.network, int64(time.Hour) })
	others := make([]id.Node, nodes)
	for i := range others {
		others[i] = id.Node{2, byte(i)}
	}
	c.Knows(others...)
	c.d = c.Driver()
	c.function = c.d.Template(nodetest.AFunction, nodetest.Only("far"))
	c.submit(nodes)
	wait.UntilMet(t, func() (why string) {
		c.withJob(func(_ *nodetest.Node, j *kernel.Job, _ *kernel.Template) {
			if len(j.Links) == 0 {
				why = "the node connects to no peer"
			}
		})
		return why
	})
	return c
}

// submit submits tasks with one write, and waits until the node has handled them.
func (c *crowd) submit(tasks int) {
	frames := make([]nodetest.Message, tasks)
	for i := range frames {
		frames[i] = c.d.Submission(c.function).Submit
	}
	c.d.Send(frames...)
	c.d.Silence()
}

// withJob calls f under the node's lock, with the driver's job and its template.
func (c *crowd) withJob(f func(n *nodetest.Node, j *kernel.Job, tmpl *kernel.Template)) {
	c.Locked(func(n *nodetest.Node) {
		j := n.Jobs.Get(id.Job(c.d.Welcome.GetJobId()))
		f(n, j, j.SortedTemplates()[0])
	})
}

// accept opens one more link, and waits for its first task.
func (c *crowd) accept() {
	p := c.PlayNode(id.Node{2}, 1).Accept(<-c.network.Accepted)
	nodetest.Expect[*mobulav1.Hello](p)
	p.Send(&mobulav1.Welcome{CreditBytes: kernel.CreditWindow, CreditCount: kernel.CreditCount})
	nodetest.Expect[*mobulav1.Submit](p)
}

// report handles a capacity report on each open link.
func (c *crowd) report(n *nodetest.Node, j *kernel.Job, tmpl *kernel.Template, tasks, concurrent uint32) {
	for _, l := range j.Links {
		if l.Session == nil {
			continue
		}
		m := &mobulav1.Vacancy{Template: forward.NumberAt(l, tmpl), Tasks: tasks, Concurrent: concurrent}
		if err := n.Spillback.OnCapacityReport(l.Session, m); err != nil {
			c.T.Error(err)
		}
	}
}

// wantTasks checks how many tasks each peer has.
func (c *crowd) wantTasks(want ...int) {
	c.T.Helper()
	var got []int
	c.withJob(func(_ *nodetest.Node, j *kernel.Job, _ *kernel.Template) {
		for _, l := range j.Links {
			got = append(got, forward.ForwardedCount(l))
		}
	})
	if !slices.Equal(got, want) {
		c.T.Errorf("the peers have %v tasks, want %v", got, want)
	}
}

// openThreePeers returns a crowd of three peers with 8 CPUs. Each has one task, and has reported a capacity.
func openThreePeers(t *testing.T, capacity uint32) *crowd {
	t.Helper()
	c := openCrowd(t, 3)
	for range 3 {
		c.accept()
	}
	c.withJob(func(n *nodetest.Node, j *kernel.Job, tmpl *kernel.Template) { c.report(n, j, tmpl, capacity, 8) })
	return c
}

func TestOneSearchFindsAsManyNodesAsTheTasksFill(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const nodes = 3 * execution.SelectNodesMax
		openCrowd(t, nodes).wantTasks(make([]int, nodes)...)
	})
}

func TestAJobWithManyPeersAsksEachOfThemLessOften(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for nodes, want := range map[int]time.Duration{2: 40 * time.Millisecond, 90: 90 * time.Millisecond} {
			c := openCrowd(t, nodes)
			c.accept()
			c.withJob(func(n *nodetest.Node, j *kernel.Job, tmpl *kernel.Template) {
				c.report(n, j, tmpl, 1, 1)
				l := j.Links[slices.IndexFunc(j.Links, func(l *kernel.Link) bool { return l.Session != nil })]
				if got := time.Duration(forward.Capacities(l)[tmpl].NextRequest() - n.Loop.Now()); got != want {
					t.Errorf("a full peer among %d is asked again after %v, want %v", nodes, got, want)
				}
			})
		}
	})
}

func TestTasksOfAMillisecondGoToAllPeersInEqualShares(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openThreePeers(t, 88)
		c.submit(99)
		c.wantTasks(34, 34, 34)
	})
}

func TestTasksOfAMicrosecondGoToOnePeerUntilItReturnsThem(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openThreePeers(t, 80_008)
		c.submit(100)
		c.wantTasks(101, 1, 1)
		recalled := errorvalue.Encode(&mobulav1.ErrorValue{
			Kind: mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE, Execution: nodetest.NotExecuted,
		})
		c.withJob(func(n *nodetest.Node, j *kernel.Job, tmpl *kernel.Template) {
			for sequence := uint64(101); sequence > 1; sequence-- {
				if err := n.Spillback.OnResult(j.Links[0].Session,
					&mobulav1.Result{Sequence: sequence, Value: recalled}); err != nil {
					t.Error(err)
				}
			}
			n.Spillback.ForwardExcess(tmpl.Class)
		})
		c.wantTasks(1, 51, 51)
		c.submit(100)
		c.wantTasks(1, 151, 51)
	})
}

func TestATaskWaitsForANodeWithItsResourceToJoin(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t, nodetest.OnlyThere)
		here.Knows()
		d := here.Driver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Only("far")))
		if text := d.Warning(); !strings.Contains(text, "far") {
			t.Errorf("the driver is told %q", text)
		}
		here.Knows(there.N.ID)
		w := there.Worker()
		w.Done(w.Executes(c), "joined")
		if got := d.Result(c, 0); got != "joined" {
			t.Errorf("the task gives %q", got)
		}
	})
}

func TestTheDriverIsToldWhenTheLastNodeIsGoneThatCouldRunItsWork(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, func(c *kernel.Config) { c.Network = nodetest.Unreachable{} })
		w.Knows(id.Node{2}) // That node has just been lost, but the control plane does not know it yet.
		d := w.Driver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Only("far")))
		var tmpl *kernel.Template
		wait.UntilMet(t, func() string {
			w.N.Loop.Lock()
			defer w.N.Loop.Unlock()
			if o := w.N.Dir.Lookup(c.Object(0)); o != nil {
				if tmpl = kernel.TaskOfObject(o).Template; forward.SearchMisses(tmpl) > 0 {
					return ""
				}
			}
			return "no other node is looked for"
		})
		w.Locked(func(n *nodetest.Node) { n.Spillback.FindNoNode(tmpl) }) // Now it does.
		if text := d.Warning(); !strings.Contains(text, "far") {
			t.Errorf("the driver is told %q", text)
		}
		d.Cancel(c, false)
		d.Failure(c, nodetest.Cancelled)
		d.Goodbye()
		w.Quiescent()
	})
}

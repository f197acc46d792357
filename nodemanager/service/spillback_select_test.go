package service

import (
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// crowd is a node whose driver has submitted one task for each of many other nodes. The test plays those nodes. The
// node searches for them only once.
type crowd struct {
	*world
	network  dialRecorder
	d        *peer
	function uint32
}

func openCrowd(t *testing.T, nodes int) *crowd {
	t.Helper()
	c := &crowd{network: dialRecorder{t, make(chan net.Conn)}}
	c.world = open(t, func(cfg *Config) { cfg.Network, cfg.Scheduler.SpillbackEveryNs = c.network, int64(time.Hour) })
	others := make([]id.Node, nodes)
	for i := range others {
		others[i] = id.Node{2, byte(i)}
	}
	c.knows(others...)
	c.d = c.driver()
	c.function = c.d.template(aFunction, only("far"))
	c.submit(nodes)
	wait.UntilMet(t, func() (why string) {
		c.withJob(func(_ *Node, j *job, _ *template) {
			if len(j.links) == 0 {
				why = "the node connects to no peer"
			}
		})
		return why
	})
	return c
}

// submit submits tasks with one write, and waits until the node has handled them.
func (c *crowd) submit(tasks int) {
	frames := make([]message, tasks)
	for i := range frames {
		frames[i] = c.d.submission(c.function).Submit
	}
	c.d.send(frames...)
	c.d.silence()
}

// withJob calls f under the node's lock, with the driver's job and its template.
func (c *crowd) withJob(f func(n *Node, j *job, tmpl *template)) {
	c.locked(func(n *Node) {
		j := n.jobs.get(id.Job(c.d.welcome.GetJobId()))
		f(n, j, j.sortedTemplates()[0])
	})
}

// accept opens one more link, and waits for its first task.
func (c *crowd) accept() {
	p := c.playNode(id.Node{2}, 1).accept(<-c.network.accepted)
	expect[*mobulav1.Hello](p)
	p.send(&mobulav1.Welcome{CreditBytes: creditWindow, CreditCount: creditCount})
	expect[*mobulav1.Submit](p)
}

// report handles a capacity report on each open link.
func (c *crowd) report(n *Node, j *job, tmpl *template, tasks, concurrent uint32) {
	for _, l := range j.links {
		if l.session == nil {
			continue
		}
		if err := n.spillback.onCapacityReport(l.session,
			&mobulav1.Vacancy{Template: l.numbers[tmpl], Tasks: tasks, Concurrent: concurrent}); err != nil {
			c.t.Error(err)
		}
	}
}

// wantTasks checks how many tasks each peer has.
func (c *crowd) wantTasks(want ...int) {
	c.t.Helper()
	var got []int
	c.withJob(func(_ *Node, j *job, _ *template) {
		for _, l := range j.links {
			got = append(got, len(l.forwarded))
		}
	})
	if !slices.Equal(got, want) {
		c.t.Errorf("the peers have %v tasks, want %v", got, want)
	}
}

// openThreePeers returns a crowd of three peers with 8 CPUs. Each has one task, and has reported a capacity.
func openThreePeers(t *testing.T, capacity uint32) *crowd {
	t.Helper()
	c := openCrowd(t, 3)
	for range 3 {
		c.accept()
	}
	c.withJob(func(n *Node, j *job, tmpl *template) { c.report(n, j, tmpl, capacity, 8) })
	return c
}

func TestOneSearchFindsAsManyNodesAsTheTasksFill(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const nodes = 3 * selectNodesMax
		openCrowd(t, nodes).wantTasks(make([]int, nodes)...)
	})
}

func TestAJobWithManyPeersAsksEachOfThemLessOften(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for nodes, want := range map[int]time.Duration{2: 40 * time.Millisecond, 90: 90 * time.Millisecond} {
			c := openCrowd(t, nodes)
			c.accept()
			c.withJob(func(n *Node, j *job, tmpl *template) {
				c.report(n, j, tmpl, 1, 1)
				l := j.links[slices.IndexFunc(j.links, func(l *link) bool { return l.session != nil })]
				if got := time.Duration(l.capacity[tmpl].next - n.loop.now()); got != want {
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
			Kind: mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE, Execution: notExecuted,
		})
		c.withJob(func(n *Node, j *job, tmpl *template) {
			for sequence := uint64(101); sequence > 1; sequence-- {
				if err := n.spillback.onResult(j.links[0].session,
					&mobulav1.Result{Sequence: sequence, Value: recalled}); err != nil {
					t.Error(err)
				}
			}
			n.spillback.forwardExcess(tmpl.class)
		})
		c.wantTasks(1, 51, 51)
		c.submit(100)
		c.wantTasks(1, 151, 51)
	})
}

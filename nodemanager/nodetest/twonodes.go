package nodetest

import (
	"cmp"
	"maps"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// OpenTwo starts two nodes that know each other, with one CPU each.
func OpenTwo(t *testing.T, more ...func(here, there *kernel.Config)) (here, there *World) {
	t.Helper()
	e := &FakeNetwork{T: t, Nodes: make(map[id.Node]*Node)}
	a, b := id.Node{1}, id.Node{2}
	var configs [2]kernel.Config
	groups := newGroupTable()
	for _, change := range more {
		change(&configs[0], &configs[1])
	}
	opened := func(node id.Node, extra kernel.Config) *World {
		return Open(t, func(c *kernel.Config) {
			c.NodeID, c.Network, c.Address = node, Port{e, node}, extra.Address
			c.HeartbeatInterval = extra.HeartbeatInterval
			if extra.AdjustLimits != nil {
				c.AdjustLimits = extra.AdjustLimits
			}
			c.Scheduler.OverdueCheckNs = cmp.Or(extra.Scheduler.OverdueCheckNs, c.Scheduler.OverdueCheckNs)
			c.Scheduler.MaxWorkers, c.Resources.CPUs = extra.Scheduler.MaxWorkers,
				cmp.Or(extra.Resources.CPUs, c.Resources.CPUs)
			maps.Copy(c.Resources.Custom, extra.Resources.Custom)
		}, groups.sharedBy)
	}
	here, there = opened(a, configs[0]), opened(b, configs[1])
	e.Nodes[a], e.Nodes[b] = here.N, there.N
	here.Knows(b)
	there.Knows(a)
	return here, there
}

// OnlyThere gives the second node of OpenTwo one unit of the resource "far".
func OnlyThere(_, there *kernel.Config) {
	there.Resources.Custom = map[string]int64{"far": kernel.Unit}
}

// OpenBoth starts two nodes. One has the resource "near", and the other has the resource "far".
func OpenBoth(t *testing.T) (here, there *World) {
	t.Helper()
	return OpenTwo(t, func(here, there *kernel.Config) {
		here.Resources.Custom, there.Resources.Custom = map[string]int64{"near": 2 * kernel.Unit},
			map[string]int64{"far": 2 * kernel.Unit}
	})
}

// Pair is two nodes. The first has a driver, and its only CPU is busy.
type Pair struct {
	Here, There *World
	D           *Peer
	Near        *Peer
	Function    uint32
	Busy        Call
	Running     *mobulav1.Execute
}

// OpenPair starts the two nodes, and a task that keeps the first one busy.
func OpenPair(t *testing.T) *Pair {
	t.Helper()
	p := new(Pair)
	p.Here, p.There = OpenTwo(t)
	p.D = p.Here.Driver()
	p.Function = p.D.Template(AFunction)
	p.Busy = p.D.Submit(p.Function)
	p.Near = p.Here.Worker()
	p.Running = p.Near.Executes(p.Busy)
	return p
}

// End finishes the job, and checks that both nodes have released everything.
func (p *Pair) End() {
	p.D.T.Helper()
	p.Near.Done(p.Running, "busy")
	p.D.SilenceOrResult()
	p.D.Goodbye()
	for _, w := range []*World{p.Here, p.There} {
		w.returnEmptySegments()
		w.Quiescent()
	}
	for _, w := range []*World{p.Here, p.There} {
		w.Locked(func(n *Node) {
			if n.Remote.Count() > 0 {
				w.T.Errorf("%d remote objects are left", n.Remote.Count())
			}
		})
	}
}

// Overloaded is a pair whose second node expects short tasks. It has accepted two: one runs, and the other is queued.
type Overloaded struct {
	*Pair
	Far          *Peer
	Long, Queued Call
	RunningThere *mobulav1.Execute
}

// OpenOverloaded leaves the first node busy. change applies to the function of the two tasks. With timer, the second
// node reports overdue tasks by itself.
func OpenOverloaded(t *testing.T, timer bool, change ...func(*mobulav1.Template)) *Overloaded {
	t.Helper()
	p := &Overloaded{Pair: new(Pair)}
	p.Here, p.There = OpenTwo(t, func(_, there *kernel.Config) {
		if timer {
			there.Scheduler.OverdueCheckNs = 1_000_000
		}
	})
	p.D = p.Here.Driver()
	p.Busy = p.D.Submit(p.D.Template(AFunction, Options(func(o *mobulav1.Options) { o.MaxRetries = new(int32(7)) })))
	p.Near = p.Here.Worker()
	p.Running = p.Near.Executes(p.Busy)
	p.Function = p.D.Template(AFunction, change...)
	short := p.D.Submit(p.Function)
	p.Far = p.There.Worker()
	p.Far.Done(p.Far.Executes(short), "short")
	p.D.Result(short, 0)
	p.Flush(p.There)
	p.Long, p.Queued = p.D.Submission(p.Function), p.D.Submission(p.Function)
	p.D.Send(p.Long.Submit, p.Queued.Submit)
	p.RunningThere = p.Far.Executes(p.Long)
	wait.UntilMet(t, func() string {
		if !p.IsThere(p.Queued) {
			return "the second task is not forwarded"
		}
		return ""
	})
	return p
}

// Flush returns when the other node has handled all frames that a node has sent, and that node has handled the answers.
func (p *Overloaded) Flush(from *World) {
	var l *kernel.Link
	from.Locked(func(n *Node) { l = OnlyLink(n) })
	if _, err := from.N.Peers.Ask(from.T.Context(), l,
		&mobulav1.Query{Kind: &mobulav1.Query_Resources{Resources: new(mobulav1.ResourcesQuery)}}); err != nil {
		from.T.Fatal(err)
	}
}

// IsThere reports whether the second node has a task.
func (p *Overloaded) IsThere(c Call) (found bool) {
	p.There.Locked(func(n *Node) { found = n.Dir.Lookup(c.Object(0)) != nil })
	return found
}

// BecomeIdle finishes the task on the first node.
func (p *Overloaded) BecomeIdle() {
	p.Near.Done(p.Running, "busy")
	p.D.Result(p.Busy, 0)
}

// Finish finishes the task that runs on the second node, and checks that nothing else runs or is left.
func (p *Overloaded) Finish(running *mobulav1.Execute, c Call) {
	p.Far.Done(running, "there")
	if got := p.D.Result(c, 0); got != "there" {
		p.D.T.Errorf("the result is %q", got)
	}
	p.Far.Silence()
	p.Near.Silence()
	p.D.Goodbye()
	p.Here.Quiescent()
	p.There.Quiescent()
}

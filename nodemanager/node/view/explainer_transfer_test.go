package view_test

import (
	"context"
	"fmt"
	"net"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/bytesize"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/view"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

const (
	linkRate   = 8 << 20 // in bytes per second
	valueBytes = 20 << 20
	// By checkAfter, the link has carried checkBytes. That is less than one value, and much more than the bytes that a
	// node has read and has not counted yet.
	checkBytes = 18 << 20
	checkAfter = checkBytes * time.Second / linkRate

	transferReason = mobulav1.WaitReason_WAIT_REASON_TRANSFER
)

// slowPort limits the rate at which a node reads from all its bulk connections together.
type slowPort struct {
	nodetest.Port
	turn chan struct{} // is full while a connection uses the link
}

type slowConn struct {
	net.Conn
	turn chan struct{}
}

func (p slowPort) Dial(ctx context.Context, node id.Node, address, protocol string) (net.Conn, error) {
	nc, err := p.Port.Dial(ctx, node, address, protocol)
	if err != nil || protocol != kernel.ProtocolBulk {
		return nc, err
	}
	return slowConn{nc, p.turn}, nil
}

func (c slowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), 32<<10)])
	c.turn <- struct{}{}
	<-time.After(time.Duration(n) * time.Second / linkRate)
	<-c.turn
	return n, err
}

// slowPair is two nodes with a slow link. The first has the driver, and the second has the resource "far".
type slowPair struct {
	here, there *nodetest.World
	d           *nodetest.Peer
}

func openSlowPair(t *testing.T, change ...func(*kernel.Config)) slowPair {
	t.Helper()
	network := &nodetest.FakeNetwork{T: t, Nodes: make(map[id.Node]*nodetest.Node)}
	var p slowPair
	p.here = nodetest.Open(t, func(c *kernel.Config) {
		c.NodeID, c.Network = id.Node{1}, nodetest.Port{FakeNetwork: network, Node: id.Node{1}}
	})
	p.there = nodetest.Open(t, append(change, func(c *kernel.Config) {
		c.NodeID, c.Resources.Custom["far"] = id.Node{2}, kernel.Unit
		c.Network = slowPort{nodetest.Port{FakeNetwork: network, Node: c.NodeID}, make(chan struct{}, 1)}
	})...)
	network.Nodes[p.here.N.ID], network.Nodes[p.there.N.ID] = p.here.N, p.there.N
	p.here.Knows(p.there.N.ID)
	p.there.Knows(p.here.N.ID)
	p.here.State()
	p.there.State()
	p.d = p.here.Driver()
	return p
}

// put stores a value on the first node.
func (p slowPair) put() id.Object { return p.d.Put(p.d.Write(make([]byte, valueBytes))) }

// describe returns the second node's line about a task, and the group that waits for that reason. It asks the first
// node for both.
func (p slowPair) describe(c nodetest.Call, reason mobulav1.WaitReason) (line string, group *mobulav1.WaitingGroup) {
	t := p.here.T
	t.Helper()
	explained, err := p.here.State().Explain(t.Context(),
		&mobulav1.ExplainRequest{Id: c.TaskId, Scope: nodetest.WholeCluster})
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range explained.GetSteps() {
		if step.GetReason() == reason && id.Task(step.GetTaskId()) == c.ID {
			line = step.GetText()
		}
	}
	for _, g := range p.waiting() {
		if g.GetReason() == reason {
			group = g
		}
	}
	return line, group
}

func (p slowPair) waiting() []*mobulav1.WaitingGroup {
	t := p.here.T
	t.Helper()
	r, err := p.here.State().Activity().GetWaiting(t.Context(),
		&mobulav1.GetWaitingRequest{Scope: nodetest.WholeCluster})
	if err != nil {
		t.Fatal(err)
	}
	return r.GetGroups()
}

// expectProgress waits for checkAfter. It then checks that the explanation of a task and its group show the bytes, the
// source and the rate of the link, and that count tasks are in that group.
func (p slowPair) expectProgress(c nodetest.Call, reason mobulav1.WaitReason, values string, size, count uint64) {
	t := p.here.T
	t.Helper()
	<-time.After(checkAfter)
	line, group := p.describe(c, reason)
	if group.GetCount() != count || string(group.GetTaskId()) != string(c.TaskId) {
		t.Errorf("the group is %v", group)
	}
	progress := regexp.MustCompile(fmt.Sprintf(
		`for the transfer of %s: (.+) of %s have arrived from node %v, at (.+)/s$`,
		values, bytesize.Format(size), p.here.N.ID))
	isAbout := func(text string, want uint64) bool {
		got, err := bytesize.Parse(text)
		return err == nil && got > want*3/4 && got < want*5/4
	}
	for _, text := range []string{line, group.GetDetail()} {
		m := progress.FindStringSubmatch(text)
		if len(m) != 3 || !isAbout(m[1], checkBytes) || !isAbout(m[2], linkRate) {
			t.Errorf("the wait is described as %q", text)
		}
	}
}

// expectArrival checks that no task waits for a transfer once the link has had time for two values. It then finishes
// the job.
func (p slowPair) expectArrival() {
	p.here.T.Helper()
	<-time.After(2 * valueBytes * time.Second / linkRate)
	for _, g := range p.waiting() {
		if g.GetReason() == transferReason || strings.Contains(g.GetDetail(), "transfer") {
			p.here.T.Errorf("after the transfer, a group is %v", g)
		}
	}
	p.d.Goodbye()
}

func TestATaskShowsTheTransferOfItsArguments(t *testing.T) {
	t.Parallel()
	for name, kind := range map[string]mobulav1.TemplateKind{
		"function": nodetest.AFunction, "constructor": nodetest.AnActor,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				p := openSlowPair(t)
				first, second := p.put(), p.put()
				task := p.d.Submit(p.d.Template(kind, nodetest.Only("far")), nodetest.Refs(first, second, first))
				p.there.Worker()
				p.expectProgress(task, transferReason, "2 values", 2*valueBytes, 1)
				p.expectArrival()
			})
		})
	}
}

func TestCallsShowTheTransferOfTheirArgumentsAndCountOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := openSlowPair(t)
		value := p.put()
		actor := p.d.Submit(p.d.Template(nodetest.AnActor, nodetest.Options(nodetest.FarActor)))
		w := p.there.Worker()
		w.Done(w.Executes(actor), "created")
		p.d.Result(actor, 0)
		method := p.d.Template(nodetest.AMethod)
		call := p.d.Submit(method, nodetest.On(actor), nodetest.Refs(value))
		p.d.Submit(method, nodetest.On(actor), nodetest.Refs(value))
		p.expectProgress(call, transferReason, "1 value", valueBytes, 2)
		if groups := p.waiting(); len(groups) != 1 {
			t.Errorf("the groups are %v", groups)
		}
		p.expectArrival()
	})
}

func TestAGetShowsTheTransferOfItsValue(t *testing.T) {
	t.Parallel()
	for _, shared := range []bool{false, true} {
		t.Run(fmt.Sprint("shared=", shared), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				const reason = mobulav1.WaitReason_WAIT_REASON_GET
				p := openSlowPair(t)
				value := p.put()
				change, start := []func(*mobulav1.Template){nodetest.Only("far")}, p.there.Worker
				if !shared {
					change, start = append(change, nodetest.InPython), p.there.PythonWorker
				}
				task := p.d.Submit(p.d.Template(nodetest.AFunction, change...), nodetest.Inside(value))
				w := start()
				run := w.Executes(task)
				w.Hold(value)
				w.Get(value)
				w.Send(nodetest.Blocked(run))
				if shared {
					synctest.Wait()
					// Another task of the process may have asked for the value.
					if line, _ := p.describe(task, reason); line == "" || strings.Contains(line, "transfer") {
						t.Errorf("before the worker's report, the wait is described as %q", line)
					}
					w.Send(nodetest.Awaiting(run, 0, value))
				}
				p.expectProgress(task, reason, "1 value", valueBytes, 1)
				p.expectArrival()
			})
		})
	}
}

func TestAPullThatWaitsForRoomShowsNoSourceAndNoRate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := openSlowPair(t, func(c *kernel.Config) { c.StoreBytes = valueBytes * 3 / 2 })
		p.there.Driver().Room(valueBytes)
		task := p.d.Submit(p.d.Template(nodetest.AFunction, nodetest.Only("far")), nodetest.Refs(p.put()))
		p.there.Worker()
		const want = "waits for the transfer of 1 value: 0 B of 20.0 MiB have arrived; no source yet for 1 value"
		wait.UntilMet(t, func() string {
			if line, g := p.describe(task, transferReason); !strings.HasSuffix(line, want) || g.GetDetail() != want {
				return fmt.Sprintf("the line is %q, and the group is %v", line, g)
			}
			return ""
		})
	})
}

func TestManyPullsAreSummedUp(t *testing.T) {
	t.Parallel()
	pulls := []kernel.PullProgress{{SizeBytes: 4 << 20}, {SizeBytes: 4 << 20, Source: id.Node{1}}}
	for _, node := range []byte{5, 4, 3, 2, 1, 2} {
		pulls = append(pulls, kernel.PullProgress{
			ArrivedBytes: 1 << 20, SizeBytes: 4 << 20, Source: id.Node{node}, Elapsed: 2 * time.Second,
		})
	}
	want := fmt.Sprintf("the transfer of 8 values: 6.0 MiB of 32.0 MiB have arrived from node %v and node %v and "+
		"node %v and 2 other nodes, at 3.0 MiB/s; no source yet for 1 value", id.Node{1}, id.Node{2}, id.Node{3})
	if got := view.DescribePulls(pulls); got != want {
		t.Errorf("the pulls are described as %q, want %q", got, want)
	}
}

package servers

import (
	"bytes"
	"context"
	"encoding/hex"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/clients/go/mobula"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/framework/harness/gate"
	"github.com/mobula-dev/mobula/tests/framework/long"
	"github.com/mobula-dev/mobula/tests/framework/wait"
	"github.com/mobula-dev/mobula/tests/integration/work"
)

var rounds = flag.Int("rounds", 50, "how often each fault is injected into the leader in the long tests")

// program is a driver with work that no trouble of the servers may touch: a task that runs and an actor, both at
// another member, and an object.
type program struct {
	t      *testing.T
	ctx    context.Context
	near   *node
	far    *node
	gate   *gate.Gate
	task   mobula.Ref[work.Where]
	actor  work.LogHandle
	calls  int
	object mobula.Ref[[]byte]
}

const objectBytes = 1 << 20

func startProgram(t *testing.T, at *node, flags ...string) *program {
	t.Helper()
	p := &program{
		t:    t,
		gate: gate.New(t),
		near: at.joiner(append(flags, "--cpus=1")...).start(),
		far:  at.joiner(append(flags, "--cpus=2", "--resource=far=2")...).start(),
	}
	p.ctx = p.near.open()
	p.task = work.StopRemote(p.ctx, p.gate.Address(), "task", mobula.Resource("far", 1), mobula.MaxRetries(0))
	p.actor = work.NewLogRemote(p.ctx, "first", mobula.Resource("far", 1), mobula.Name("log"))
	var err error
	p.object, err = mobula.Put(p.ctx, make([]byte, objectBytes))
	check(t, err)
	p.gate.Await(t, "task")
	p.works()
	return p
}

// works checks that the actor has its state, and that a new task can read the object.
func (p *program) works() {
	p.t.Helper()
	p.calls++
	if lines := harness.Get(p.t, p.actor.AppendRemote(p.ctx, "line")); lines != 1+p.calls {
		p.t.Errorf("the actor has %d lines after %d calls", lines, p.calls)
	}
	echo := work.EchoRefs(p.ctx, p.object)
	defer echo.Release()
	if got := len(harness.Get(p.t, echo)); got != objectBytes {
		p.t.Errorf("the object has %d bytes", got)
	}
}

// finish checks that the task has run all the time.
func (p *program) finish() {
	p.t.Helper()
	p.works()
	p.gate.Open("task", "")
	harness.Get(p.t, p.task)
}

// knows waits until a node has learnt of servers, and has written that down for its next start.
func (n *node) knows(servers ...*node) {
	n.t.Helper()
	wait.Until(n.t, "the node knows the servers", func() bool {
		text, err := os.ReadFile(filepath.Join(n.Dir, "addresses"))
		return err == nil && !slices.ContainsFunc(servers, func(s *node) bool {
			return !bytes.Contains(text, []byte(s.Host+":"))
		})
	})
}

// stateOf returns how a node lists another.
func (n *node) stateOf(other *node) string {
	for _, row := range poll[struct{ Nodes []map[string]any }](n, "list", "nodes").Nodes {
		if row["node_id"] == other.ID() {
			return fmt.Sprint(row["state"])
		}
	}
	return ""
}

// hearsOf waits until a node lists a heartbeat of another node that has arrived after a time.
func (n *node) hearsOf(other *node, after time.Time) {
	n.t.Helper()
	client, err := agent.Dial(n.t.Context(), "unix:"+n.Dir)
	check(n.t, err)
	defer func() { check(n.t, client.Close()) }()
	wait.Until(n.t, "a heartbeat arrives", func() bool {
		passed := time.Since(after)
		listed, err := client.ListNodes(n.t.Context(), &mobulav1.ListNodesRequest{})
		return err == nil && slices.ContainsFunc(listed.GetNodes(), func(row *mobulav1.NodeInfo) bool {
			age := time.Duration(row.GetHeardNs())
			return hex.EncodeToString(row.GetRecord().GetRef().GetNodeId()) == other.ID() && age > 0 && age < passed
		})
	})
}

// The README makes this promise, so the test belongs to the quick tests.
func TestThreeServersSurviveTheLossOfTheirLeader(t *testing.T) {
	t.Parallel()
	all := startServers(t, 3, "--lease=1h") // Neither a lease nor a query can expire, however busy the machine is.
	leader := healthy(all...)
	p := startProgram(t, leader) // Its members have joined at the server that is lost.
	p.near.knows(all...)
	p.far.knows(all...)
	put(p.ctx, t, "before")

	leader.Kill()

	ctx, cancel := context.WithTimeout(p.ctx, waitLimit)
	defer cancel()
	put(ctx, t, "later")
	p.finish()
	actor := work.NewLogRemote(p.ctx, "first", mobula.Resource("far", 1), mobula.Name("new"))
	harness.Get(t, actor.AppendRemote(p.ctx, "line"))
	survivors := slices.DeleteFunc(all, func(n *node) bool { return n == leader })
	survivors[0].joiner().start().has("before", "later")
	survivors[1].has("before", "later")
}

func TestClusterOutlivesItsFirstHead(t *testing.T) {
	t.Parallel()
	long.Test(t, "it starts six nodes, and waits until a lease has expired")
	first := newNode(t, "up", "--shards=2").start()
	p := startProgram(t, first) // its members hear of the other servers later
	put(p.ctx, t, "before")
	second, third := first.joiner("--control").start(), first.joiner("--control").start()
	p.near.knows(second, third)
	p.far.knows(second, third)
	first.Kill()
	p.works()
	put(p.ctx, t, "during")
	wait.Until(t, "the first head is declared dead", func() bool { return second.stateOf(first) == "dead" })
	p.finish()
	third.joiner().start().has("before", "during")
	p.far.Kill()
	p.far.start() // with the address of the first head
	healthy(first.start(), second, third)
	first.has("before", "during")
}

func TestFiveServersOutliveTwo(t *testing.T) {
	t.Parallel()
	long.Test(t, "starts seven nodes")
	all := startServers(t, 5, "--shards=4")
	p := startProgram(t, all[0])
	leader := slices.Index(all, healthy(all...))
	all[leader].Kill()
	all[(leader+1)%5].Signal(syscall.SIGSTOP)
	put(p.ctx, t, "key")
	p.finish()
	all[(leader+2)%5].has("key")
}

func TestWithoutAMajorityCallsSaySoAndWorkGoesOn(t *testing.T) {
	t.Parallel()
	withModestLease(t)
	all := startServers(t, 3)
	p := startProgram(t, all[0])
	put(p.ctx, t, "before")
	all[0].Kill()
	all[1].Kill()
	leaseOver := time.After(modestLease + time.Second)
	if _, err := mobula.GetKey(p.ctx, "before"); err == nil ||
		!strings.Contains(err.Error(), "no majority of the 3 servers") ||
		!strings.Contains(err.Error(), "keep working") {
		t.Errorf("a read: %v", err)
	}
	refused(t, "majority", "list", "jobs", p.near.at())
	refused(t, "majority", all[2].joiner().Args()...)
	if list := ask[serverList](all[2], "controlplane", "servers"); list.Majority {
		t.Errorf("servers: %+v", list)
	}
	<-leaseOver
	p.works()
	all[2].Kill()
	healthy(all[1].start(), all[2].start(), all[0].start()) // the first of them starts without the others
	put(p.ctx, t, "later")
	p.finish()
	p.near.has("before", "later")
}

func TestMemberEndsWhenTheServersStayAway(t *testing.T) {
	t.Parallel()
	long.Test(t, "a lease takes five seconds")
	all := startServers(t, 3)
	member := all[0].joiner("--outage-timeout=3s", "--rejoin-timeout=0").start()
	ctx := member.open()
	all[0].Kill()
	put(ctx, t, "it has failed over")
	all[1].Kill()
	all[2].Kill()
	member.AwaitExit("the node has stopped: the control plane has not answered")
}

func TestServerThatIsCutOffEndsItsWorkAndVotesOn(t *testing.T) {
	t.Parallel()
	long.Test(t, "a lease takes five seconds")
	all := startServers(t, 3, "--cpus=1")
	g := gate.New(t)
	work.StopRemote(all[0].open(), g.Address(), "task")
	task := g.Await(t, "task")
	for _, other := range all[1:] { // the first cannot tell that from a network in which they go on without it
		other.Signal(syscall.SIGSTOP)
	}
	task.AwaitGone(t)
	for _, other := range all[1:] {
		other.Signal(syscall.SIGCONT)
	}
	wait.Until(t, "the node has restarted", func() bool { return strings.Count(all[0].Log(), "node is ready") > 1 })
	healthy(all...)
	ctx := all[0].open()
	put(ctx, t, "key")
	harness.Get(t, work.AddRemote(ctx, 1, 2))
}

// victim is a server to which all faults can be done.
type victim struct {
	*node
	inbound *valve
}

func (v victim) hangFile() string { return v.Dir + ".hang" }

func startVictims(t *testing.T) (all []*node, victims map[*node]victim) {
	t.Helper()
	victims = make(map[*node]victim)
	for command := []string{"up", "--shards=2"}; len(all) < 3; command = joinIn(all[0].Log(), "--control") {
		v := victim{node: newNode(t, command...)}
		inside := net.JoinHostPort(v.Host, "6381")
		v.inbound = openValve(t, inside)
		v.Command = append(v.Command, "--listen="+inside, "--advertise="+v.inbound.address,
			"--fault=disk:hang-while="+v.hangFile())
		all, victims[v.node] = append(all, v.start()), v
	}
	return all, victims
}

// count raises a number in the control plane until stop is called, which returns how often. Each write builds on the
// version that was acknowledged last, so it fails if that was lost, or if it is applied twice.
func count(ctx context.Context, t *testing.T) (stop func() int) {
	t.Helper()
	version, err := mobula.PutKey(ctx, "count", nil)
	check(t, err)
	var stopped atomic.Bool
	total := make(chan int)
	go func() {
		writes := 0
		for tick := time.Tick(10 * time.Millisecond); !stopped.Load() && err == nil; <-tick {
			writes++
			if version, err = mobula.CompareAndSetKey(ctx, "count", fmt.Append(nil, writes), version); err != nil {
				t.Errorf("write %d: %v", writes, err)
			}
		}
		total <- writes
	}()
	stop = sync.OnceValue(func() int {
		stopped.Store(true)
		return <-total
	})
	t.Cleanup(func() { stop() })
	return stop
}

//nolint:paralleltest // It measures time.
func TestFailoverIsAPause(t *testing.T) {
	long.Test(t, "each fault needs five nodes, and package replica simulates all faults")
	for _, fault := range []struct {
		name         string
		inject, heal func(victim)
	}{
		{"killed", victim.Kill, func(v victim) { v.start() }},
		{"paused", func(v victim) { v.Signal(syscall.SIGSTOP) }, func(v victim) { v.Signal(syscall.SIGCONT) }},
		{
			"cut off one way", func(v victim) { v.inbound.shut.Store(true) },
			func(v victim) { v.inbound.shut.Store(false) },
		},
		{
			"disk hangs", func(v victim) { check(v.t, os.WriteFile(v.hangFile(), nil, 0o600)) }, func(v victim) {
				check(v.t, os.Remove(v.hangFile()))
			},
		},
	} {
		t.Run(fault.name, func(t *testing.T) {
			all, victims := startVictims(t)
			p := startProgram(t, all[0])
			stop := count(p.ctx, t)
			var pauses []time.Duration
			for len(pauses) == 0 || len(pauses) < *rounds {
				leader := victims[healthy(all...)]
				injected := time.Now()
				fault.inject(leader)
				p.works()
				put(p.ctx, t, fmt.Sprint("round ", len(pauses)))
				pauses = append(pauses, time.Since(injected).Round(time.Millisecond))
				recovered := time.Now()
				fault.heal(leader)
				// Without a heartbeat between them, several faults would be one outage that is longer than a lease.
				p.near.hearsOf(p.far, recovered)
				p.far.hearsOf(p.near, recovered)
			}
			healthy(all...)
			writes := stop()
			p.finish()
			slices.Sort(pauses)
			p99 := pauses[(len(pauses)*99+99)/100-1]
			t.Logf("%d rounds, %d writes beside them; from the fault to the next write: median %v, p99 %v",
				len(pauses), writes, pauses[len(pauses)/2], p99)
			if p99 >= 3*time.Second {
				t.Errorf("p99 is not below three seconds: %v", pauses)
			}
		})
	}
}

func TestWritesHappenOnceWhateverBecomesOfTheirRPCs(t *testing.T) {
	t.Parallel()
	kinds, command := []string{"lose-request", "lose-reply", "duplicate", "delay=5ms"}, []string{"up"}
	for _, kind := range kinds {
		command = append(command, "--fault=ApplyCommands:"+kind+",rate=0.3")
	}
	server := newNode(t, command...).start()
	stop := count(server.joiner().start().open(), t)
	for _, kind := range kinds {
		wait.Until(t, kind+" has fired", func() bool {
			return strings.Count(server.Log(), "fault="+strings.TrimSuffix(kind, "=5ms")) >= 8
		})
	}
	writes := stop()
	if got, err := mobula.GetKey(server.open(), "count"); err != nil || string(got.Value) != fmt.Sprint(writes) {
		t.Errorf("after %d writes the count is %s, %v", writes, got.Value, err)
	}
}

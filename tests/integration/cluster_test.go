package integration

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/framework/harness/gate"
	"github.com/mobula-dev/mobula/tests/framework/long"
	"github.com/mobula-dev/mobula/tests/integration/work"
)

// storeBytes is the capacity of a node's object store where the test does not say it.
const storeBytes = 256 * mib

// first starts the head of a cluster, with one CPU unless cfg says otherwise.
func first(t *testing.T, cfg agent.Config) *harness.Node {
	t.Helper()
	cfg.Listen = "127.0.0.1"
	return member(t, nil, cfg)
}

// member starts a node that joins the cluster of a head, with one CPU unless cfg says otherwise. The two are as far
// apart as on two machines.
func member(t *testing.T, of *harness.Node, cfg agent.Config) *harness.Node {
	t.Helper()
	if of != nil {
		cfg.Join = of.Join
	}
	cfg.Distant = true
	if cfg.CPUs == 0 {
		cfg.CPUs = 1
	}
	if cfg.StoreBytes == 0 {
		cfg.StoreBytes = storeBytes
	}
	return harness.StartNode(t, cfg)
}

// with is a configuration with ten units of a resource, which the tests name after the node that has it.
func with(resource string) agent.Config {
	return agent.Config{Resources: map[string]float64{resource: 10}}
}

// at has a task or an actor run at the node with that resource.
func at(resource string) mobula.Option { return mobula.Resource(resource, 1) }

// ranAt reports whether a process is a worker of a node.
func ranAt(node *harness.Node, pid int) bool {
	return slices.Contains(harness.Descendants(node.PID()), pid)
}

func TestTasksThatMeetRunAtTwoNodes(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		a := first(t, agent.Config{})
		b := member(t, a, agent.Config{})
		g := gate.New(t)
		ctx := harness.Open(t, mobula.WithAddress(a.Address))
		refs := []mobula.Ref[work.Where]{
			work.StopRemote(ctx, g.Address(), "meet"), work.StopRemote(ctx, g.Address(), "meet"),
		}
		one, other := g.Await(t, "meet"), g.Await(t, "meet") // both are there, and a node has one CPU
		if ranAt(a, one.PID) == ranAt(a, other.PID) || ranAt(b, one.PID) == ranAt(b, other.PID) {
			t.Errorf("the tasks run in the processes %d and %d: not one at each node", one.PID, other.PID)
		}
		g.Open("meet", "")
		for _, r := range refs {
			harness.Get(t, r)
		}
	})
}

func TestValuesMoveBetweenSameHostPeers(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		a := harness.StartNode(t, agent.Config{Listen: "127.0.0.1", CPUs: 1, StoreBytes: storeBytes})
		harness.StartNode(t, agent.Config{
			Join: a.Join, CPUs: 1, StoreBytes: storeBytes, Resources: map[string]float64{"b": 1},
		})
		ctx := harness.Open(t, mobula.WithAddress(a.Address))
		b := work.PatternRemote(ctx, 10*mib, 7, at("b"))
		if here, there := harness.Get(t, work.SumRefs(ctx, b, at("b"))),
			harness.Get(t, work.SumRefs(ctx, b)); here != there {
			t.Errorf("the checksum is %x at one node and %x at the other", here, there)
		}
	})
}

func TestLargeValueOfAnotherNodeArrivesWhole(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		// The quick size is more than one segment, and more than the longest range of a transfer.
		size := long.Size(80*mib, 1<<30)
		room := uint64(size) + storeBytes
		a := first(t, agent.Config{StoreBytes: room})
		member(t, a, agent.Config{StoreBytes: room, Resources: map[string]float64{"b": 1}})
		ctx := harness.Open(t, mobula.WithAddress(a.Address))
		ref := work.PatternRemote(ctx, size, 7, at("b"))
		sum := work.SumRefs(ctx, ref, at("b")) // where it lies
		var got uint32
		if err := ref.View(ctx, func(b []byte) error {
			got = crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli))
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		if want := harness.Get(t, sum); got != want {
			t.Errorf("the checksum of %d bytes is %x here and %x there", size, got, want)
		}
		if here := harness.Get(t, work.SumRefs(ctx, ref)); here != got { // from the copy of this node
			t.Errorf("the checksum of the copy is %x, want %x", here, got)
		}
	})
}

func TestTasksWaitForTheNodeThatHasTheirResource(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		output := make(told, 100)
		a := first(t, agent.Config{})
		ctx := harness.Open(t, mobula.WithAddress(a.Address), mobula.WithOutput(output))
		waiting := work.HereRemote(ctx, at("late"))
		log := work.NewLogRemote(ctx, "first", at("late"))
		where := log.WhereRemote(ctx)
		if text := <-output; !strings.Contains(text, "late") || !strings.Contains(text, "cluster_test.go:") {
			t.Errorf("the driver is told %q", text)
		}
		late := member(t, a, with("late"))
		for _, r := range []mobula.Ref[work.Where]{waiting, where} {
			if w := harness.Get(t, r); !ranAt(late, w.PID) {
				t.Errorf("%s ran in process %d, not at the node that joined", w.Function, w.PID)
			}
		}
	})
}

func TestAnExplanationGoesOnAtTheNodeThatHasTheTask(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		a := first(t, agent.Config{})
		member(t, a, with("b"))
		g := gate.New(t)
		ctx := harness.Open(t, mobula.WithAddress(a.Address))
		ref := work.StopRemote(ctx, g.Address(), "there", at("b"))
		v := g.Await(t, "there")
		if why, err := mobula.Explain(ctx, ref); err != nil ||
			!strings.Contains(why, fmt.Sprint("runs in process ", v.PID)) {
			t.Errorf("the explanation is %q, error %v", why, err)
		}
		v.Release("")
		harness.Get(t, ref)
	})
}

func TestThreeNodesRunTasksThatSubmitTasks(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		a := first(t, with("a"))
		member(t, a, with("b"))
		member(t, a, with("c"))
		ctx := harness.Open(t, mobula.WithAddress(a.Address))
		for _, node := range []string{"a", "b", "c"} {
			if got := harness.Get(t, work.FanRemote(ctx, 20, at(node))); got != 210 {
				t.Errorf("a fan at node %s returned %d", node, got)
			}
			if got := harness.Get(t, work.DepthRemote(ctx, 10, at(node))); got != 10 {
				t.Errorf("nested tasks from node %s returned %d", node, got)
			}
			box := work.PackRemote(ctx, 1, at(node))
			for _, other := range []string{"a", "b", "c"} {
				if got := harness.Get(t, work.UnpackRefs(ctx, box, at(other))); got != 15 {
					t.Errorf("refs that were made at node %s are %d at node %s", node, got, other)
				}
			}
			nested := harness.Get(t, work.NestRemote(ctx, 7, at(node)))
			if got := harness.Get(t, harness.Get(t, nested)); got != 7 {
				t.Errorf("a ref of a ref from node %s leads to %d", node, got)
			}
		}
	})
}

func TestErrorsCrossNodes(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		a := first(t, with("a"))
		member(t, a, with("b"))
		ctx := harness.Open(t, mobula.WithAddress(a.Address))
		check := func(what string, err error) {
			var small *work.TooSmallError
			if !errors.Is(err, work.ErrEmpty) || !errors.As(err, &small) ||
				*small != (work.TooSmallError{Want: 7, Have: 3}) {
				t.Errorf("%s: %v", what, err)
			}
		}
		check("of a task at another node",
			harness.Failure(t, work.FailRemote(ctx, work.FailJoined, at("b")), mobula.TaskFailed))
		check("through tasks at both",
			harness.Failure(t, work.RelayRemote(ctx, 3, work.FailJoined, at("b")), mobula.TaskFailed))
		failed := work.FlakyRemote(ctx, openGate(t, "joined", work.FailJoined), "joined", at("b"))
		check("of an argument from another node",
			harness.Failure(t, work.AddRefs(ctx, failed, mobula.Val(1), at("a")), mobula.TaskFailed))
		panicked := harness.Failure(t, work.PanicRemote(ctx, "error", at("b")), mobula.TaskFailed)
		if !errors.Is(panicked, work.ErrEmpty) || !strings.Contains(panicked.Stack, "work.Panic") {
			t.Errorf("a panic at another node: %+v", panicked)
		}
		method := harness.Failure(t, work.NewLogRemote(ctx, "first", at("b")).FailRemote(ctx), mobula.TaskFailed)
		if !errors.Is(method, work.ErrEmpty) {
			t.Errorf("of an actor's method: %+v", method)
		}
		harness.Fails(t, work.CrashRemote(ctx, openGate(t, "crash", ""), "crash", work.CrashKill, mobula.MaxRetries(1),
			at("b")), mobula.WorkerCrashed)
	})
}

// openGate returns the address of a gate that answers whoever comes under a name.
func openGate(t *testing.T, name, answer string) string {
	t.Helper()
	g := gate.New(t)
	g.Open(name, answer)
	return g.Address()
}

func TestRefsDroppedEarlyLeaveNothingAtAnyNode(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		a := first(t, with("a"))
		b := member(t, a, with("b"))
		ctx := harness.Open(t, mobula.WithAddress(a.Address))
		g := gate.New(t)
		for i := range 200 {
			work.AddRemote(ctx, i, i, at("b"))
			work.PackRemote(ctx, i, at([]string{"a", "b"}[i%2])).Release()
		}
		for range 10 {
			large := work.MakeRemote(ctx, mib, at("b"))
			work.EchoRefs(ctx, large, at("a")).Release()
			large.Release()
		}
		stopped := work.StopRemote(ctx, g.Address(), "stop", at("b"))
		g.Await(t, "stop")
		if err := mobula.Cancel(stopped); err != nil {
			t.Fatal(err)
		}
		harness.Fails(t, stopped, mobula.Cancelled)
		stopped.Release()
		empty(ctx, t, map[string]*harness.Node{"a": a, "b": b})
	})
}

// empty checks that the session has left nothing at the nodes, which are named after their resources.
func empty(ctx context.Context, t *testing.T, nodes map[string]*harness.Node) {
	t.Helper()
	for _, node := range nodes {
		harness.CheckEmpty(t, node.Address, func() {
			gc()
			for name := range nodes {
				collected := work.CollectRemote(ctx, at(name))
				harness.Get(t, collected)
				collected.Release()
			}
		})
	}
	if t.Failed() {
		t.Fatal(fmt.Errorf("of %d nodes, some are not empty", len(nodes)))
	}
}

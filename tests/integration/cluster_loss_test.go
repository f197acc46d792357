package integration

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/framework/harness/gate"
	"github.com/mobula-dev/mobula/tests/framework/long"
	"github.com/mobula-dev/mobula/tests/integration/work"
)

// shared is a configuration with what the tasks of a test need, at whichever node they are.
func shared() agent.Config { return with("any") }

func TestWorkOfAKilledNodeRunsAgainElsewhere(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		a := first(t, agent.Config{})
		b := member(t, a, shared())
		g := gate.New(t)
		ctx := harness.Open(t, mobula.WithAddress(a.Address))
		again := work.StopRemote(ctx, g.Address(), "again", at("any"))
		once := work.StopRemote(ctx, g.Address(), "once", at("any"), mobula.CPU(0), mobula.MaxRetries(0))
		g.Await(t, "again")
		g.Await(t, "once")
		c := member(t, a, shared()) // which the tasks do not need yet
		b.Signal(t, syscall.SIGKILL)
		e := harness.Failure(t, once, mobula.NodeLost)
		if e.Execution != mobula.MayHaveExecuted || !strings.Contains(e.Error(), "node") {
			t.Errorf("a task that may not run again says %v: %+v", e.Execution, e)
		}
		v := g.Await(t, "again")
		if !ranAt(c, v.PID) {
			t.Errorf("the task runs again in process %d, which is not the other node's", v.PID)
		}
		v.Release("")
		if w := harness.Get(t, again); w.PID != v.PID {
			t.Errorf("the task returns from process %d, want %d", w.PID, v.PID)
		}
	})
}

func TestValuesOfAKilledNodeAreReconstructedOrLost(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		a := first(t, shared())
		b := member(t, a, agent.Config{Resources: map[string]float64{"any": 10, "b": 10}})
		ctx := harness.Open(t, mobula.WithAddress(a.Address))
		large := work.PatternRemote(ctx, mib, 1, at("b"))
		second := work.EchoRefs(ctx, large, at("b")) // of a value that is lost with it
		put := harness.Get(t, work.ShelveRemote(ctx, mib, at("b")))
		solo := work.NewSoloRemote(ctx, filepath.Join(t.TempDir(), "lives"), at("b"), mobula.MaxRestarts(1),
			mobula.MaxTaskRetries(1))
		called := solo.PatternRemote(ctx, mib, 1)
		if _, _, err := mobula.Wait(ctx, []mobula.AnyRef{large, second, called}, 3, 0); err != nil {
			t.Fatal(err)
		}
		b.Signal(t, syscall.SIGKILL)
		b.Wait(t)
		e := harness.Failure(t, put, mobula.ObjectLost)
		if !strings.Contains(e.Error(), "node") || len(e.ObjectID) != 40 || !strings.Contains(e.Message, e.ObjectID) {
			t.Errorf("the error of the lost object %q does not name the object and the node: %v", e.ObjectID, e)
		}
		member(t, a, agent.Config{Resources: map[string]float64{"any": 10, "b": 10}})
		want := work.Sum(work.Pattern(mib, 1))
		for what, ref := range map[string]mobula.Ref[[]byte]{
			"a lost result": large, "a result of a lost one": second, "a lost result of an actor": called,
		} {
			if got := work.Sum(harness.Get(t, ref)); got != want {
				t.Errorf("%s has the checksum %x after reconstruction, want %x", what, got, want)
			}
		}
		runtime.KeepAlive(solo)
	})
}

func TestPausedNodeIsDeclaredDeadAndStopsWhenItResumes(t *testing.T) {
	t.Parallel()
	long.Test(t, "a lease takes five seconds")
	harness.Alone(t, func() {
		a := first(t, agent.Config{})
		b := member(t, a, shared())
		g := gate.New(t)
		ctx := harness.Open(t, mobula.WithAddress(a.Address))
		again := work.StopRemote(ctx, g.Address(), "again", at("any"))
		old := g.Await(t, "again")
		awaitGuard(t, b.PID())
		harness.Stop(t, b.PID())
		member(t, a, shared())
		v := g.Await(t, "again")
		if harness.Alive(old.PID) {
			t.Error("the task runs twice at the same time")
		}
		v.Release("")
		if w := harness.Get(t, again); w.PID != v.PID {
			t.Errorf("the task returns from process %d, want %d", w.PID, v.PID)
		}
		b.Signal(t, syscall.SIGCONT)
		if state := b.Wait(t); state.Success() {
			t.Error("a node that was declared dead exits without an error")
		}
		b.Said(t, "cut off")
	})
}

// leaver is the program of a driver that ends while large values travel between the node it is connected to and others.
func leaver(ctx context.Context, address string, out io.Writer) error {
	ctx, stop, err := mobula.Init(ctx, mobula.WithAddress(address),
		mobula.WithWorkerEnv("MOBULA_HARNESS_MARK", os.Getenv("MOBULA_HARNESS_MARK")))
	if err != nil {
		return err
	}
	defer stop()
	refs := make([]mobula.Ref[[]byte], 4)
	for i := range refs {
		refs[i] = work.PatternRemote(ctx, 32*mib, uint64(i), at("b"))
	}
	if _, _, err := mobula.Wait(ctx, refs, len(refs), 0); err != nil {
		return err
	}
	for _, r := range refs {
		work.SumRefs(ctx, r, at("a"))
		go func() { _, _ = r.Get(ctx) }() // the end of the program comes first
	}
	_, err = fmt.Fprintln(out, "they travel")
	return err
}

func TestProgramEndsWhileItsValuesTravel(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		a := first(t, with("a"))
		b := member(t, a, with("b"))
		for _, kill := range []bool{false, true} {
			d := harness.StartDriver(t, "leaver", a.Address)
			if line := d.Line(t); line != "they travel" {
				t.Fatalf("the driver says %q", line)
			}
			if kill {
				d.Signal(t, syscall.SIGKILL)
			}
			d.Wait(t)
			for _, node := range []*harness.Node{a, b} {
				harness.CheckEmpty(t, node.Address, nil)
			}
		}
		ctx := harness.Open(t, mobula.WithAddress(a.Address))
		if got := harness.Get(t, work.AddRemote(ctx, 1, 2, at("b"))); got != 3 {
			t.Errorf("a task of the next program returns %d", got)
		}
	})
}

func TestMemberEndsWithItsHead(t *testing.T) {
	t.Parallel()
	long.Test(t, "a lease takes five seconds")
	harness.Alone(t, func() {
		a := first(t, agent.Config{})
		b := member(t, a, with("b"))
		ctx, stop := harness.OpenUntil(t, mobula.WithAddress(b.Address))
		defer stop()
		g := gate.New(t)
		ref := work.StopRemote(ctx, g.Address(), "here", at("b"))
		g.Await(t, "here")
		a.Signal(t, syscall.SIGKILL)
		if state := b.Wait(t); state.Success() {
			t.Error("a node that has lost its head ends as if nothing were wrong")
		}
		b.Said(t, "cut off")
		var e *mobula.Error
		if err := failure(t, ref); !errors.As(err, &e) || e.Kind != mobula.NodeLost {
			t.Errorf("a program of the member is told %v", err)
		}
	})
}

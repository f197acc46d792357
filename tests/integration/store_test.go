package integration

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/framework/harness/gate"
	"github.com/mobula-dev/mobula/tests/framework/wait"
	"github.com/mobula-dev/mobula/tests/integration/work"
)

const (
	mib      = 1 << 20
	capacity = 192 * mib
)

func TestWhatCanNeverFitTheStoreIsRefused(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		ctx := harness.Open(t, mobula.WithStoreBytes(capacity), mobula.WithSpillBytes(mib))
		_, err := mobula.Put(ctx, make([]byte, capacity+1))
		if e := harness.Kind(t, err, mobula.StoreFull); !strings.Contains(e.Error(), "store") {
			t.Errorf("the error does not speak of the store: %v", e)
		}
		if e := harness.Failure(t, work.MakeRemote(ctx, capacity+1), mobula.StoreFull); e.Execution != mobula.Failed {
			t.Errorf("a function whose result does not fit has run, and its error says %v", e.Execution)
		}
		if e := harness.Failure(t, work.EchoRemote(ctx, make([]byte, capacity+1)),
			mobula.StoreFull); e.Execution != mobula.NotExecuted {
			t.Errorf("a function whose argument does not fit has not run, and its error says %v", e.Execution)
		}
		log := work.NewLogRemote(ctx, "first")
		if got := harness.Get(t, log.AppendRemote(ctx, "still here")); got != 2 {
			t.Errorf("the worker's actor has %d lines, want 2", got)
		}
	})
}

func TestValuesThatAreLargerThanTheStoreGoToDisk(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		ctx := harness.Open(t, mobula.WithStoreBytes(4*mib), mobula.WithSpillDir(t.TempDir()))
		value := work.Pattern(5*mib, 1)
		if !bytes.Equal(harness.Get(t, work.EchoRemote(ctx, value)), value) {
			t.Error("the value comes back changed")
		}
	})
}

func TestAValueHoldsMoreRefsThanFitInAFrame(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		ctx := harness.Open(t)
		refs := make([]mobula.Ref[int], 60_000)
		for i := range refs {
			var err error
			if refs[i], err = mobula.Put(ctx, i); err != nil {
				t.Fatal(err)
			}
		}
		list, err := mobula.Put(ctx, refs)
		if err != nil {
			t.Fatal(err)
		}
		for _, ref := range refs {
			ref.Release()
		}
		if got := harness.Get(t, harness.Get(t, list)[len(refs)-1]); got != len(refs)-1 {
			t.Errorf("the last ref has the value %d", got)
		}
	})
}

func TestFullStoreMakesPutsWait(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		ctx := harness.Open(t, mobula.WithStoreBytes(capacity), mobula.WithSpillBytes(0))
		var held []mobula.Ref[[]byte]
		for range 2 {
			ref, err := mobula.Put(ctx, make([]byte, 80*mib))
			if err != nil {
				t.Fatal(err)
			}
			held = append(held, ref)
		}
		// A remote driver's put returns before its last bytes have arrived. The answer to a query shows that the next
		// put will not queue behind them.
		if _, err := mobula.Explain(ctx, held[1]); err != nil {
			t.Fatal(err)
		}
		t.Run("until their context ends, and says who holds what", func(t *testing.T) {
			value := make([]byte, 80*mib) // on a busy machine that takes longer than the context lasts
			short, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			_, err := mobula.Put(short, value)
			if err == nil {
				t.Fatal("the store takes more than it holds")
			}
			if !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("the put ended with its context, and its error is no deadline: %v", err)
			}
			if !strings.Contains(err.Error(), "holds 160.0 MiB") {
				t.Errorf("the error does not say who holds what: %v", err)
			}
		})
		t.Run("until there is room", func(t *testing.T) {
			// If no task runs, nothing can make room, and the node refuses the put after a few seconds.
			keepWorker(ctx, t)
			waiting := make(chan error, 1)
			go func() {
				ref, err := mobula.Put(ctx, make([]byte, 80*mib))
				held = append(held, ref)
				waiting <- err
			}()
			wait.Until(t, "the put waits", func() bool {
				return harness.Status(t, harness.Embedded(t)).GetNode().GetStore().GetWaiting() == 1
			})
			held[0].Release()
			select {
			case err := <-waiting:
				if err != nil {
					t.Errorf("the put that waited: %v", err)
				}
			case <-time.After(harness.WaitLimit):
				t.Fatal("the put still waits although there is room")
			}
		})
		for _, ref := range held[1:] {
			if got := len(harness.Get(t, ref)); got != 80*mib {
				t.Errorf("an object has %d bytes", got)
			}
		}
	})
}

func TestDeadReadersPinsAreDropped(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		ctx := harness.Open(t, mobula.WithStoreBytes(capacity))
		g := gate.New(t)
		ref, err := mobula.Put(ctx, make([]byte, 8*mib))
		if err != nil {
			t.Fatal(err)
		}
		reader := work.MeasureRefs(ctx, mobula.Val(g.Address()), mobula.Val("reader"), ref, mobula.MaxRetries(0))
		v := g.Await(t, "reader")
		if pinned := harness.Status(t, harness.Embedded(t)).GetNode().GetStore().GetPinnedBytes(); pinned == 0 {
			t.Error("a task's argument is not pinned while it runs")
		}
		kill(t, v.PID, syscall.SIGKILL)
		harness.Fails(t, reader, mobula.WorkerCrashed)
		ref.Release()
		reader.Release()
		harness.CheckEmpty(t, harness.Embedded(t), gc)
	})
}

func TestObjectsOutliveTheProcessThatMadeThem(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		ctx := harness.Open(t, mobula.WithStoreBytes(capacity))
		where := harness.Get(t, work.HereRemote(ctx))
		small, large := work.MakeRemote(ctx, 10), work.MakeRemote(ctx, 8*mib)
		box := work.PackRemote(ctx, 10)
		inner := harness.Get(t, box)
		if _, _, err := mobula.Wait(ctx, []mobula.Ref[[]byte]{small, large}, 2, harness.WaitLimit); err != nil {
			t.Fatal(err)
		}
		kill(t, where.PID, syscall.SIGKILL)
		if a, b := len(harness.Get(t, small)), len(harness.Get(t, large)); a != 10 || b != 8*mib {
			t.Errorf("the results have %d and %d bytes", a, b)
		}
		if got := harness.Get(t, work.UnpackRemote(ctx, inner)); got != 60 {
			t.Errorf("the refs that the dead process made sum up to %d, want 60", got)
		}
		if got := len(harness.Get(t, work.EchoRefs(ctx, large))); got != 8*mib {
			t.Errorf("the result as an argument has %d bytes", got)
		}
	})
}

package work

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/clients/go/mobula/tune"
	"github.com/mobula-dev/mobula/tests/framework/harness/gate"
)

// Witness records whether its calls are cancelled.
//
//mobula:actor
type Witness struct {
	address string
	seen    []string
	kept    []mobula.Ref[Where]
}

// NewWitness returns a Witness whose calls wait at the gate with that address.
func NewWitness(address string) *Witness { return &Witness{address: address} }

// Step passes the gate, and records the name if it was not cancelled.
func (w *Witness) Step(ctx context.Context, name string) (int, error) {
	_, err := gate.Pass(ctx, w.address, name)
	if err == nil {
		w.seen = append(w.seen, name)
	}
	return 0, err
}

// Steps is Step as a stream.
func (w *Witness) Steps(ctx context.Context, name string) iter.Seq2[int, error] {
	return func(yield func(int, error) bool) { yield(w.Step(ctx, name)) }
}

// Keep holds refs.
func (w *Witness) Keep(refs []mobula.Ref[Where]) { w.kept = refs }

// Report returns the names of the calls that were not cancelled, and the refs that the actor holds.
func (w *Witness) Report() ([]string, []mobula.Ref[Where]) { return w.seen, w.kept }

// Compete passes the gate as "attempt", and returns if the answer is "win". Otherwise it calls the witness in the given
// way, and waits until it is cancelled. It then passes the gate as "stopped", if it could submit nothing more. With an
// empty way, it returns at once.
//
//mobula:remote speculative_attempts=1
func Compete(ctx context.Context, w WitnessHandle, address, way string) (string, error) {
	if way == "" {
		return "", nil
	}
	if answer, err := gate.Pass(ctx, address, "attempt"); err != nil || answer == "win" {
		return answer, err
	}
	callUntilCancelled(ctx, w, address, way)
	if late := AddRemote(ctx, 1, 2); late.ID() != "" {
		return "", errors.New("a cancelled attempt has submitted a task")
	}
	// The round trip gives a cancellation time to reach the witness.
	ctx = context.WithoutCancel(ctx)
	if _, err := AddRemote(ctx, 1, 2, mobula.CPU(0)).Get(ctx); err != nil {
		return "", err
	}
	return gate.Pass(ctx, address, "stopped")
}

// callUntilCancelled makes calls of the witness, the first of which is named "first", and returns when ctx is done.
func callUntilCancelled(ctx context.Context, w WitnessHandle, address, way string) {
	names := slices.Values([]string{"first", "second"})
	switch way {
	case "own context":
		w.StepRemote(ctx, "first")
		w.StepRemote(ctx, "second")
	case "derived context":
		derived, cancel := context.WithTimeout(ctx, time.Hour)
		defer cancel()
		_, _ = w.StepRemote(derived, "first").Get(derived)
	case "detached context":
		detached, cancel := context.WithCancel(context.WithoutCancel(ctx))
		defer cancel()
		w.StepRemote(detached, "first")
	case "child":
		child := StopRemote(ctx, address, "child", mobula.CPU(0))
		_, _ = w.KeepRemote(ctx, []mobula.Ref[Where]{child}).Get(ctx)
		w.StepRemote(ctx, "first")
	case "map":
		for range mobula.Map(ctx, names, 2, w.StepRemote, mobula.CancelChains()) {
			break
		}
	case "pool":
		leaveAtFirst(mobula.NewPool([]WitnessHandle{w}, WitnessHandle.StepRemote).Map(ctx, names))
	case "stream":
		leaveAtFirst(w.StepsRemote(ctx, "first").All(ctx))
	case "trial":
		leaveAtFirst(tune.Once(w.StepRemote)(ctx, "first"))
	default:
		panic(fmt.Sprintf("there is no way %q", way))
	}
	<-ctx.Done()
}

// leaveAtFirst leaves a loop at its first value or error.
func leaveAtFirst(loop iter.Seq2[int, error]) { loop(func(int, error) bool { return false }) }

// Command durable is the Go driver of measure.py. Its arguments are the directory of a node, a number of callers and a
// duration. It prints how many calls per second one durable actor has answered. If its first argument is
// "carts", it runs visitCarts instead.
package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

// Counter is the state of one row of a table.
//
//mobula:actor durable max_restarts=-1 max_task_retries=-1
type Counter struct{ count uint64 }

// Add adds to the count, and returns the sum.
func (c *Counter) Add(n uint64) uint64 {
	c.count += n
	return c.count
}

// Checkpoint returns the state.
//
//mobula:local
func (c *Counter) Checkpoint(context.Context) ([]byte, error) { //nolint:unparam // The signature is fixed.
	return binary.BigEndian.AppendUint64(nil, c.count), nil
}

// Restore continues from a checkpoint.
//
//mobula:local
func (c *Counter) Restore(_ context.Context, state []byte) error {
	_, err := binary.Decode(state, binary.BigEndian, &c.count)
	return err
}

func main() {
	if err := run(context.Background(), os.Args[1:]); err != nil {
		_, _ = fmt.Fprintln(os.Stderr, "durable:", err) // The exit status reports the failure too.
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	if len(args) > 0 && args[0] == "carts" {
		return visitCarts(ctx, args[1:])
	}
	if len(args) != 3 {
		return errors.New("the arguments are the directory of a node, a number of callers and a duration")
	}
	callers, err := strconv.Atoi(args[1])
	duration, malformed := time.ParseDuration(args[2])
	if err := errors.Join(err, malformed); err != nil {
		return err
	}
	ctx, stop, err := mobula.Init(ctx, mobula.WithAddress(args[0]))
	if err != nil {
		return err
	}
	defer stop()
	rate, err := measure(ctx, NewCounterRemote(ctx), callers, duration)
	if err == nil {
		_, err = fmt.Fprintln(os.Stdout, rate)
	}
	return err
}

// measure returns the calls per second of callers that each wait for their answer.
func measure(ctx context.Context, counter CounterHandle, callers int, duration time.Duration) (float64, error) {
	if _, err := counter.AddRemote(ctx, 0).Get(ctx); err != nil {
		return 0, err
	}
	var calls atomic.Uint64
	var running sync.WaitGroup
	failures, start := make([]error, callers), time.Now()
	for i := range callers {
		running.Go(func() {
			for failures[i] == nil && time.Since(start) < duration {
				_, failures[i] = counter.AddRemote(ctx, 1).Get(ctx)
				calls.Add(1)
			}
		})
	}
	running.Wait()
	rate := float64(calls.Load()) / time.Since(start).Seconds()
	count, err := counter.AddRemote(ctx, 0).Get(ctx)
	if err == nil && count != calls.Load() {
		err = fmt.Errorf("the count is %d after %d calls", count, calls.Load())
	}
	return rate, errors.Join(errors.Join(failures...), err)
}

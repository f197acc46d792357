// Package demo has the remote functions and the actor that the examples of the Go client call.
package demo

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"sync"
	"sync/atomic"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

//go:generate go run github.com/mobula-dev/mobula/codegen/cmd/mobula-gen .

// Square returns x times x.
//
//mobula:remote
func Square(x int) int { return x * x }

// Info returns what the task knows of itself.
//
//mobula:remote
func Info(ctx context.Context) mobula.TaskInfo {
	info, _ := mobula.Task(ctx)
	return info
}

// Getenv returns an environment variable of the worker.
//
//mobula:remote
func Getenv(name string) string { return os.Getenv(name) }

// ReadFile returns a file of the worker.
//
//mobula:remote
func ReadFile(name string) (string, error) {
	b, err := os.ReadFile(name)
	return string(b), err
}

// Block runs until it is cancelled.
//
//mobula:remote
func Block(ctx context.Context) error {
	<-ctx.Done()
	return context.Cause(ctx)
}

// ErrBusy is the error of Flaky.
var ErrBusy = errors.New("busy")

var _ = mobula.RegisterSentinel("demo.ErrBusy", ErrBusy)

// Flaky fails in its first attempt, and returns the number of any later attempt.
//
//mobula:remote
func Flaky(ctx context.Context) (int, error) {
	if attempt := Info(ctx).Attempt; attempt > 1 {
		return attempt, nil
	}
	return 0, ErrBusy
}

// LimitError is the error of Limited.
type LimitError struct{ PerSecond int }

// Error implements error.
func (e *LimitError) Error() string { return fmt.Sprintf("more than %d calls per second", e.PerSecond) }

var _ = mobula.RegisterError[*LimitError]("demo.LimitError")

// Limited fails in its first attempt, and returns the number of any later attempt.
//
//mobula:remote
func Limited(ctx context.Context) (int, error) {
	if attempt := Info(ctx).Attempt; attempt > 1 {
		return attempt, nil
	}
	return 0, &LimitError{PerSecond: 10}
}

// Count yields the numbers from 1 to n.
//
//mobula:remote
func Count(n int) iter.Seq[int] {
	return func(yield func(int) bool) {
		for i := 1; i <= n; i++ {
			if !yield(i) {
				return
			}
		}
	}
}

// SquareIn waits for a placement group, and calls Square in it.
//
//mobula:remote
func SquareIn(ctx context.Context, g mobula.PlacementGroup, x int) (int, error) {
	if err := g.WaitReady(ctx); err != nil {
		return 0, err
	}
	return SquareRemote(ctx, x, mobula.InGroup(g)).Get(ctx)
}

// Reserve reserves a CPU, waits for it, and releases it.
//
//mobula:remote
func Reserve(ctx context.Context) error {
	g, err := mobula.NewPlacementGroup(ctx, mobula.StrategyPack, []mobula.Bundle{{"CPU": 1}})
	if err != nil {
		return err
	}
	return errors.Join(g.WaitReady(ctx), g.Remove(ctx))
}

var orders = mobula.NewCounter("orders_total", "Orders that were taken.", "product")

// Order counts an order in a metric.
//
//mobula:remote
func Order(ctx context.Context, product string) { orders.Add(ctx, 1, product) }

// Calculator is an actor.
//
//mobula:actor
type Calculator struct {
	total atomic.Int64
	open  chan struct{}
	once  sync.Once
}

// NewCalculator returns a calculator whose total is 0.
func NewCalculator() *Calculator { return &Calculator{open: make(chan struct{})} }

// Add adds n to the total, and returns the total.
func (c *Calculator) Add(n int64) int64 { return c.total.Add(n) }

// Square returns x times x.
func (*Calculator) Square(x int) int { return x * x }

// SquareAll returns the square of each number.
func (*Calculator) SquareAll(numbers []int) []int {
	squares := make([]int, len(numbers))
	for i, x := range numbers {
		squares[i] = x * x
	}
	return squares
}

// Await waits until Open is called.
func (c *Calculator) Await(ctx context.Context) error {
	select {
	case <-c.open:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Open lets the calls of Await return.
func (c *Calculator) Open() { c.once.Do(func() { close(c.open) }) }

// Quit stops the actor.
func (*Calculator) Quit(ctx context.Context) { mobula.ExitActor(ctx) }

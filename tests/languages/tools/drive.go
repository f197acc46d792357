package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"go.opentelemetry.io/otel/baggage"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

// callee has the functions of one language.
type callee struct {
	name   string
	add    func(ctx context.Context, a, b mobula.Ref[int]) mobula.Ref[int]
	count  func(ctx context.Context, n int) mobula.Stream[int]
	fail   func(ctx context.Context, text string) pending
	die    func(ctx context.Context) pending
	wait   func(ctx context.Context) pending
	double func(ctx context.Context, xs []float64) mobula.Ref[[]float64]
	echo   func(ctx context.Context, v any) mobula.Ref[any]
	// misspelt calls a function whose name is nearly that of double.
	misspelt func(ctx context.Context) pending
	counter  func(ctx context.Context, n int) func(by int) mobula.Ref[int]
}

// pending is a call of which only the end matters.
type pending struct {
	ref mobula.AnyRef
	end func(context.Context) error
}

func endOf[T any](ref mobula.Ref[T]) pending {
	return pending{ref: ref, end: func(ctx context.Context) error {
		_, err := ref.Get(ctx)
		return err
	}}
}

// ofGo are those of this program, by their stubs.
func ofGo() callee {
	return callee{
		name: "go",
		add:  func(ctx context.Context, a, b mobula.Ref[int]) mobula.Ref[int] { return AddRefs(ctx, a, b) },
		count: func(ctx context.Context, n int) mobula.Stream[int] {
			return CountRemote(ctx, n)
		},
		fail:   func(ctx context.Context, text string) pending { return endOf(FailRemote(ctx, text)) },
		die:    func(ctx context.Context) pending { return endOf(DieRemote(ctx)) },
		wait:   func(ctx context.Context) pending { return endOf(WaitRemote(ctx)) },
		double: func(ctx context.Context, xs []float64) mobula.Ref[[]float64] { return DoubleRemote(ctx, xs) },
		echo:   func(ctx context.Context, v any) mobula.Ref[any] { return EchoRemote(ctx, v) },
		misspelt: func(ctx context.Context) pending {
			return endOf(mobula.ProgramFunction[int]("./tools",
				"github.com/mobula-dev/mobula/tests/languages/tools.Dooble").Remote(ctx))
		},
		counter: func(ctx context.Context, n int) func(by int) mobula.Ref[int] {
			c := NewCounterRemote(ctx, n)
			return func(by int) mobula.Ref[int] { return c.AddRemote(ctx, by) }
		},
	}
}

// named are those of another language, by their names.
func named(name string, ints func(
	string,
) mobula.PythonFunc[int], floats func(string) mobula.PythonFunc[[]float64], class mobula.PythonClass,
	method func(mobula.Actor, string, ...mobula.Option) mobula.PythonFunc[int], echo mobula.PythonFunc[any],
) callee {
	once := mobula.MaxRetries(0)
	return callee{
		name: name,
		add:  func(ctx context.Context, a, b mobula.Ref[int]) mobula.Ref[int] { return ints("add").Remote(ctx, a, b) },
		count: func(ctx context.Context, n int) mobula.Stream[int] {
			return ints("count").Stream(ctx, n)
		},
		fail: func(ctx context.Context, text string) pending { return endOf(ints("fail").Remote(ctx, text)) },
		die:  func(ctx context.Context) pending { return endOf(ints("die").With(once).Remote(ctx)) },
		wait: func(ctx context.Context) pending { return endOf(ints("wait").Remote(ctx)) },
		double: func(ctx context.Context, xs []float64) mobula.Ref[[]float64] {
			return floats("double").Remote(ctx, xs)
		},
		echo:     func(ctx context.Context, v any) mobula.Ref[any] { return echo.Remote(ctx, v) },
		misspelt: func(ctx context.Context) pending { return endOf(ints("dooble").Remote(ctx)) },
		counter: func(ctx context.Context, n int) func(by int) mobula.Ref[int] {
			c := class.Remote(ctx, n)
			return func(by int) mobula.Ref[int] { return method(c, "add").Remote(ctx, by) }
		},
	}
}

func callees() []callee {
	return []callee{
		ofGo(),
		named("python",
			func(f string) mobula.PythonFunc[int] { return mobula.PythonFunction[int]("tools", f) },
			func(f string) mobula.PythonFunc[[]float64] { return mobula.PythonFunction[[]float64]("tools", f) },
			mobula.NewPythonClass("tools", "Counter"), mobula.PythonMethod[int],
			mobula.PythonFunction[any]("tools", "echo")),
		named("typescript",
			func(f string) mobula.PythonFunc[int] { return mobula.TypeScriptFunction[int]("./tools.js", f) },
			func(f string) mobula.PythonFunc[[]float64] {
				return mobula.TypeScriptFunction[[]float64]("./tools.js", f)
			},
			mobula.NewTypeScriptClass("./tools.js", "Counter"), mobula.TypeScriptMethod[int],
			mobula.TypeScriptFunction[any]("./tools.js", "echo")),
	}
}

// drive calls every language, and writes a line for each thing that it has tried: the language, the thing, and ok or
// what was wrong.
func drive(ctx context.Context, out io.Writer, traces bool) error {
	ctx, stop, err := mobula.Init(ctx)
	if err != nil {
		return err
	}
	defer stop()
	if traces {
		return trace(ctx)
	}
	all := callees()
	for i, c := range all {
		next := all[(i+1)%len(all)]
		for _, try := range []struct {
			what string
			do   func() error
		}{
			{"task", func() error { return is(5)(c.add(ctx, mobula.Val(2), mobula.Val(3)).Get(ctx)) }},
			{"actor", func() error {
				add := c.counter(ctx, 10)
				add(1)
				return is(16)(add(5).Get(ctx))
			}},
			{"ref", func() error {
				return is(12)(next.add(ctx, c.add(ctx, mobula.Val(2), mobula.Val(3)), mobula.Val(7)).Get(ctx))
			}},
			{"stream", func() error {
				sum := 0
				for n, err := range c.count(ctx, 5).All(ctx) {
					if err != nil {
						return err
					}
					sum += n
				}
				return is(10)(sum, nil)
			}},
			{"cancel", func() error {
				ref := c.wait(ctx)
				if err := mobula.Cancel(ref.ref); err != nil {
					return err
				}
				return fails(ctx, ref, mobula.Cancelled, "")
			}},
			{"deadline", func() error {
				short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
				defer cancel()
				return fails(ctx, c.wait(short), mobula.DeadlineExceeded, "")
			}},
			{"error", func() error { return fails(ctx, c.fail(ctx, "no luck"), mobula.TaskFailed, "no luck") }},
			{"crash", func() error { return fails(ctx, c.die(ctx), mobula.WorkerCrashed, "") }},
			{"values", func() error { return tryValues(ctx, c) }},
			{"misspelt", func() error { return fails(ctx, c.misspelt(ctx), mobula.NotFound, "ouble") }},
			{"array", func() error {
				xs := make([]float64, 1_000_000)
				xs[len(xs)-1] = 21
				ys, err := c.double(ctx, xs).Get(ctx)
				if err != nil || len(ys) != len(xs) {
					return fmt.Errorf("%d numbers came, %w", len(ys), err)
				}
				return is(42)(int(ys[len(ys)-1]), nil)
			}},
		} {
			verdict := "ok"
			if err := try.do(); err != nil {
				verdict = strings.ReplaceAll(err.Error(), "\n", " ")
			}
			if _, err := fmt.Fprintln(out, c.name, try.what, verdict); err != nil {
				return err
			}
		}
	}
	return nil
}

// trace makes the calls whose spans trace_test.go expects, and stays until its input ends.
func trace(ctx context.Context) error {
	for _, c := range callees() {
		if err := is(5)(c.add(ctx, mobula.Val(2), mobula.Val(3)).Get(ctx)); err != nil {
			return err
		}
	}
	way, _ := baggage.NewMemberRaw("way", awkward) // Without it, the sum is wrong.
	bag, _ := baggage.New(way)
	if err := is(105)(
		mobula.PythonFunction[int]("tools", "relay").Remote(baggage.ContextWithBaggage(ctx, bag), 2, 3).Get(ctx),
	); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, os.Stdin)
	return err
}

// is checks a result.
func is(want int) func(got int, err error) error {
	return func(got int, err error) error {
		if err == nil && got != want {
			err = fmt.Errorf("got %d, want %d", got, want)
		}
		return err
	}
}

// fails checks an error.
func fails(ctx context.Context, call pending, kind mobula.ErrorKind, text string) error {
	err := call.end(ctx)
	if e, ok := errors.AsType[*mobula.Error](err); !ok || e.Kind != kind || !strings.Contains(e.Error(), text) {
		return fmt.Errorf("got %w, want %v", err, kind)
	}
	return nil
}

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

// producer starts an endless stream, which creates a file when it has stopped.
type producer func(ctx context.Context, path string, options ...mobula.Option) mobula.Stream[int]

func foreign(f mobula.PythonFunc[int]) producer {
	return func(ctx context.Context, path string, options ...mobula.Option) mobula.Stream[int] {
		return f.With(options...).Stream(ctx, path)
	}
}

func producers(ctx context.Context) map[string]producer {
	clock := mobula.NewPythonClass("endless", "Clock")
	async := mobula.NewPythonClass("endless", "AsyncClock").Remote(ctx)
	typescript := mobula.NewTypeScriptClass("./endless.js", "Clock").Remote(ctx)
	return map[string]producer{
		"go task": TicksRemote,
		"go isolated task": func(ctx context.Context, path string, options ...mobula.Option) mobula.Stream[int] {
			options = append(options, mobula.IsolateProcess())
			return TicksRemote(ctx, path, options...)
		},
		"go actor":            NewClockRemote(ctx).TicksRemote,
		"go concurrent actor": NewClockRemote(ctx, mobula.MaxConcurrency(2)).TicksRemote,
		"python task":         foreign(mobula.PythonFunction[int]("endless", "ticks")),
		"python async task":   foreign(mobula.PythonFunction[int]("endless", "aticks")),
		"python actor":        foreign(mobula.PythonMethod[int](clock.Remote(ctx), "ticks")),
		"python threaded actor": foreign(
			mobula.PythonMethod[int](clock.With(mobula.MaxConcurrency(2)).Remote(ctx), "ticks"),
		),
		"python async actor":                foreign(mobula.PythonMethod[int](async, "aticks")),
		"python sync method of async actor": foreign(mobula.PythonMethod[int](async, "ticks")),
		"typescript task":                   foreign(mobula.TypeScriptFunction[int]("./endless.js", "ticks")),
		"typescript async task":             foreign(mobula.TypeScriptFunction[int]("./endless.js", "aticks")),
		"typescript actor":                  foreign(mobula.TypeScriptMethod[int](typescript, "ticks")),
		"typescript async actor":            foreign(mobula.TypeScriptMethod[int](typescript, "aticks")),
	}
}

// read calls onItem for each item, and returns the stream's error.
func read(ctx context.Context, s mobula.Stream[int], onItem func()) error {
	for _, err := range s.All(ctx) {
		if err != nil {
			return err
		}
		onItem()
	}
	return nil
}

// wantKind returns nil if err has that kind.
func wantKind(err error, kind mobula.ErrorKind) error {
	if e, ok := errors.AsType[*mobula.Error](err); ok && e.Kind == kind {
		return nil
	}
	return fmt.Errorf("want an error of kind %v, got %w", kind, err)
}

// stopBy starts a stream, and stops it after its first item.
func stopBy(ctx context.Context, way string, start func(context.Context) mobula.Stream[int]) (err error) {
	cancellable, cancel := context.WithCancel(ctx)
	defer cancel()
	switch way {
	case "leave":
		start(ctx).All(ctx)(func(_ int, first error) bool { err = first; return false })
	case "close":
		s := start(ctx)
		err = wantKind(read(ctx, s, s.Close), mobula.InvalidArgument)
	case "context of the call":
		err = wantKind(read(ctx, start(cancellable), cancel), mobula.Cancelled)
	case "context of a slow reader":
		err = wantKind(read(cancellable, start(ctx), func() { cancel(); <-time.After(10 * time.Millisecond) }),
			mobula.Cancelled)
	default:
		for limit, began := 10*time.Millisecond, false; !began && err == nil; limit *= 2 {
			limited, release := context.WithTimeout(ctx, limit)
			err = wantKind(read(ctx, start(limited), func() { began = true }), mobula.DeadlineExceeded)
			release()
		}
	}
	return err
}

// stopAll stops streams and tasks of all languages, and prints a line for each case; see stopping_test.go.
func stopAll(ctx context.Context, out io.Writer) error {
	ctx, shutDown, err := mobula.Init(ctx, mobula.WithCPUs(1))
	if err != nil {
		return err
	}
	defer shutDown()
	all := producers(ctx)
	for _, kind := range slices.Sorted(maps.Keys(all)) {
		if err := stopInEachWay(ctx, out, kind, all[kind]); err != nil {
			return err
		}
	}
	limit := mobula.TimeLimit(20 * time.Millisecond)
	for _, ref := range []mobula.Ref[int]{
		SpinRemote(ctx), mobula.PythonFunction[int]("endless", "spin", limit).Remote(ctx),
		mobula.TypeScriptFunction[int]("./endless.js", "spin", limit).Remote(ctx),
	} {
		_, err := ref.Get(ctx)
		if err := wantKind(err, mobula.TimeLimitExceeded); err != nil {
			return err
		}
		_, _ = fmt.Fprintln(out, "time limit ok") // The test counts the lines.
	}
	return nil
}

func stopInEachWay(ctx context.Context, out io.Writer, kind string, p producer) error {
	for _, way := range []string{"leave", "close", "context of the call", "context of a slow reader", "deadline"} {
		for backpressure, options := range [][]mobula.Option{nil, {mobula.Backpressure(1)}} {
			path, err := filepath.Abs(fmt.Sprintf("go stops %s by %s %d", kind, way, backpressure))
			if err != nil {
				return err
			}
			_, _ = fmt.Fprint(out, filepath.Base(path)) // The test counts the lines.
			if err := stopBy(ctx, way, func(ctx context.Context) mobula.Stream[int] {
				return p(ctx, path, options...)
			}); err != nil {
				return err
			}
			for _, err := os.Stat(path); err != nil; _, err = os.Stat(path) {
				<-time.After(time.Millisecond)
			}
			_, _ = fmt.Fprintln(out, " ok")
		}
	}
	return nil
}

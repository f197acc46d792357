// Package configured is a program whose workers have a set-up function. Such a function applies to a whole executable,
// so its tests are apart from the other integration tests.
package configured

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"strings"
	"time"

	"go.opentelemetry.io/otel"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/integration/configured/early"
	"github.com/mobula-dev/mobula/tests/integration/configured/greeting"
)

//go:generate go run github.com/mobula-dev/mobula/codegen/cmd/mobula-gen ./...

// Config configures the workers.
type Config struct {
	// Events is the file to which the workers append what happens.
	Events events
	// Needs is a file without which the set-up fails.
	Needs string
	// Hangs makes the set-up run until the worker exits.
	Hangs bool
	// Secret is what Secret returns.
	Secret string
}

// events is the path of a file with one event on each line. It is also an exporter of spans.
type events string

func (e events) add(event string) error {
	if e == "" {
		return nil
	}
	f, err := os.OpenFile(string(e), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(event + "\n")
	return errors.Join(err, f.Close())
}

// ExportSpans implements sdktrace.SpanExporter.
func (e events) ExportSpans(_ context.Context, spans []sdktrace.ReadOnlySpan) (err error) {
	for _, s := range spans {
		err = errors.Join(err, e.add("span "+s.Name()))
	}
	return err
}

// Shutdown implements sdktrace.SpanExporter.
func (events) Shutdown(context.Context) error { return nil }

type configKey struct{}

func configOf(ctx context.Context) Config {
	c, _ := ctx.Value(configKey{}).(Config)
	return c
}

// ErrRefused is the middleware's error for the function Refused.
var ErrRefused = errors.New("refused")

// Setup installs a logger, a tracer provider and two middlewares.
//
//mobula:setup
func Setup(ctx context.Context, c Config) (context.Context, func() error, error) {
	if _, err := os.Stat(c.Needs); c.Needs != "" && err != nil {
		return nil, nil, err
	}
	if err := c.Events.add("set up"); err != nil {
		return nil, nil, err
	}
	if c.Hangs {
		<-ctx.Done()
	}
	slog.SetDefault(slog.New(mobula.LogHandler(slog.NewJSONHandler(os.Stderr, nil))))
	otel.SetTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithBatcher(c.Events)))
	ctx = mobula.Use(ctx, func(ctx context.Context, task mobula.TaskInfo, next func(context.Context) error) error {
		if err := next(context.WithValue(ctx, configKey{}, c)); err != nil {
			return fmt.Errorf("attempt %d: %w", task.Attempt, err)
		}
		return nil
	})
	ctx = mobula.Use(ctx, func(ctx context.Context, task mobula.TaskInfo, next func(context.Context) error) error {
		switch name := task.Function[strings.LastIndexByte(task.Function, '.')+1:]; name {
		case "Refused":
			return ErrRefused
		case "Skipped":
			return nil
		default:
			return next(ctx)
		}
	})
	return ctx, func() error { return c.Events.add("torn down") }, nil
}

// Secret returns the secret of the configuration, and the worker's environment during its initialization and now.
//
//mobula:remote
func Secret(ctx context.Context) (secret string, environment []string) {
	return configOf(ctx).Secret, append(os.Environ(), early.Environment...)
}

// Greet returns what the set-up function of another package has stored.
//
//mobula:remote
func Greet(ctx context.Context) string { return greeting.Of(ctx) }

// Refused is never run.
//
//mobula:remote
func Refused() {}

// Skipped is never run.
//
//mobula:remote
func Skipped() {}

// Log logs a text inside a span.
//
//mobula:remote
func Log(ctx context.Context, text string) {
	ctx, span := otel.Tracer("configured").Start(ctx, "log")
	defer span.End()
	slog.Default().WithGroup("own").InfoContext(ctx, "logged", "text", text)
}

// Threads returns GOMAXPROCS.
//
//mobula:remote isolation=process
func Threads() int { return runtime.GOMAXPROCS(0) }

// Halve fails for an odd number. For a negative one, it runs until it is cancelled.
//
//mobula:remote cpu=0.1
func Halve(ctx context.Context, n int) (int, error) {
	switch {
	case n < 0:
		err := configOf(ctx).Events.add("waits")
		<-ctx.Done()
		return 0, errors.Join(ctx.Err(), err, configOf(ctx).Events.add("cancelled"))
	case n%2 == 1:
		return 0, fmt.Errorf("%d is odd", n)
	default:
		return n / 2, nil
	}
}

// Reader is an actor without a method Close.
//
//mobula:actor
type Reader struct{}

// Write is like the method of Journal.
func (*Reader) Write(ctx context.Context) error { return NewJournal(ctx).Write(ctx) }

// Journal is an actor that must be closed.
//
//mobula:actor
type Journal struct{ events events }

// NewJournal creates a Journal.
func NewJournal(ctx context.Context) *Journal { return &Journal{configOf(ctx).Events} }

// Threads returns GOMAXPROCS.
func (*Journal) Threads() int { return runtime.GOMAXPROCS(0) }

// Write runs until it is cancelled, and returns a moment later.
func (j *Journal) Write(ctx context.Context) error {
	err := j.events.add("writes")
	<-ctx.Done()
	<-time.After(50 * time.Millisecond) // A clean-up that does not wait would come first.
	return errors.Join(err, j.events.add("written"))
}

// Exit stops the actor.
func (*Journal) Exit(ctx context.Context) { mobula.ExitActor(ctx) }

// Close records its call, and then fails.
//
//mobula:local
func (j *Journal) Close() error {
	return errors.Join(j.events.add("closed"), errors.New("the disk is full"))
}

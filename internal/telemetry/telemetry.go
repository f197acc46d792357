// Package telemetry records the OpenTelemetry spans of Mobula's processes. The steps of a task in the driver, the node
// manager and the worker form one trace, which shows the task's queueing time separately from its running time.
//
// Tracing is off unless the standard OTEL_* variables or the program's own tracer provider turn it on. While it is off,
// it costs nothing: the Tracer is valid, and its methods return at once without allocating. A nil *Tracer is off too.
// While tracing is on, no caller ever waits for the collector. Spans go into a bounded queue, and those that do not fit
// are counted and dropped.
//
// docs/reference/spans.md states the spans and their attributes.
package telemetry

import (
	"context"
	"fmt"
	"os"
	"reflect"
	"strings"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/mobula-dev/mobula/internal/id"
)

// scope names Mobula as the library that makes the spans.
const scope = "github.com/mobula-dev/mobula"

// closeTimeout bounds Close if its context has no deadline. An exiting program waits at most this long for a dead
// collector.
const closeTimeout = 5 * time.Second

// Config describes the process that records spans. The zero value is valid.
type Config struct {
	// Service is the service.name of the process; OTEL_SERVICE_NAME and OTEL_RESOURCE_ATTRIBUTES override it. Empty is
	// "mobula".
	Service string
	// Version is the service.version of the process; empty leaves it out.
	Version string
	// Role tells the processes of one program apart: "driver", "node" or "worker". Empty leaves it out.
	Role string
	// NodeID is the node on which the process runs. Every span carries it, unless it is zero.
	NodeID id.Node
	// JobID is the job of a driver or a worker, and WorkerID identifies a worker. They are the defaults for spans that
	// do not set these ids. A zero id is left out.
	JobID    id.Job
	WorkerID id.Worker
	// UseGlobal sends the spans to the program's own tracer provider, if the program has called otel.SetTracerProvider
	// before Open. The program's spans and Mobula's then form one trace with one destination. In that case, the OTEL_*
	// variables are left to the program.
	UseGlobal bool
	// InstallGlobal installs the provider that Open builds as the process's global provider, unless the program has
	// installed one. Spans that user code starts with otel.Tracer are then exported as children of Mobula's spans. It
	// is meant for workers, in which the user's main function never runs.
	InstallGlobal bool
}

// Tracer records spans. Its methods may be called from any goroutine, and on a nil Tracer, which is off.
type Tracer struct {
	// tracer is nil when tracing is off.
	tracer trace.Tracer
	// own has the attributes of the process, which are added to every span.
	own own
	// parentBased is whether a span whose parent is not sampled is certain not to be sampled either.
	parentBased bool
	// queue and provider belong to this Tracer. They are nil if spans go to the program's own provider.
	queue    *queue
	provider *provider
	resource *resource.Resource
	// foreign is the program's own provider. It is nil if spans go to Mobula's provider.
	foreign trace.TracerProvider
}

// provider is Mobula's tracer provider. Its distinct type lets a later Open tell it from the program's own provider.
type provider struct{ *sdktrace.TracerProvider }

// Stats counts spans since Open. They stay zero when the program's own provider takes the spans.
type Stats struct {
	// Exported is how many spans the collector accepted.
	Exported uint64
	// Dropped is how many spans were discarded because the queue was full or closed.
	Dropped uint64
	// Failed is how many spans the collector did not accept. It counts all spans of a failed batch, and the rejected
	// spans of a partly accepted batch.
	Failed uint64
}

// Open starts tracing as the environment specifies. It does not connect to the collector, so an endpoint that is down
// is detected only later, and never causes an error for the caller. The Tracer is never nil. If Open returns an error,
// tracing is off, and the error names the variable that cannot be honoured.
func Open(ctx context.Context, cfg Config) (*Tracer, error) {
	off := &Tracer{}
	if sdkDisabled() {
		return off, nil
	}
	if global := otel.GetTracerProvider(); cfg.UseGlobal && installed(global) {
		return &Tracer{tracer: global.Tracer(scope), own: cfg.own(), foreign: global}, nil
	}
	s, on, err := readEnv()
	if err != nil {
		return off, fmt.Errorf("open tracing: %w", err)
	}
	if !on {
		return off, nil
	}
	exporter, err := newExporter(ctx, s)
	if err != nil {
		return off, fmt.Errorf("open tracing: %w", err)
	}
	return open(ctx, cfg, s, exporter), nil
}

// open starts tracing to an exporter, which it owns from now on.
func open(ctx context.Context, cfg Config, s settings, exporter sdktrace.SpanExporter) *Tracer {
	q, r := newQueue(exporter, s), newResource(ctx, cfg)
	p := &provider{sdktrace.NewTracerProvider(sdktrace.WithResource(r), sdktrace.WithSpanProcessor(q))}
	if cfg.InstallGlobal && !installed(otel.GetTracerProvider()) {
		otel.SetTracerProvider(p)
		if len(otel.GetTextMapPropagator().Fields()) == 0 {
			otel.SetTextMapPropagator(propagation.NewCompositeTextMapPropagator(propagation.TraceContext{},
				propagation.Baggage{}))
		}
	}
	return &Tracer{
		tracer:      p.Tracer(scope),
		own:         cfg.own(),
		parentBased: s.parentBased,
		queue:       q,
		provider:    p,
		resource:    r,
	}
}

// Enabled says whether tracing is on. Callers may use it to leave out work that only a span needs.
func (t *Tracer) Enabled() bool { return t != nil && t.tracer != nil }

// Stats returns the counts so far.
func (t *Tracer) Stats() Stats {
	if t == nil || t.queue == nil {
		return Stats{}
	}
	return t.queue.stats()
}

// Flush exports every span that ended before the call. It waits until the export finishes or ctx is done.
func (t *Tracer) Flush(ctx context.Context) error {
	switch {
	case !t.Enabled():
		return nil
	case t.queue != nil:
		return t.queue.ForceFlush(ctx)
	}
	if f, ok := t.foreign.(interface{ ForceFlush(context.Context) error }); ok {
		return f.ForceFlush(ctx)
	}
	return nil
}

// Close exports the queued spans and stops tracing, so later spans are dropped. It returns at the latest when ctx is
// done, or after five seconds if ctx has no deadline. Spans that were not exported by then are lost, and the error says
// so. The program's own provider is only flushed, and stays open. Close may be called more than once.
func (t *Tracer) Close(ctx context.Context) error {
	if !t.Enabled() {
		return nil
	}
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, closeTimeout)
		defer cancel()
	}
	if t.queue == nil {
		return t.Flush(ctx)
	}
	if err := t.queue.Shutdown(ctx); err != nil {
		return fmt.Errorf("close tracing: %w", err)
	}
	// The queue is the provider's only processor and has stopped, so this does not block.
	return t.provider.Shutdown(context.WithoutCancel(ctx))
}

// installed reports whether a global tracer provider is the program's own. OpenTelemetry's initial placeholder can be
// recognized only by the package of its type. A test checks that this still works.
func installed(tp trace.TracerProvider) bool {
	if _, ours := tp.(*provider); ours {
		return false
	}
	t := reflect.TypeOf(tp)
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return !strings.HasPrefix(t.PkgPath(), "go.opentelemetry.io/otel/internal/global")
}

// newResource describes the process. Attributes from the environment take precedence.
func newResource(ctx context.Context, cfg Config) *resource.Resource {
	service := cfg.Service
	if service == "" {
		service = "mobula"
	}
	attrs := []attribute.KeyValue{
		attribute.String("service.name", text(service)),
		attribute.Int("process.pid", os.Getpid()),
	}
	if cfg.Version != "" {
		attrs = append(attrs, attribute.String("service.version", text(cfg.Version)))
	}
	if cfg.Role != "" {
		attrs = append(attrs, attribute.String("mobula.role", text(cfg.Role)))
	}
	r, err := resource.New(ctx, resource.WithTelemetrySDK(), resource.WithHost(), resource.WithAttributes(attrs...),
		resource.WithFromEnv())
	if err != nil {
		// The host has no name, or the environment has a malformed pair. The rest of the resource is still usable.
		otel.Handle(fmt.Errorf("describe the process for tracing: %w", err))
	}
	return r
}

// own has the attributes of the process, which are added to every span. Zero fields are left out.
type own struct {
	node   string // the node's id as an attribute value
	job    id.Job
	worker id.Worker
}

func (c Config) own() own {
	o := own{job: c.JobID, worker: c.WorkerID}
	if c.NodeID != (id.Node{}) {
		o.node = c.NodeID.String()
	}
	return o
}

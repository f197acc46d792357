package telemetry

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
)

// The pause between two attempts to send a batch grows from pauseFirst to pauseMax. OpenTelemetry's defaults of 5 and
// 30 seconds are too long: a program that exits waits only closeTimeout for its spans, and a collector often restarts
// within a second.
const (
	pauseFirst = 250 * time.Millisecond
	pauseMax   = 3 * time.Second
)

// rejectedError reports that the collector accepted only a part of a batch.
type rejectedError struct {
	error
	// rejected is the number of spans that the collector did not accept.
	rejected int64
}

// otlpExporter is OpenTelemetry's exporter, with errors that tell the queue how many spans were lost.
type otlpExporter struct {
	*otlptrace.Exporter
	// warn reports the collector's first warning. Later warnings would repeat it with every batch.
	warn sync.Once
}

// newExporter creates the exporter that the settings describe. It connects when it sends the first batch.
func newExporter(ctx context.Context, s settings) (sdktrace.SpanExporter, error) {
	d, err := readDelivery(s.endpoint)
	if err != nil {
		return nil, err
	}
	newClient := newHTTPClient
	if s.protocol == protocolGRPC {
		newClient = newGRPCClient
	}
	restore := cleanEnv()
	client, err := newClient(s, d)
	restore()
	if err != nil {
		return nil, fmt.Errorf("create OTLP exporter: %w", err)
	}
	exporter, err := otlptrace.New(context.WithoutCancel(ctx), client)
	if err != nil {
		return nil, fmt.Errorf("start OTLP exporter: %w", err)
	}
	return &otlpExporter{Exporter: exporter}, nil
}

// ExportSpans sends one batch. It retries until the collector accepts or refuses the batch, or until ctx is done.
func (e *otlpExporter) ExportSpans(ctx context.Context, spans []sdktrace.ReadOnlySpan) error {
	err := e.Exporter.ExportSpans(ctx, spans)
	rejected, partial := rejectedSpans(err)
	switch {
	case !partial:
		return err
	case rejected > 0:
		return &rejectedError{error: err, rejected: rejected}
	default:
		e.warn.Do(func() {
			otel.Handle(fmt.Errorf("the OTLP collector accepted the spans with a warning: %.300q", err.Error()))
		})
		return nil
	}
}

// rejectedSpans finds a partial success among the causes of err, and returns the number of spans that the collector
// rejected. The exporters keep that error's type in their internal packages, so only reflection can read it. A test
// checks this for each protocol.
func rejectedSpans(err error) (rejected int64, partial bool) {
	for causes := []error{err}; len(causes) > 0; causes = causes[1:] {
		cause := causes[0]
		if v := reflect.ValueOf(cause); v.Kind() == reflect.Struct && v.Type().Name() == "PartialSuccess" {
			if count := v.FieldByName("RejectedItems"); count.CanInt() {
				return count.Int(), true
			}
		}
		if joined, ok := cause.(interface{ Unwrap() []error }); ok {
			causes = slices.Concat(causes, joined.Unwrap())
		} else if next := errors.Unwrap(cause); next != nil {
			causes = append(causes, next)
		}
	}
	return 0, false
}

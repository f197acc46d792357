package mobula

import (
	"context"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/usermetrics"
)

// Counter is a metric that only grows. The node sums it over all processes, including those that have exited.
type Counter struct{ metric *usermetrics.Metric }

// NewCounter defines a counter with the given label names. Define metrics in package variables. A node that has a
// metrics port serves the values that its drivers and workers record. On other nodes, and without a session, recording
// does nothing.
//
// NewCounter panics if a name is not valid in Prometheus, because that is a bug of the program.
func NewCounter(name, help string, labels ...string) Counter {
	return Counter{usermetrics.Define(usermetrics.Counter, name, help, nil, labels)}
}

// Add adds n to the counter. It takes one value for each label. If n is negative or the number of values is wrong, it
// prints a warning once and records nothing. The same holds for label values beyond the first 10,000 combinations.
func (c Counter) Add(ctx context.Context, n float64, labelValues ...string) {
	record(ctx, c.metric, n, labelValues)
}

// Gauge is a metric that goes up and down. The node reports it only for running processes.
type Gauge struct{ metric *usermetrics.Metric }

// NewGauge is like NewCounter for a gauge.
func NewGauge(name, help string, labels ...string) Gauge {
	return Gauge{usermetrics.Define(usermetrics.Gauge, name, help, nil, labels)}
}

// Set sets this process's value of the gauge. It takes label values as Counter.Add does.
func (g Gauge) Set(ctx context.Context, value float64, labelValues ...string) {
	record(ctx, g.metric, value, labelValues)
}

// Histogram is a metric that counts values in buckets. The node sums it like a Counter.
type Histogram struct{ metric *usermetrics.Metric }

// NewHistogram is like NewCounter for a histogram. bounds are the inclusive upper bounds of its buckets. It panics
// unless they are finite and increasing.
func NewHistogram(name, help string, bounds []float64, labels ...string) Histogram {
	return Histogram{usermetrics.Define(usermetrics.Histogram, name, help, bounds, labels)}
}

// Observe counts a value. It takes label values as Counter.Add does.
func (h Histogram) Observe(ctx context.Context, value float64, labelValues ...string) {
	record(ctx, h.metric, value, labelValues)
}

func record(ctx context.Context, m *usermetrics.Metric, value float64, labelValues []string) {
	rt, _ := core.From(ctx)
	if rt == nil || m == nil {
		return
	}
	if err := usermetrics.Record(rt.Metrics, m, value, labelValues); err != nil && m.FirstError() {
		core.Warn(err.Error())
	}
}

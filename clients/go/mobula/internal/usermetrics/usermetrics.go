// Package usermetrics keeps the metrics that a program records, and writes them to the folder from which its node
// serves them.
//
// services/metrics defines the format. A process rewrites its file soon after each change. It also locks a second file,
// from which the node can tell when the process has exited.
package usermetrics

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Kind is the kind of a metric, as the node names it.
type Kind string

// The kinds of metrics.
const (
	Counter   Kind = "counter"
	Gauge     Kind = "gauge"
	Histogram Kind = "histogram"
)

const (
	// seriesMax limits the combinations of label values of one metric. More are a mistake, such as an id as a label
	// value.
	seriesMax = 10_000 // limits.md: processSeries
	// writeDelay is how long changes are collected before they are written.
	writeDelay = 500 * time.Millisecond
)

// Metric is the definition of a metric.
type Metric struct {
	kind       Kind
	name, help string
	labels     []string
	bounds     []float64
	key        string // equal for metrics that share their series
	failed     atomic.Bool
}

// Define returns a metric. It panics if the definition is invalid.
func Define(kind Kind, name, help string, bounds []float64, labels []string) *Metric {
	m := &Metric{
		kind:   kind,
		name:   name,
		help:   help,
		labels: slices.Clone(labels),
		bounds: slices.Clone(bounds),
		key:    fmt.Sprint(kind, " ", name, labels, bounds),
	}
	if err := m.validate(); err != nil {
		panic(fmt.Sprintf("mobula: metric %q: %v", name, err))
	}
	return m
}

func (m *Metric) validate() error {
	valid := regexp.MustCompile(`^[a-zA-Z_][a-zA-Z0-9_]*$`)
	if !valid.MatchString(strings.ReplaceAll(m.name, ":", "_")) {
		return errors.New(
			"a name must consist of letters, digits, underscores and colons, and must not start with a digit",
		)
	}
	for i, label := range m.labels {
		if !valid.MatchString(label) || slices.Contains(m.labels[:i], label) {
			return fmt.Errorf("the label name %q is invalid or repeated", label)
		}
	}
	if m.kind == Histogram && len(m.bounds) == 0 {
		return errors.New("a histogram needs bounds")
	}
	for i, b := range m.bounds {
		if math.IsNaN(b) || math.IsInf(b, 0) || i > 0 && b <= m.bounds[i-1] {
			return fmt.Errorf("the bounds %v are not finite and increasing", m.bounds)
		}
	}
	return nil
}

// FirstError reports whether it is called for the first time, so that a caller warns about a metric only once.
func (m *Metric) FirstError() bool { return !m.failed.Swap(true) }

// Report holds the values that one session has recorded. A nil Report drops them. Its methods may be called from any
// goroutine.
type Report struct {
	dir, worker string

	mu      sync.Mutex // guards the fields below; it is held while the file is written
	metrics map[string]*recorded
	lock    *os.File    // nil until a value is recorded
	timer   *time.Timer // not nil while there are unwritten changes
	closed  bool
}

// recorded is a metric with its values, as the file has it.
type recorded struct {
	Name   string    `json:"name"`
	Kind   Kind      `json:"kind"`
	Help   string    `json:"help"`
	Tags   []string  `json:"tags"`
	Bounds []float64 `json:"bounds,omitempty"`
	Series []*series `json:"series"`

	byLabels map[string]*series
}

// series has the values for one combination of labels: one number, or for a histogram the count of each bucket and then
// the sum.
type series struct {
	Tags   []string `json:"tags"`
	Values []number `json:"values"`
}

// number is written as a string if it is not finite, because JSON has no such numbers.
type number float64

// MarshalJSON implements json.Marshaler.
func (n number) MarshalJSON() ([]byte, error) {
	f := float64(n)
	text := strconv.FormatFloat(f, 'g', -1, 64)
	if math.IsNaN(f) || math.IsInf(f, 0) {
		text = `"` + strings.ToLower(strings.TrimPrefix(text, "+")) + `"`
	}
	return []byte(text), nil
}

// Open returns a report to the node with that address, or nil if the node serves no metrics. worker is the worker's id,
// or "" for a driver.
func Open(address, worker string) *Report {
	dir := filepath.Join(filepath.Dir(strings.TrimPrefix(address, "unix:")), "metrics")
	if info, err := os.Stat(dir); address == "" || err != nil || !info.IsDir() {
		return nil
	}
	return &Report{dir: dir, worker: worker, metrics: make(map[string]*recorded)}
}

// Record adds a value to a counter or a histogram, or sets a gauge. It is not a method, so that a program without
// metrics does not link it.
func Record(r *Report, m *Metric, value float64, labelValues []string) error {
	switch {
	case len(labelValues) != len(m.labels):
		return fmt.Errorf("metric %s has the labels %v, so a value with %d label values is not recorded", m.name,
			m.labels, len(labelValues))
	case m.kind == Counter && (value < 0 || math.IsNaN(value)):
		return fmt.Errorf("counter %s only grows, so %v is not added", m.name, value)
	case r == nil:
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return nil
	}
	s, err := r.seriesOf(m, labelValues)
	if err != nil {
		return fmt.Errorf("a value of metric %s is not recorded: %w", m.name, err)
	}
	switch m.kind {
	case Counter:
		s.Values[0] += number(value)
	case Gauge:
		s.Values[0] = number(value)
	case Histogram:
		bucket, _ := slices.BinarySearch(m.bounds, value)
		if math.IsNaN(value) {
			bucket = len(m.bounds)
		}
		s.Values[bucket]++
		s.Values[len(m.bounds)+1] += number(value)
	}
	if r.timer == nil {
		r.timer = time.AfterFunc(writeDelay, func() {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.write()
		})
	}
	return nil
}

// seriesOf returns a series, and creates it if it is new. It needs mu.
func (r *Report) seriesOf(m *Metric, labelValues []string) (*series, error) {
	if r.lock == nil {
		if err := r.createLock(); err != nil {
			return nil, err
		}
	}
	rec := r.metrics[m.key]
	if rec == nil {
		rec = &recorded{
			Name:     m.name,
			Kind:     m.kind,
			Help:     m.help,
			Tags:     m.labels,
			Bounds:   m.bounds,
			byLabels: make(map[string]*series),
		}
		r.metrics[m.key] = rec
	}
	key := strings.Join(labelValues, "\xff") // That byte does not occur in UTF-8.
	if s := rec.byLabels[key]; s != nil {
		return s, nil
	}
	if len(rec.Series) == seriesMax {
		return nil, fmt.Errorf("it has %d combinations of label values; do not use ids as label values", seriesMax)
	}
	width := 1
	if m.kind == Histogram {
		width = len(m.bounds) + 2
	}
	s := &series{Tags: slices.Clone(labelValues), Values: make([]number, width)}
	rec.byLabels[key], rec.Series = s, append(rec.Series, s)
	return s, nil
}

// createLock creates the file that this process keeps locked while it reports. It needs mu.
func (r *Report) createLock() error {
	f, err := os.OpenFile(filepath.Join(r.dir, rand.Text()), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	raw, err := f.SyscallConn()
	if err != nil {
		return errors.Join(err, f.Close())
	}
	var locked error
	err = raw.Control(func(fd uintptr) { locked = syscall.Flock(int(fd), syscall.LOCK_EX|syscall.LOCK_NB) })
	if err := errors.Join(err, locked); err != nil {
		return errors.Join(err, f.Close())
	}
	r.lock = f
	return nil
}

// write replaces the file if there are unwritten changes. It needs mu. It ignores errors, because the folder disappears
// when its node stops.
func (r *Report) write() {
	if r.timer == nil {
		return
	}
	r.timer.Stop()
	r.timer = nil
	var metrics []*recorded
	for _, rec := range r.metrics {
		metrics = append(metrics, rec)
	}
	// The node reads only the first 16 MiB. With the smallest metrics first, a metric with very many series hides no
	// other metric.
	slices.SortFunc(metrics, func(a, b *recorded) int { return len(a.Series) - len(b.Series) })
	text, err := json.Marshal(struct {
		Worker  string      `json:"worker"`
		Metrics []*recorded `json:"metrics"`
	}{r.worker, metrics})
	if path := r.lock.Name(); err == nil && os.WriteFile(path+".new", text, 0o600) == nil {
		_ = os.Rename(path+".new", path+".json")
	}
}

// Close writes the last changes, and tells the node that the report is final.
func (r *Report) Close() {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.write()
	if r.lock != nil && !r.closed {
		_ = r.lock.Close() // Nothing was written to it.
	}
	r.closed = true
}

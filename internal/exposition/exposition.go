// Package exposition writes Prometheus' text format, version 0.0.4.
//
// Prometheus discards a whole scrape if one line is malformed. A Page is therefore valid whatever is added to it: names
// are corrected, and a series that conflicts with an earlier series is refused.
package exposition

import (
	"bytes"
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
)

// ContentType is the media type of a Page.
const ContentType = "text/plain; version=0.0.4; charset=utf-8"

// The kinds of metrics, as the format names them.
const counter, gauge, histogram = "counter", "gauge", "histogram"

// histogramSuffixes are added to a histogram's name for the names of its samples.
var histogramSuffixes = []string{"_bucket", "_sum", "_count"}

// Label is one of the names and values that tell the series of a metric apart.
type Label struct{ Name, Value string }

// Bucket is the number of observations that were at most Bound.
type Bucket struct{ Bound, Count float64 }

// Distribution is the value of a histogram.
type Distribution struct {
	// Buckets have finite bounds in increasing order.
	Buckets []Bucket
	// Count and Sum cover all observations.
	Count, Sum float64
}

// NewDistribution returns the distribution with counts[i] observations above the previous bound and at most bounds[i].
// counts has one more element than bounds, for the observations above all bounds. A bound that is not finite, or below
// an earlier bound, gets no bucket.
func NewDistribution(bounds, counts []float64, sum float64) Distribution {
	d := Distribution{Sum: sum}
	for i, bound := range bounds {
		d.Count += counts[i]
		switch last := len(d.Buckets) - 1; {
		case math.IsNaN(bound) || math.IsInf(bound, 0):
		case last < 0 || bound > d.Buckets[last].Bound:
			d.Buckets = append(d.Buckets, Bucket{bound, d.Count})
		case bound == d.Buckets[last].Bound:
			d.Buckets[last].Count = d.Count
		}
	}
	d.Count += counts[len(bounds)]
	return d
}

// Plus returns the distribution of the observations of d and other. It has only the bounds that both have, because the
// counts at other bounds are unknown.
func (d Distribution) Plus(other Distribution) Distribution {
	sum := Distribution{Count: d.Count + other.Count, Sum: d.Sum + other.Sum}
	for _, b := range d.Buckets {
		if i, found := slices.BinarySearchFunc(other.Buckets, b.Bound, func(o Bucket, bound float64) int {
			return cmp.Compare(o.Bound, bound)
		}); found {
			sum.Buckets = append(sum.Buckets, Bucket{b.Bound, b.Count + other.Buckets[i].Count})
		}
	}
	return sum
}

// Page collects the series of one scrape. Its methods must not be called concurrently.
//
// Counter, Gauge and Histogram add a series and report whether they did. They refuse a series that the page already
// has, and a name that a metric of another kind uses. The first series of a metric sets its help text.
type Page struct {
	common   []Label
	families map[string]*family
}

// family is one metric. The format requires its samples to be adjacent.
type family struct {
	kind, help string
	// series has the SeriesKey of every series in lines.
	series map[string]bool
	lines  bytes.Buffer
}

// New returns an empty page on which every series has the common labels. Their names must be valid and distinct.
func New(common ...Label) *Page { return &Page{common: common, families: make(map[string]*family)} }

// Counter adds a series of a counter.
func (p *Page) Counter(name, help string, value float64, labels ...Label) bool {
	return p.scalar(name, counter, help, value, labels)
}

// Gauge adds a series of a gauge.
func (p *Page) Gauge(name, help string, value float64, labels ...Label) bool {
	return p.scalar(name, gauge, help, value, labels)
}

// Histogram adds a series of a histogram.
func (p *Page) Histogram(name, help string, d Distribution, labels ...Label) bool {
	name, labels = metricName(name), p.labels(labels, "le")
	f := p.admit(name, histogram, help, labels)
	if f == nil {
		return false
	}
	for _, b := range append(slices.Clip(d.Buckets), Bucket{math.Inf(1), d.Count}) {
		f.write(name+"_bucket", append(slices.Clip(labels), Label{"le", bound(b.Bound)}), b.Count)
	}
	f.write(name+"_sum", labels, d.Sum)
	f.write(name+"_count", labels, d.Count)
	return true
}

// Has reports whether the page has a metric of this name.
func (p *Page) Has(name string) bool { return p.families[metricName(name)] != nil }

// Bytes returns the text, with the metrics in the order of their names.
func (p *Page) Bytes() []byte {
	var b bytes.Buffer
	for _, name := range slices.Sorted(maps.Keys(p.families)) {
		f := p.families[name]
		if f.help != "" {
			b.WriteString("# HELP " + name + " " + helpEscapes.Replace(validText(f.help)) + "\n")
		}
		b.WriteString("# TYPE " + name + " " + f.kind + "\n")
		b.Write(f.lines.Bytes())
	}
	return b.Bytes()
}

func (p *Page) scalar(name, kind, help string, value float64, labels []Label) bool {
	name, labels = metricName(name), p.labels(labels)
	f := p.admit(name, kind, help, labels)
	if f != nil {
		f.write(name, labels, value)
	}
	return f != nil
}

// admit registers a series and returns its metric, or nil if the series conflicts with what the page has.
func (p *Page) admit(name, kind, help string, labels []Label) *family {
	f := p.families[name]
	if f == nil {
		if p.clashes(name, kind) {
			return nil
		}
		f = &family{kind: kind, help: help, series: make(map[string]bool)}
		p.families[name] = f
	}
	key := SeriesKey(labels)
	if f.kind != kind || f.series[key] {
		return nil
	}
	f.series[key] = true
	return f
}

// clashes reports whether a new metric would share a name with a sample of a histogram, or the other way round.
func (p *Page) clashes(name, kind string) bool {
	return slices.ContainsFunc(histogramSuffixes, func(suffix string) bool {
		if base, found := strings.CutSuffix(name, suffix); found && p.families[base] != nil &&
			p.families[base].kind == histogram {
			return true
		}
		return kind == histogram && p.families[name+suffix] != nil
	})
}

var (
	helpEscapes  = strings.NewReplacer(`\`, `\\`, "\n", `\n`)
	valueEscapes = strings.NewReplacer(`\`, `\\`, "\n", `\n`, `"`, `\"`)
)

// write writes one sample.
func (f *family) write(name string, labels []Label, value float64) {
	f.lines.WriteString(name)
	for i, l := range labels {
		f.lines.WriteByte("{,"[min(i, 1)])
		f.lines.WriteString(l.Name + `="` + valueEscapes.Replace(l.Value) + `"`)
	}
	if len(labels) > 0 {
		f.lines.WriteByte('}')
	}
	f.lines.WriteString(" " + number(value) + "\n")
}

// number formats a value. Whole numbers are written in full, so that counts are easy to read.
func number(v float64) string {
	if v == math.Trunc(v) && math.Abs(v) < 1<<53 {
		return strconv.FormatFloat(v, 'f', -1, 64)
	}
	return strconv.FormatFloat(v, 'g', -1, 64)
}

// bound formats the bound of a bucket. The text is a label's value, so another format would start new series.
func bound(v float64) string { return strconv.FormatFloat(v, 'g', -1, 64) }

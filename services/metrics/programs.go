package metrics

import (
	"cmp"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mobula-dev/mobula/internal/exposition"
)

const (
	// seriesMax bounds the series of all programs together. Further series are left out and counted.
	seriesMax = 20_000 // limits.md: nodeSeries
	// seriesReserved is how many series a metric may have even then, up to seriesTotalMax in all. A metric with an id
	// as a tag therefore does not crowd out the other metrics.
	seriesReserved = 100           // limits.md: reservedSeries
	seriesTotalMax = 2 * seriesMax // limits.md: nodeSeriesTotal
	// warningsMax bounds the number of different warnings that are logged.
	warningsMax = 100
	// dataSuffix is the suffix of the file in which a process publishes its metrics. While the process runs, it locks
	// or listens on a second file without the suffix.
	dataSuffix = ".json"
)

// metricID names a metric of programs.
type metricID struct{ name, kind string }

// seriesID names a series of programs. labels is an exposition.SeriesKey.
type seriesID struct {
	metricID
	labels string
}

// total is the sum of one series over processes. A histogram has a distribution, and the other kinds have a value.
type total struct {
	help         string
	labels       []label
	value        float64
	distribution exposition.Distribution
}

// totals are the series of some processes.
type totals struct {
	series map[seriesID]total
	// sizes counts the series of each metric, and left the series for which there was no room.
	sizes map[metricID]int
	left  int
}

// programs gathers the metrics of programs. It sums counters and histograms over all processes, including those that
// have exited, so that the number of series does not grow with the number of processes. Gauges come only from running
// processes.
type programs struct {
	dir string
	log *slog.Logger
	// ended has the series of the processes that have exited.
	ended totals
	// warned has the warnings that were logged.
	warned map[string]bool
}

func newPrograms(dir string, log *slog.Logger) programs {
	return programs{
		dir:    dir,
		log:    log,
		ended:  totals{series: map[seriesID]total{}, sizes: map[metricID]int{}},
		warned: map[string]bool{},
	}
}

// read returns the totals of all processes. It removes the reports of the processes that have exited.
func (p *programs) read() totals {
	var living []report
	entries, _ := os.ReadDir(p.dir) // Without the folder there are no reports.
	for _, entry := range entries {
		file := filepath.Join(p.dir, entry.Name())
		owner, isReport := strings.CutSuffix(file, dataSuffix)
		if !isReport {
			continue
		}
		gone := abandoned(owner) // Check this first: if the process has exited, the file is then final.
		r, err := readReport(file)
		if err != nil {
			p.warn("a report cannot be read in full: " + err.Error())
		}
		if !gone {
			living = append(living, r)
			continue
		}
		r.metrics = slices.DeleteFunc(r.metrics, func(m *reported) bool { return m.Kind == gauge })
		p.ended.addReport(r)
		_ = os.Remove(file)
		_ = os.Remove(owner)
	}
	all := totals{series: maps.Clone(p.ended.series), sizes: maps.Clone(p.ended.sizes), left: p.ended.left}
	for _, r := range living {
		all.addReport(r)
	}
	return all
}

// warn logs a problem once, because every scrape finds it again.
func (p *programs) warn(reason string) {
	if !p.warned[reason] && len(p.warned) < warningsMax {
		p.warned[reason] = true
		p.log.Warn("metrics of a program are left out", "reason", reason)
	}
}

// addReport adds the series of one process.
func (t *totals) addReport(r report) {
	for _, m := range r.metrics {
		metric := metricID{"ray_" + m.Name, m.Kind}
		for _, s := range m.Series {
			one := total{help: m.Help, labels: labelsOf(m, s.Tags, r.worker), value: s.Values[0]}
			if last := len(s.Values) - 1; m.Kind == histogram {
				one.distribution = exposition.NewDistribution(m.Bounds, s.Values[:last], s.Values[last])
			}
			t.add(seriesID{metric, exposition.SeriesKey(one.labels)}, one)
		}
	}
}

// labelsOf returns the labels of a series, in an order that does not depend on the order of the tags.
func labelsOf(m *reported, values []string, worker string) []label {
	labels := make([]label, len(values), len(values)+1)
	for i, name := range m.Tags {
		labels[i] = label{Name: name, Value: values[i]}
	}
	if m.Kind == gauge && worker != "" && !slices.Contains(m.Tags, "WorkerId") {
		labels = append(labels, label{Name: "WorkerId", Value: worker})
	}
	slices.SortStableFunc(labels, func(a, b label) int { return cmp.Compare(a.Name, b.Name) })
	return exposition.ValidLabels(labels, sessionLabel)
}

// add adds one process's part of a series.
func (t *totals) add(id seriesID, one total) {
	known, found := t.series[id]
	switch {
	case !found && (len(t.series) >= seriesTotalMax ||
		len(t.series) >= seriesMax && t.sizes[id.metricID] >= seriesReserved):
		t.left++
		return
	case !found:
		t.sizes[id.metricID]++
	case id.kind == counter:
		one.value += known.value
	case id.kind == histogram:
		one.distribution = one.distribution.Plus(known.distribution)
	}
	t.series[id] = one
}

// addTo adds the current metrics of all programs to a page, under Ray's names.
func (p *programs) addTo(page *exposition.Page) {
	const leftOut = "ray_metrics_left_out"
	all := p.read()
	ids := slices.SortedFunc(maps.Keys(all.series), func(a, b seriesID) int {
		return cmp.Or(cmp.Compare(a.name, b.name), cmp.Compare(a.kind, b.kind), cmp.Compare(a.labels, b.labels))
	})
	for _, id := range ids {
		if id.name == leftOut || !all.series[id].addTo(page, id.metricID) {
			all.left++
			p.warn("another metric has the name of the " + id.kind + " " + id.name + "; rename one of them")
		}
	}
	page.Gauge(leftOut,
		"Series of programs that are not shown, because there are too many or because their name is taken.",
		float64(all.left))
	// Older dashboards look for a counter as a gauge without the suffix. These copies come last, so that they take no
	// other metric's name.
	ids = slices.DeleteFunc(ids, func(id seriesID) bool {
		return id.kind != counter || strings.HasSuffix(id.name, "_total") || page.Has(id.name)
	})
	for _, id := range ids {
		t := all.series[id]
		page.Gauge(id.name, t.help, t.value, t.labels...)
	}
}

// addTo adds the series to a page, and reports whether the page accepted it.
func (t total) addTo(page *exposition.Page, id metricID) bool {
	switch id.kind {
	case gauge:
		return page.Gauge(id.name, t.help, t.value, t.labels...)
	case counter:
		return page.Counter(strings.TrimSuffix(id.name, "_total")+"_total", t.help, t.value, t.labels...)
	default:
		return page.Histogram(id.name, t.help, t.distribution, t.labels...)
	}
}

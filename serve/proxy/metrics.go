package proxy

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mobula-dev/mobula/serve/pool"
)

// bounds are the upper ends of the buckets of durations, in seconds.
var bounds = [...]float64{0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60}

// meter counts the requests of one route.
type meter struct {
	mu       sync.Mutex // guards the fields below
	byStatus map[int]uint64
	buckets  [len(bounds) + 1]uint64
	seconds  float64
}

func (m *meter) add(status int, took time.Duration) {
	bucket, _ := slices.BinarySearch(bounds[:], took.Seconds())
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.byStatus == nil {
		m.byStatus = make(map[int]uint64)
	}
	m.byStatus[status]++
	m.buckets[bucket]++
	m.seconds += took.Seconds()
}

func (m *meter) writeCounts(b *strings.Builder, name, labels string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, status := range slices.Sorted(maps.Keys(m.byStatus)) {
		fmt.Fprintf(b, "%s{%s,status=\"%d\"} %d\n", name, labels, status, m.byStatus[status])
	}
}

func (m *meter) writeDurations(b *strings.Builder, name, labels string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var count uint64
	for i, bound := range bounds {
		count += m.buckets[i]
		fmt.Fprintf(b, "%s_bucket{%s,le=\"%g\"} %d\n", name, labels, bound, count)
	}
	count += m.buckets[len(bounds)]
	fmt.Fprintf(b, "%[1]s_bucket{%[2]s,le=\"+Inf\"} %[3]d\n%[1]s_sum{%[2]s} %[4]g\n%[1]s_count{%[2]s} %[3]d\n", name, labels, count, m.seconds)
}

var labelEscapes = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

func label(name, value string) string { return name + `="` + labelEscapes.Replace(value) + `"` }

// writeMetrics writes all metrics in the text format of Prometheus.
func (p *Proxy) writeMetrics(b *strings.Builder, t *table) {
	const heading = "# HELP %[1]s %[3]s\n# TYPE %[1]s %[2]s\n"
	ofRoutes := func(name, kind, help string, write func(*meter, *strings.Builder, string, string)) {
		fmt.Fprintf(b, heading, name, kind, help)
		write(&p.unrouted, b, name, label("route", ""))
		for _, path := range slices.Sorted(maps.Keys(t.routes)) {
			write(t.routes[path].meter, b, name, label("route", path))
		}
	}
	ofPools := func(name, kind, help string, value func(pool.Counts) int) {
		fmt.Fprintf(b, heading, name, kind, help)
		for _, deployment := range slices.Sorted(maps.Keys(t.pools)) {
			fmt.Fprintf(b, "%s{%s} %d\n", name, label("deployment", deployment), value(t.pools[deployment]()))
		}
	}
	ofRoutes("mobula_serve_requests_total", "counter", "Requests that have ended.", (*meter).writeCounts)
	ofRoutes("mobula_serve_request_seconds", "histogram", "Time from the headers of a request to the end of its answer.", (*meter).writeDurations)
	ofPools("mobula_serve_queued_requests", "gauge", "Requests that wait for a replica.", func(c pool.Counts) int { return c.Queued })
	ofPools("mobula_serve_ongoing_requests", "gauge", "Requests that are at a replica.", func(c pool.Counts) int { return c.Ongoing })
	ofPools("mobula_serve_replicas", "gauge", "Replicas that take requests.", func(c pool.Counts) int { return c.Running })
	ofPools("mobula_serve_target_replicas", "gauge", "Replicas that there shall be.", func(c pool.Counts) int { return c.Target })
	ofPools("mobula_serve_lost_replicas_total", "counter", "Replicas that died or were unhealthy.", func(c pool.Counts) int { return int(c.Lost) })
}

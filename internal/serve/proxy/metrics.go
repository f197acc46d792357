package proxy

import (
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/mobula-dev/mobula/internal/exposition"
)

// bounds are the upper ends of the buckets of durations, in seconds.
var bounds = [...]float64{0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60}

// meter counts the requests of one route.
type meter struct {
	mu       sync.Mutex // guards the fields below
	byStatus map[int]uint64
	buckets  [len(bounds) + 1]float64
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

// addTo adds the series of the route with this path to a page.
func (m *meter) addTo(page *exposition.Page, path string) {
	m.mu.Lock()
	byStatus, durations := maps.Clone(m.byStatus), exposition.NewDistribution(bounds[:], m.buckets[:], m.seconds)
	m.mu.Unlock()
	route := exposition.Label{Name: "route", Value: path}
	for _, status := range slices.Sorted(maps.Keys(byStatus)) {
		page.Counter("mobula_serve_requests_total", "Finished requests.", float64(byStatus[status]),
			route, exposition.Label{Name: "status", Value: strconv.Itoa(status)})
	}
	page.Histogram("mobula_serve_request_seconds",
		"Time from the headers of a request to the end of its answer.", durations, route)
}

// metrics returns all metrics in the text format of Prometheus.
func (p *Proxy) metrics(t *table) string {
	page := exposition.New()
	p.unrouted.addTo(page, "")
	for _, path := range slices.Sorted(maps.Keys(t.routes)) {
		t.routes[path].meter.addTo(page, path)
	}
	for _, name := range slices.Sorted(maps.Keys(t.pools)) {
		c, deployment := t.pools[name](), exposition.Label{Name: "deployment", Value: name}
		page.Gauge("mobula_serve_queued_requests", "Requests that wait for a replica.", float64(c.Queued), deployment)
		page.Gauge("mobula_serve_ongoing_requests", "Requests that are at a replica.", float64(c.Ongoing), deployment)
		page.Gauge("mobula_serve_replicas", "Replicas that take requests.", float64(c.Running), deployment)
		page.Gauge("mobula_serve_target_replicas", "The target number of replicas.", float64(c.Target), deployment)
		page.Counter("mobula_serve_lost_replicas_total", "Replicas that died or were unhealthy.",
			float64(c.Lost), deployment)
	}
	return string(page.Bytes())
}

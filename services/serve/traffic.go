package serve

import (
	"context"
	"errors"
	"maps"
	"math"
	"net/http"
	"sync"
	"time"

	"github.com/mobula-dev/mobula/internal/serve/pool"
	"github.com/mobula-dev/mobula/internal/serve/proxy"
)

// These constants and sample are those of clients/python/src/mobula/_library_api/status/traffic.py, which describes
// them.
const stepSeconds, stepsReported, bucketsPerDoubling = 5, 4, 8

// trafficInterval is how often the proxy reports while it has traffic.
const trafficInterval = time.Second

// sample describes the requests of one deployment during one step.
type sample struct {
	Requests int         `json:"requests"`
	Errors   int         `json:"errors"`
	Queued   int         `json:"queued"`
	Latency  map[int]int `json:"latency"`
}

// trafficMeter counts the latest requests of one deployment. It is safe for concurrent use, and its zero value is
// ready.
type trafficMeter struct {
	mu    sync.Mutex // guards steps
	steps map[int64]*sample
}

// at returns the sample of a time. It needs mu.
func (m *trafficMeter) at(now time.Time) *sample {
	step := now.Unix() / stepSeconds
	if m.steps == nil {
		m.steps = make(map[int64]*sample)
	}
	if m.steps[step] == nil {
		maps.DeleteFunc(m.steps, func(old int64, _ *sample) bool { return old <= step-stepsReported })
		m.steps[step] = &sample{Latency: make(map[int]int)}
	}
	return m.steps[step]
}

// add counts a finished request. status is that of the replica's response, or 0.
func (m *trafficMeter) add(ctx context.Context, began time.Time, status int, err error) {
	if errors.Is(err, pool.ErrClosed) { // The request goes to another deployment.
		return
	}
	_, timedOut := errors.AsType[*proxy.StatusError](context.Cause(ctx))
	clientLeft, now := ctx.Err() != nil && !timedOut, time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.at(now)
	s.Requests++
	if status >= http.StatusInternalServerError || err != nil && !clientLeft {
		s.Errors++
	}
	if status != http.StatusSwitchingProtocols { // The lifetime of a WebSocket is not a latency.
		s.Latency[int(bucketsPerDoubling*math.Log2(float64(max(1, now.Sub(began).Microseconds()))))]++
	}
}

// noteQueue records the length of the queue.
func (m *trafficMeter) noteQueue(length int) {
	if length == 0 {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.at(time.Now())
	s.Queued = max(s.Queued, length)
}

// recent returns copies of the latest samples, by step.
func (m *trafficMeter) recent() map[int64]sample {
	m.mu.Lock()
	defer m.mu.Unlock()
	samples := make(map[int64]sample)
	for step, s := range m.steps {
		if step > time.Now().Unix()/stepSeconds-stepsReported {
			samples[step] = sample{s.Requests, s.Errors, s.Queued, maps.Clone(s.Latency)}
		}
	}
	return samples
}

// trafficReport is a line that the proxy writes between its reports. It has the samples by deployment and step.
type trafficReport struct {
	Traffic map[string]map[int64]sample `json:"traffic"`
}

// traffic returns the latest samples of the deployments that have any.
func (s *server) traffic() trafficReport {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := trafficReport{Traffic: make(map[string]map[int64]sample)}
	for name, d := range s.deployments {
		if samples := d.traffic.recent(); len(samples) > 0 {
			r.Traffic[name] = samples
		}
	}
	return r
}

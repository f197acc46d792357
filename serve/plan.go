package serve

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/mobula-dev/mobula/serve/pool"
	"github.com/mobula-dev/mobula/serve/proxy"
)

// plan is all that the controller wants there to be.
type plan struct {
	Serial      int
	Deployments map[string]struct {
		pool.Config
		Load float64 // requests of handles, which call replicas directly
	}
	Routes map[string]struct {
		proxy.Route
		Traffic map[string]float64 // shares by deployment, together 1
	}
}

// deployment is a pool from the plan that names it until its last replica has stopped.
type deployment struct {
	pool    *pool.Pool[*replica]
	dropped context.Context // ends when a plan leaves it out
	drop    context.CancelFunc
}

// followPlan waits for the next plan and puts it in force.
func (s *server) followPlan(ctx context.Context) error {
	text, err := call[[]byte](ctx, s.controller, "plan", s.serial) // which only this goroutine writes
	if err != nil {
		return fmt.Errorf("ask the controller: %w", err)
	}
	var p plan
	if err := json.Unmarshal(text, &p); err != nil {
		return fmt.Errorf("read the controller's plan: %w", err)
	}
	defer s.changed()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.serial = p.Serial
	counts := make(map[string]func() pool.Counts, len(p.Deployments))
	for name, wanted := range p.Deployments {
		spec := pool.Spec[*replica]{Config: wanted.Config, Start: func(ctx context.Context, at pool.Place) (*replica, error) {
			return startReplica(ctx, s.controller, name, wanted.Version, at)
		}}
		d := s.deployments[name]
		if d == nil || d.dropped.Err() != nil {
			d = s.open(ctx, name, spec)
		}
		d.pool.Update(spec)
		d.pool.SetExternalLoad(wanted.Load)
		counts[name] = func() pool.Counts { return d.pool.Status().Counts }
	}
	routes := make(map[string]proxy.Route, len(p.Routes))
	for path, r := range p.Routes {
		r.Handler = s.split(strings.TrimSuffix(path, "/"), r.Traffic)
		routes[path] = r.Route
	}
	s.proxy.SetRoutes(routes, counts)
	for name, d := range s.deployments {
		if counts[name] == nil {
			d.drop()
		}
	}
	return nil
}

// open adds a deployment. It needs mu.
func (s *server) open(ctx context.Context, name string, spec pool.Spec[*replica]) *deployment {
	dropped, drop := context.WithCancel(ctx)
	d := &deployment{pool: pool.Open(ctx, spec), dropped: dropped, drop: drop}
	s.deployments[name] = d
	s.background.Go(func() {
		for dropped.Err() == nil {
			next := d.pool.Status().Changed
			s.changed()
			select {
			case <-next:
			case <-dropped.Done():
			}
		}
		d.pool.Close()
		s.mu.Lock()
		if s.deployments[name] == d {
			delete(s.deployments, name)
		}
		s.mu.Unlock()
		s.changed()
	})
	return d
}

// goldenStep is 2³² divided by the golden ratio. Its multiples spread evenly, so that any run of requests is split very nearly by the shares.
const goldenStep = 0x9e3779b9

// split returns the handler of a route, which shares its requests out among deployments. It needs mu.
func (s *server) split(prefix string, traffic map[string]float64) proxy.Handler {
	var pools []*pool.Pool[*replica]
	var ends []float64 // of each one's part of the way from 0 to 1
	var sum float64
	for _, name := range slices.Sorted(maps.Keys(traffic)) {
		if d := s.deployments[name]; d != nil && traffic[name] > 0 {
			sum += traffic[name]
			pools, ends = append(pools, d.pool), append(ends, sum)
		}
	}
	var turn atomic.Uint32
	turn.Store(rand.Uint32()) //nolint:gosec // so that frequent plans favour no deployment
	return func(w *proxy.Response, r *http.Request, body []byte) error {
		if len(pools) == 0 {
			return pool.ErrUnavailable
		}
		point := turn.Add(goldenStep)
		if key := r.Header.Get("X-Serve-Shard-Key"); key != "" {
			point = crc32.ChecksumIEEE([]byte(key))
		}
		i, _ := slices.BinarySearch(ends, sum*(float64(point)/math.MaxUint32))
		x := newExchange(w, r, s.rootPath, prefix, body)
		return pools[i].Do(r.Context(), modelOf(r), x.run)
	}
}

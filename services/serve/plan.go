package serve

import (
	"cmp"
	"context"
	"hash/crc32"
	"maps"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mobula-dev/mobula/internal/serve/pool"
	"github.com/mobula-dev/mobula/internal/serve/proxy"
)

// plan is the controller's desired state.
type plan struct {
	Finish      bool // it is no plan, but the order to close the port and to exit after the open requests
	Serial      int
	Draining    bool     // whether the proxy's node is leaving the cluster
	Near        []string // the ids of the replicas that this proxy prefers
	Deployments map[string]struct {
		pool.Config
		Lost uint64  // replicas that the controller has found dead or unhealthy
		Load float64 // requests of handles; only the controller of an earlier package sends it
	}
	Routes map[string]struct {
		proxy.Route
		Traffic map[string]float64 // shares by deployment, together 1
	}
}

// deployment is a pool. It exists from the first plan that names it until its last replica has stopped.
type deployment struct {
	pool    *pool.Pool[*replica]
	dropped context.Context // ends when a plan leaves it out
	drop    context.CancelFunc
	traffic trafficMeter
}

// starter returns a replica of a deployment when it can take requests.
type starter func(ctx context.Context, deployment, version string, at pool.Place) (*replica, error)

// apply makes the routes and the pools match a plan. The pools live until ctx is done.
func (s *server) apply(ctx context.Context, p plan, start starter) {
	defer s.changed()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.serial = p.Serial
	counts := make(map[string]func() pool.Counts, len(p.Deployments))
	for name, wanted := range p.Deployments {
		wanted.Near = p.Near
		spec := pool.Spec[*replica]{Config: wanted.Config, Start: func(
			ctx context.Context, at pool.Place,
		) (*replica, error) {
			return start(ctx, name, wanted.Version, at)
		}}
		d := s.deployments[name]
		if d == nil || d.dropped.Err() != nil {
			d = s.open(ctx, name, spec)
		}
		d.pool.Update(spec)
		d.pool.SetExternalLoad(wanted.Load)
		counts[name] = func() pool.Counts {
			c := d.pool.Status().Counts
			if wanted.Assigned != nil {
				c.Lost = wanted.Lost
			}
			return c
		}
	}
	routes := make(map[string]proxy.Route, len(p.Routes))
	for path, r := range p.Routes {
		r.Handler = s.split(strings.TrimSuffix(path, "/"), r.Traffic)
		routes[path] = r.Route
	}
	s.proxy.SetRoutes(routes, counts)
	var unhealthy string
	if p.Draining {
		unhealthy = "This node is draining."
	}
	s.proxy.SetUnhealthy(unhealthy)
	for name, d := range s.deployments {
		if counts[name] == nil {
			d.drop()
		}
	}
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

// goldenStep is 2³² divided by the golden ratio. Its multiples spread evenly, so that any run of requests is split very
// nearly by the shares.
const goldenStep = 0x9e3779b9

// split returns the handler of a route, which divides its requests among deployments. The caller holds mu.
func (s *server) split(prefix string, traffic map[string]float64) proxy.Handler {
	var targets []*deployment
	var ends []float64 // of each one's part of the way from 0 to 1
	var sum float64
	for _, name := range slices.Sorted(maps.Keys(traffic)) {
		if d := s.deployments[name]; d != nil && traffic[name] > 0 {
			sum += traffic[name]
			targets, ends = append(targets, d), append(ends, sum)
		}
	}
	var turn atomic.Uint32
	turn.Store(rand.Uint32()) //nolint:gosec // so that frequent plans favour no deployment
	return func(w *proxy.Response, r *http.Request, body []byte) error {
		if len(targets) == 0 {
			return pool.ErrUnavailable
		}
		point := turn.Add(goldenStep)
		if key := r.Header.Get("X-Serve-Shard-Key"); key != "" {
			point = crc32.ChecksumIEEE([]byte(key))
		}
		i, _ := slices.BinarySearch(ends, sum*(float64(point)/math.MaxUint32))
		x, began := s.newExchange(w, r, prefix, body), time.Now()
		err := targets[i].pool.DoAndRelease(r.Context(), cmp.Or(modelOf(r), s.sessions.of(r)), x.run)
		targets[i].traffic.add(r.Context(), began, x.status, err)
		return err
	}
}

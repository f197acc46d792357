package proxy

import (
	"encoding/json"
	"net/http"
	"net/netip"

	"github.com/mobula-dev/mobula/internal/serve/pool"
)

// Handler answers a request whose body has been read. An error becomes the response, or aborts a response that has
// started.
type Handler func(w *Response, r *http.Request, body []byte) error

// Route assigns a handler to a path and to the paths below it.
type Route struct {
	// Name is the route's name in /-/routes.
	Name string
	// Exact excludes the paths below.
	Exact bool
	// Methods lists the accepted methods; empty accepts all.
	Methods []string
	// Handler handles the requests.
	Handler Handler `json:"-"`
}

type route struct {
	Route
	path  string
	meter *meter
}

// table is never changed once it is in use.
type table struct {
	routes  map[string]*route
	longest int // the length of the longest path
	pools   map[string]func() pool.Counts
	// routed is whether this table or an earlier one has a route. The proxy stays ready after its last route is
	// deleted, as Ray's does.
	routed bool
}

// SetRoutes replaces all routes, and the deployments that the metrics show. The keys of routes are paths, and the keys
// of pools are names of deployments. A path is "/", or begins with a slash and does not end with one. Calls must not
// overlap.
func (p *Proxy) SetRoutes(routes map[string]Route, pools map[string]func() pool.Counts) {
	before := p.table.Load()
	t := &table{routes: make(map[string]*route, len(routes)), pools: pools, routed: before.routed || len(routes) > 0}
	for path, r := range routes {
		t.routes[path] = &route{Route: r, path: path, meter: new(meter)}
		t.longest = max(t.longest, len(path))
		if known := before.routes[path]; known != nil {
			t.routes[path].meter = known.meter
		}
	}
	p.table.Store(t)
}

// find returns the route with the longest path that is a prefix of the given path, or nil.
func (t *table) find(path string) *route {
	if r := t.routes[path]; r != nil {
		return r
	}
	for i := min(len(path)-1, t.longest); i >= 0; i-- {
		if path[i] != '/' {
			continue
		}
		if r := t.routes[path[:max(i, 1)]]; r != nil && !r.Exact {
			return r
		}
	}
	return nil
}

// SetUnhealthy makes /-/healthz and /-/routes answer with the status 503 and a reason, so that a load balancer stops
// sending requests. The proxy still serves the requests that it gets. An empty reason makes the proxy healthy again.
func (p *Proxy) SetUnhealthy(reason string) { p.unhealthy.Store(&reason) }

func (p *Proxy) whyUnhealthy(t *table) string {
	if t.routes == nil {
		return "The proxy has not received its routes yet."
	}
	if reason := p.unhealthy.Load(); reason != nil {
		return *reason
	}
	return ""
}

// answerItself serves the proxy's own paths, and reports whether it has answered the request.
func (p *Proxy) answerItself(w *Response, r *http.Request, t *table) bool {
	if r.URL.Path == "/-/healthz" || r.URL.Path == "/-/routes" {
		if reason := p.whyUnhealthy(t); reason != "" {
			w.text(http.StatusServiceUnavailable, reason)
			return true
		}
	}
	switch r.URL.Path {
	case "/-/healthz":
		if t.routed {
			w.text(http.StatusOK, "success")
		} else {
			w.text(http.StatusServiceUnavailable, "The proxy has no route yet.")
		}
	case "/-/routes":
		names := make(map[string]string, len(t.routes))
		for path, found := range t.routes {
			names[path] = found.Name
		}
		text, _ := json.Marshal(names) // Encoding strings cannot fail.
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(text) // If this fails, the client is gone.
	case "/-/metrics":
		if !isFromThisMachine(r) {
			return false
		}
		w.text(http.StatusOK, p.metrics(t))
	default:
		return false
	}
	return true
}

// isFromThisMachine reports whether a request comes over loopback, and has no header of a reverse proxy.
func isFromThisMachine(r *http.Request) bool {
	peer, err := netip.ParseAddrPort(r.RemoteAddr)
	forwarded := r.Header["Forwarded"] != nil || r.Header["X-Forwarded-For"] != nil || r.Header["X-Real-Ip"] != nil
	return err == nil && peer.Addr().IsLoopback() && !forwarded
}

// pattern returns the path under which a route is registered, or "" for nil.
func (r *route) pattern() string {
	if r == nil {
		return ""
	}
	return r.path
}

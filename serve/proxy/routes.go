package proxy

import (
	"encoding/json"
	"net/http"
	"strings"

	"github.com/mobula-dev/mobula/serve/pool"
)

// Handler answers a request whose body has been read. An error becomes the answer, or cuts off one that was begun.
type Handler func(w *Response, r *http.Request, body []byte) error

// Route says who answers a path and those below it.
type Route struct {
	// Name is what /-/routes shows for it.
	Name string
	// Exact leaves out the paths below.
	Exact bool
	// Methods are those that it takes; none for all.
	Methods []string
	// Handler answers.
	Handler Handler `json:"-"`
}

type route struct {
	Route
	meter *meter
}

// table is never changed once it is in use.
type table struct {
	routes  map[string]*route
	longest int // of the paths
	pools   map[string]func() pool.Counts
}

// SetRoutes replaces all routes, by their paths, and the deployments that the metrics show, by their names. A path is "/", or begins with a
// slash and does not end with one. Calls must not overlap.
func (p *Proxy) SetRoutes(routes map[string]Route, pools map[string]func() pool.Counts) {
	before := p.table.Load()
	t := &table{routes: make(map[string]*route, len(routes)), pools: pools}
	for path, r := range routes {
		t.routes[path] = &route{Route: r, meter: new(meter)}
		t.longest = max(t.longest, len(path))
		if known := before.routes[path]; known != nil {
			t.routes[path].meter = known.meter
		}
	}
	p.table.Store(t)
}

// find returns the route with the longest path that leads to this one, or nil.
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

// answerItself serves the proxy's own paths, and reports whether this was one.
func (p *Proxy) answerItself(w *Response, r *http.Request, t *table) bool {
	switch r.URL.Path {
	case "/-/healthz":
		w.text(http.StatusOK, "success")
	case "/-/routes":
		names := make(map[string]string, len(t.routes))
		for path, found := range t.routes {
			names[path] = found.Name
		}
		text, _ := json.Marshal(names) // of strings, which cannot fail
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(text) // nobody is left to tell
	case "/-/metrics":
		var b strings.Builder
		p.writeMetrics(&b, t)
		w.text(http.StatusOK, b.String())
	default:
		return false
	}
	return true
}

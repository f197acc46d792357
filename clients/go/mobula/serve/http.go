package serve

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
	"github.com/mobula-dev/mobula/internal/serve/proxy"
	"github.com/mobula-dev/mobula/internal/telemetry"
)

// HTTPConfig holds the limits of the HTTP server. Its zero value is usable.
type HTTPConfig = proxy.Config

// StatusError is a method's error that is sent to the HTTP client. Any other error is logged, and answered with
// status 500.
type StatusError = proxy.StatusError

// Endpoint is any Func.
type Endpoint interface {
	route() (proxy.Route, func() Counts)
}

// Routes maps paths to endpoints.
type Routes map[string]Endpoint

// HTTP serves routes until ctx is done, and closes l. An endpoint takes its input as JSON in a POST, and answers with
// JSON. /-/healthz and /-/routes are served too, and /-/metrics is served to clients on loopback.
func HTTP(ctx context.Context, l net.Listener, c HTTPConfig, routes Routes) error {
	p, err := proxy.New(c)
	if err != nil {
		return errors.Join(err, l.Close())
	}
	p.SetTracerFunc(func() *telemetry.Tracer { // A driver that reconnects closes the tracer of its earlier session.
		if rt, _ := core.From(ctx); rt != nil {
			return rt.Tracer.Load()
		}
		return nil
	})
	table, pools := map[string]proxy.Route{}, map[string]func() Counts{}
	for path, endpoint := range routes {
		if !strings.HasPrefix(path, "/") || strings.HasPrefix(path, "/-/") {
			return errors.Join(
				fmt.Errorf("route %q: a path must begin with a slash, and paths below /-/ are reserved for the server",
					path), l.Close(),
			)
		}
		route, counts := endpoint.route()
		table[path], pools[route.Name] = route, counts
	}
	p.SetRoutes(table, pools)
	return p.Serve(ctx, l)
}

func (f Func[In, Out]) route() (proxy.Route, func() Counts) {
	return proxy.Route{Name: f.name, Exact: true, Methods: []string{http.MethodPost}, Handler: f.answer}, f.counts
}

func (f Func[In, Out]) answer(w *proxy.Response, r *http.Request, body []byte) error {
	var in In
	if err := json.Unmarshal(body, &in); err != nil {
		return &StatusError{
			Status: http.StatusBadRequest, Text: "The body is not the JSON that this route takes: " + err.Error(),
		}
	}
	out, err := f.Call(r.Context(), in)
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/json")
	return json.NewEncoder(w).Encode(out)
}

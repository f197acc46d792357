package httpapi

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"sync"

	"github.com/mobula-dev/mobula/internal/httproute"
)

// router sends each request to the route of a service, if its sender may use that route, or else to the dashboard.
type router struct {
	mux   http.ServeMux
	pages *pageLogins
	auth  *authenticator
	log   *slog.Logger

	open     context.Context //nolint:containedctx // It is the router's root context, which cancels the requests.
	cancel   context.CancelFunc
	handlers sync.WaitGroup
}

func newRouter(pages httproute.Pages, auth *authenticator, log *slog.Logger) *router {
	rt := &router{pages: &pageLogins{pages, auth, log}, auth: auth, log: log}
	rt.open, rt.cancel = context.WithCancel(context.Background())
	return rt
}

// mounted is a route in the router's mux.
type mounted struct {
	httproute.Route
	router *router
}

// ServeHTTP implements http.Handler.
func (m *mounted) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	m.router.serveRoute(w, r, m.Route)
}

// add mounts routes. It is called before the first request.
func (rt *router) add(routes []httproute.Route) error {
	for _, route := range routes {
		_, path, _ := strings.Cut(route.Pattern, " ")
		if !strings.HasPrefix(path, "/api/") || strings.HasSuffix(path, "/") || route.Role == 0 {
			return fmt.Errorf("the route %q needs a method, a path below /api/ without a final slash, and a role",
				route.Pattern)
		}
		rt.mux.Handle(route.Pattern, &mounted{route, rt})
	}
	return nil
}

// ServeHTTP implements http.Handler.
func (rt *router) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if routed := rt.find(r); routed != nil {
		rt.mux.ServeHTTP(w, routed)
	} else {
		rt.pages.ServeHTTP(w, r)
	}
}

// prefixesMax limits how often one path is looked up.
const prefixesMax = 8

// find returns the request with the path of its route, or nil if there is no such route. That path has no final slash,
// and no prefix that a proxy may have passed on. Both a prefix and a route's parameters may contain "/api/", so the
// longest path that is a route is used.
func (rt *router) find(r *http.Request) *http.Request {
	path := strings.TrimSuffix(r.URL.EscapedPath(), "/")
	for range prefixesMax {
		i := strings.Index(path, "/api/")
		if i < 0 {
			break
		}
		routed, address := *r, *r.URL
		routed.URL, address.RawPath = &address, path[i:]
		address.Path, _ = url.PathUnescape(address.RawPath) // EscapedPath returns a valid encoding.
		h, _ := rt.mux.Handler(&routed)
		if _, ok := h.(*mounted); ok { // The mux also has handlers of its own, for redirects and unknown routes.
			return &routed
		}
		path = path[i+1:]
	}
	return nil
}

func (rt *router) serveRoute(w http.ResponseWriter, r *http.Request, route httproute.Route) {
	rt.handlers.Add(1)
	defer rt.handlers.Done()
	h := w.Header()
	h.Set("Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")

	who := rt.identify(r)
	if route.Role > httproute.Read {
		logged := logWrite(w, r, who.TokenID, rt.log)
		defer logged.finish()
		w = logged
	}
	if refused := rt.check(r, who, route.Role); refused != nil {
		refused.write(w)
		return
	}
	ctx, cancel := context.WithCancelCause(httproute.WithCaller(r.Context(), who.Caller))
	defer cancel(nil)
	defer context.AfterFunc(rt.open, func() { cancel(httproute.ErrStopping) })()
	if who.token != nil {
		defer context.AfterFunc(who.token.valid, func() { cancel(nil) })()
	}
	if !who.Expires.IsZero() {
		var stop context.CancelFunc
		ctx, stop = context.WithDeadline(ctx, who.Expires)
		defer stop()
	}
	route.Handler(w, r.WithContext(ctx))
}

// identify returns the identity of a request's sender on the routes of services. A login to the pages may only read
// there, so that it can never run code.
func (rt *router) identify(r *http.Request) identity {
	who := rt.auth.identify(r)
	switch {
	case who.scope == pagesOnly:
		who.Role = httproute.Read
	case who.refusal != nil && rt.pages.LoggedIn(r):
		return identity{TokenID: dashboardTokenID, Role: httproute.Read}
	}
	return who
}

// check returns why a request may not use a route that needs a role, or nil.
func (rt *router) check(r *http.Request, who identity, needed httproute.Role) *refusal {
	switch {
	case needed > httproute.Read && fromBrowser(r):
		return &refusal{http.StatusMethodNotAllowed, "Method Not Allowed: browsers may not use this route."}
	case rt.pages.FromOtherOrigin(r):
		return &refusal{
			http.StatusForbidden, "Forbidden: the node does not answer requests from the pages of other sites.",
		}
	case needed == httproute.Anyone:
		return nil
	case who.refusal != nil:
		return who.refusal
	case !who.inHeader && !rt.pages.AllowsHost(r.Host):
		// The check prevents DNS rebinding. A site that rebinds its name knows no token, so a request with a token may
		// use any name.
		return &refusal{http.StatusForbidden, fmt.Sprintf(
			"Forbidden: the node does not answer to the name %.100q. Use its IP address, "+
				"or start it with --dashboard-allow-host and that name.", r.Host)}
	case who.Role < needed:
		return &refusal{
			http.StatusForbidden,
			fmt.Sprintf(
				`Forbidden: the token %s has the role %s, but this route needs the role %s. "mobula api-token create" creates tokens.`,
				who.TokenID,
				who.Role,
				needed,
			),
		}
	}
	return nil
}

// fromBrowser reports whether a browser has sent a write or opened a WebSocket. A page can change User-Agent, but
// cannot leave Origin out.
func fromBrowser(r *http.Request) bool {
	return r.Header.Get("Origin") != "" || r.Header.Get("Sec-Fetch-Site") != "" ||
		strings.HasPrefix(r.UserAgent(), "Mozilla")
}

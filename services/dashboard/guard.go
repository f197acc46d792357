package dashboard

import (
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/mobula-dev/mobula/services/dashboard/internal/gateway"
)

// contentPolicy lets the pages load only their own script and style sheet, and call only their own server.
const contentPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; " +
	"connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// guard keeps other web sites from using the dashboard through a viewer's browser.
type guard struct {
	names []string // the allowed host names, in lower case
	next  http.Handler
}

// newGuard returns a guard for a dashboard that listens on host.
func newGuard(host string, allowedHosts []string, next http.Handler) *guard {
	names := append([]string{"localhost", host}, allowedHosts...)
	if machine, err := os.Hostname(); err == nil {
		names = append(names, machine)
	}
	for i, name := range names {
		names[i] = hostName(name)
	}
	return &guard{names: names, next: next}
}

// ServeHTTP implements http.Handler.
func (g *guard) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", contentPolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
	switch {
	case !g.allowsHost(r.Host):
		writeError(w, r, gateway.Errorf(gateway.PermissionDenied,
			"The dashboard does not answer to the name %.100q. Use its IP address, "+
				"or start it with --dashboard-allow-host and that name.", hostName(r.Host)))
	case fromOtherOrigin(r):
		writeError(w, r, gateway.Errorf(gateway.PermissionDenied,
			"The dashboard does not answer requests from the pages of other sites."))
	default:
		g.next.ServeHTTP(w, r)
	}
}

// allowsHost checks the Host header. It prevents DNS rebinding, in which a site points its own name at the dashboard's
// address.
func (g *guard) allowsHost(host string) bool {
	name := hostName(host)
	_, err := netip.ParseAddr(name)
	return err == nil || slices.Contains(g.names, name)
}

// hostName returns a host without its port, in lower case.
func hostName(host string) string {
	return strings.ToLower(strings.TrimSuffix((&url.URL{Host: host}).Hostname(), "."))
}

// fromOtherOrigin reports whether a page of another origin has sent a request. Following a link from there is allowed.
// Another port on the same host is another origin, although it gets the same cookies.
func fromOtherOrigin(r *http.Request) bool {
	// Only the browser can set this header, and a proxy that changes Host does not affect it.
	switch r.Header.Get("Sec-Fetch-Site") {
	case "same-origin", "none":
		return false
	case "":
	default:
		return r.Method != http.MethodGet || r.Header.Get("Sec-Fetch-Mode") != "navigate"
	}
	if r.Header.Get("Origin") == "" {
		return false
	}
	origin, err := url.Parse(r.Header.Get("Origin"))
	return err != nil || origin.Host == "" ||
		!strings.EqualFold(origin.Host, r.Host) && !strings.EqualFold(origin.Host, r.Header.Get("X-Forwarded-Host"))
}

package dashboard

import (
	"crypto/tls"
	"html"
	"io"
	"net"
	"net/http"
	"path"
	"strings"

	"golang.org/x/net/netutil"

	"github.com/mobula-dev/mobula/internal/dashboardconfig"
	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/services/dashboard/internal/gateway"
)

// sharedConnectionsMax replaces connectionsMax on a port with a front, where each followed log and each remote driver
// has a connection.
const sharedConnectionsMax = 4096 // limits.md: httpConnections

// OpenBehind is like Open, but every request goes to a front first.
func OpenBehind(
	front httproute.Front, settings dashboardconfig.Settings, node dashboardconfig.Node,
) (io.Closer, error) {
	return openNode(front, settings, node)
}

// attach puts a front before the server's handler, and returns the listener to serve. The zero Front changes nothing.
func (s *Server) attach(front httproute.Front, g *guard, listener net.Listener) (_ net.Listener, err error) {
	if front.Wrap == nil {
		return netutil.LimitListener(listener, connectionsMax), nil
	}
	listener = netutil.LimitListener(listener, sharedConnectionsMax)
	s.api.sessions.about.Submissions = true
	if front.TLS != nil {
		listener = tls.NewListener(listener, front.TLS)
	}
	if front.Warning != "" {
		g.next = withWarning(front.Warning, g.next)
	}
	s.http.Handler, err = front.Wrap(pages{g, s})
	return listener, err
}

// withWarning serves the index page with a warning above the application.
func withWarning(warning string, next http.Handler) http.Handler {
	const app = `<div id="app">`
	index := strings.Replace(indexHTML, app, `<p role="alert"><mark>`+html.EscapeString(warning)+`</mark></p>`+app, 1)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, name := path.Split(r.URL.Path); r.Method != http.MethodGet || name != "" && name != "index.html" ||
			apiIndex(r.URL.Path) >= 0 {
			next.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		_, _ = io.WriteString(w, index) // The client has disconnected if this fails.
	})
}

// pages implements httproute.Pages.
type pages struct {
	*guard
	server *Server
}

// URL implements httproute.Pages.
func (p pages) URL() string { return p.server.access.URL }

// Token implements httproute.Pages.
func (p pages) Token(write bool) string {
	if write {
		return p.server.access.Token
	}
	return p.server.access.ReadToken
}

// LoggedIn implements httproute.Pages.
func (p pages) LoggedIn(r *http.Request) bool {
	_, err := p.server.api.sessions.user(r)
	return err == nil
}

// Writes implements httproute.Pages.
func (pages) Writes(r *http.Request) bool {
	dir, name := path.Split(r.URL.Path)
	m, err := gateway.Lookup(name)
	return strings.HasSuffix(dir, "/api/rpc/") && err == nil && m.Writes
}

// AllowsHost implements httproute.Pages.
func (p pages) AllowsHost(host string) bool { return p.allowsHost(host) }

// FromOtherOrigin implements httproute.Pages.
func (pages) FromOtherOrigin(r *http.Request) bool { return fromOtherOrigin(r) }

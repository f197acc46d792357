package dashboard

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"path"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/mobula-dev/mobula/internal/dashboardconfig"
	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/services/dashboard/internal/login"
)

const (
	// connectionsMax limits the open connections. Further clients wait. A browser opens up to six.
	connectionsMax = 256 // limits.md: ownNodeConnections
	// requestTimeout limits the time for receiving a request, and responseTimeout the time for answering it.
	requestTimeout, responseTimeout = 10 * time.Second, 2 * time.Minute
	// idleTimeout is how long an unused connection stays open.
	idleTimeout = time.Minute
	// headerBytesMax leaves room for the cookies of other applications on the same host.
	headerBytesMax = 64 << 10
	// followingPorts is how many ports after a taken one are tried, before any free port is used.
	followingPorts = 100
	portMax        = 65535
)

// Server serves the pages and their API over HTTP.
type Server struct {
	access  Access
	api     *api
	http    http.Server
	serving sync.WaitGroup // the goroutines of the listener and of the connections
}

// serve listens as the settings say, and serves until Close.
func serve(
	front httproute.Front, settings dashboardconfig.Settings, jobs Jobs, version string, log *slog.Logger,
) (*Server, error) {
	host := cmp.Or(strings.Trim(settings.Host, "[]"), "127.0.0.1")
	listener, err := listen(host, settings.Port, front.FixedPort)
	if err != nil {
		return nil, &listenError{err}
	}
	at, _ := listener.Addr().(*net.TCPAddr)
	s := &Server{access: newAccess(host, settings.Port, at, front.TLS != nil)}
	s.api = newAPI(login.New(s.access.Token, s.access.ReadToken), jobs, version)
	guard := newGuard(host, settings.AllowedHosts, route(s.api))
	s.http = http.Server{
		Handler:           guard,
		ReadHeaderTimeout: requestTimeout,
		ReadTimeout:       requestTimeout,
		WriteTimeout:      responseTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    headerBytesMax,
		ErrorLog:          slog.NewLogLogger(log.Handler(), slog.LevelWarn),
		ConnState:         s.count,
	}
	if listener, err = s.attach(front, guard, listener); err != nil {
		s.api.close()
		return nil, errors.Join(err, listener.Close())
	}
	s.serving.Go(func() {
		if err := s.http.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			log.Error("the dashboard is no longer served", "error", err)
		}
	})
	return s, nil
}

// count lets Close wait for the goroutine of each connection.
func (s *Server) count(_ net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		s.serving.Add(1)
	case http.StateClosed, http.StateHijacked:
		s.serving.Done()
	default:
	}
}

// Access returns the server's address and tokens.
func (s *Server) Access() Access { return s.access }

// Close stops the server. It closes the connections, and cancels their requests.
func (s *Server) Close() error {
	err := s.http.Close()
	s.api.close()
	s.serving.Wait()
	return err
}

// listenError says that the dashboard's address cannot be used.
type listenError struct{ err error }

// Error includes the cause.
func (e *listenError) Error() string { return "serve the dashboard: " + e.err.Error() }

// Unwrap returns the cause.
func (e *listenError) Unwrap() error { return e.err }

// listen listens on a port or, if that is taken and not fixed, on another. It prefers the following ports, so that the
// address stays the same across restarts.
func listen(host string, port int, fixed bool) (net.Listener, error) {
	if port < 0 || port > portMax {
		return nil, fmt.Errorf("the port is %d, but must be from 0 to %d", port, portMax)
	}
	for p := port; p <= min(port+followingPorts, portMax); p++ {
		if l, err := net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(p))); fixed ||
			!errors.Is(err, syscall.EADDRINUSE) {
			return l, err
		}
	}
	return net.Listen("tcp", net.JoinHostPort(host, "0"))
}

// newAccess creates the tokens of a dashboard that was asked to listen on host and port, and listens at an address.
func newAccess(host string, port int, at *net.TCPAddr, encrypted bool) Access {
	if at.IP.IsUnspecified() {
		host = "127.0.0.1"
	}
	scheme := "http://"
	if encrypted {
		scheme = "https://"
	}
	a := Access{
		URL:       scheme + net.JoinHostPort(host, strconv.Itoa(at.Port)),
		Token:     login.NewToken(),
		ReadToken: login.NewToken(),
	}
	a.AllAddresses = at.IP.IsUnspecified()
	if port != 0 && port != at.Port {
		a.Notes = append(a.Notes, fmt.Sprintf("Port %d is taken, so the dashboard uses port %d.", port, at.Port))
	}
	if !at.IP.IsLoopback() && !encrypted {
		a.Notes = append(a.Notes,
			"Other machines can reach the dashboard. It requires a login, but its traffic is not encrypted.")
	}
	return a
}

// route sends a request to the API or to the pages. It ignores a path prefix, in case a proxy passes its own prefix on.
func route(api http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if i := apiIndex(r.URL.Path); i >= 0 {
			http.StripPrefix(r.URL.Path[:i], api).ServeHTTP(w, r)
		} else {
			serveAsset(w, r)
		}
	})
}

// apiIndex returns where the route of the API begins in a path, or -1 if the path names a page. A prefix may contain
// "/api/" too.
func apiIndex(urlPath string) int {
	i := strings.LastIndex(urlPath, "/api/")
	if i < 0 {
		return -1
	}
	switch first, _, _ := strings.Cut(urlPath[i+len("/api/"):], "/"); first {
	case "jobs", "packages", "records", "report", "rpc", "serve", "tokens", "v0":
		// A client of an unknown route must not get the index page.
		return i
	}
	switch _, name := path.Split(urlPath); name {
	case "", "index.html", "app.js", "app.css":
		return -1
	}
	return i
}

package httpapi

import (
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"path"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/netutil"

	"github.com/mobula-dev/mobula/internal/httproute"
)

const (
	// DefaultDriverPort is the port that an address ray://host means.
	DefaultDriverPort = 10001
	// driverRequestTimeout limits a request to that port until it becomes a WebSocket.
	driverRequestTimeout = 10 * time.Second
	// driverConnectionsMax limits its connections. Further connections wait to be accepted.
	driverConnectionsMax = 512
)

// driverPort serves only the route of remote drivers, with the checks and the certificate of the dashboard's port.
type driverPort struct {
	listener net.Listener
	http     http.Server
	serving  sync.WaitGroup // the goroutines of the listener and of the connections
}

func serveDrivers(address string, config *tls.Config, routes http.Handler, log *slog.Logger) (*driverPort, error) {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	listener = netutil.LimitListener(listener, driverConnectionsMax)
	if config != nil {
		listener = tls.NewListener(listener, config)
	}
	p := &driverPort{listener: listener}
	p.http = http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			dir, id := path.Split(strings.TrimSuffix(r.URL.Path, "/"))
			if !strings.HasSuffix(dir, httproute.DriversPath) || id == "" || strings.Contains(id, ".") ||
				r.Method != http.MethodGet {
				http.Error(w, "Not Found: this port serves only Mobula's remote drivers.", http.StatusNotFound)
				return
			}
			r = r.Clone(r.Context())
			r.URL.Path, r.URL.RawPath = httproute.DriversPath+id, "" // The prefix must not select another route.
			routes.ServeHTTP(w, r)
		}),
		ReadTimeout: driverRequestTimeout, WriteTimeout: driverRequestTimeout, MaxHeaderBytes: 16 << 10,
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug), ConnState: p.count,
	}
	p.serving.Go(func() {
		if err := p.http.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			log.Error("the port for remote drivers is no longer served", "error", err)
		}
	})
	return p, nil
}

// count lets Close wait for the goroutine of each connection. The router waits for those that have become WebSockets.
func (p *driverPort) count(_ net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		p.serving.Add(1)
	case http.StateClosed, http.StateHijacked:
		p.serving.Done()
	default:
	}
}

func (p *driverPort) port() int {
	address, _ := p.listener.Addr().(*net.TCPAddr)
	return address.Port
}

// Close closes the port and its connections.
func (p *driverPort) Close() error {
	err := p.http.Close()
	p.serving.Wait()
	return err
}

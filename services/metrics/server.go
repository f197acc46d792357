// Package metrics serves the metrics of a node and of its programs to Prometheus, at http://127.0.0.1:PORT/metrics.
//
// The node's metrics are gathered only during a scrape. Programs publish their metrics through files. While the node
// serves metrics, its directory has a folder in which each process writes its own file; report.go describes the format.
//
// The names and labels are Ray's, so that existing dashboards work.
package metrics

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/exposition"
	"github.com/mobula-dev/mobula/internal/machine"
)

const (
	// gatherTimeout limits the time for gathering a response, and requestTimeout the time for receiving a request.
	gatherTimeout, requestTimeout = 20 * time.Second, 5 * time.Second
	// foldEvery is how often the files of exited processes are merged and removed if there is no scrape.
	foldEvery = time.Minute
	// portName is the file in the folder that holds the port number.
	portName = "port"
)

// Config says what is served, and where.
type Config struct {
	// Host is the address or the name to listen on, such as "0.0.0.0" for all addresses. Empty is 127.0.0.1.
	Host string
	// Port is the port to listen on; 0 is any that is free.
	Port int
	// Dir is the folder of the programs' metrics. Open creates it, and Close removes it.
	Dir string
	// Node provides the node's state.
	Node mobulav1.NodeServiceServer
	// Logger receives errors.
	Logger *slog.Logger
}

// Server answers Prometheus.
type Server struct {
	cfg      Config
	http     http.Server
	port     int
	loopback bool // whether only clients of this machine can connect
	running  sync.WaitGroup
	stop     chan struct{}
	mu       sync.Mutex // guards those below: one answer is gathered at a time
	programs programs
	machine  machineMeter
}

// Serve calls Open with the signature that the agent expects.
func Serve(port int, dir string, node mobulav1.NodeServiceServer, log *slog.Logger) (io.Closer, error) {
	return ServeAt("")(port, dir, node, log)
}

// ServeAt returns a function like Serve that listens on host.
func ServeAt(
	host string,
) func(port int, dir string, node mobulav1.NodeServiceServer, log *slog.Logger) (io.Closer, error) {
	return func(port int, dir string, node mobulav1.NodeServiceServer, log *slog.Logger) (io.Closer, error) {
		s, err := Open(Config{Host: host, Port: port, Dir: dir, Node: node, Logger: log})
		if err != nil {
			return nil, err // A nil *Server in an io.Closer would not be nil.
		}
		return s, nil
	}
}

// Port returns the port on which the server listens. The agent puts it into the node table.
func (s *Server) Port() int { return s.port }

// Open serves metrics until Close.
func Open(cfg Config) (*Server, error) {
	if err := errors.Join(os.RemoveAll(cfg.Dir), os.Mkdir(cfg.Dir, 0o700)); err != nil {
		return nil, fmt.Errorf("create the metrics folder: %w", err)
	}
	listener, err := net.Listen("tcp",
		net.JoinHostPort(cmp.Or(strings.Trim(cfg.Host, "[]"), "127.0.0.1"), strconv.Itoa(cfg.Port)))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("serve metrics: %w", err), os.RemoveAll(cfg.Dir))
	}
	s := &Server{
		cfg:      cfg,
		stop:     make(chan struct{}),
		programs: newPrograms(cfg.Dir, cfg.Logger),
		machine:  newMachineMeter(machine.This(), time.Now()),
	}
	if at, ok := listener.Addr().(*net.TCPAddr); ok {
		s.port, s.loopback = at.Port, at.IP.IsLoopback()
	}
	s.http = http.Server{
		Handler:           s,
		ReadHeaderTimeout: requestTimeout,
		ReadTimeout:       requestTimeout,
		WriteTimeout:      2 * gatherTimeout,
		IdleTimeout:       time.Minute,
		MaxHeaderBytes:    16 << 10,
	}
	_, port, _ := net.SplitHostPort(listener.Addr().String())
	if err := os.WriteFile(filepath.Join(cfg.Dir, portName), []byte(port), 0o600); err != nil {
		return nil, errors.Join(fmt.Errorf("write the metrics port: %w", err), listener.Close(), os.RemoveAll(cfg.Dir))
	}
	cfg.Logger.Info("metrics are served", "url", "http://"+listener.Addr().String()+"/metrics")
	s.running.Go(func() {
		if err := s.http.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			cfg.Logger.Error("metrics are no longer served", "error", err)
		}
	})
	s.running.Go(s.fold)
	return s, nil
}

// Close stops the server.
func (s *Server) Close() error {
	close(s.stop)
	err := s.http.Close()
	s.running.Wait()
	return errors.Join(err, os.RemoveAll(s.cfg.Dir))
}

// fold periodically merges and removes the files of exited processes.
func (s *Server) fold() {
	ticker := time.NewTicker(foldEvery)
	defer ticker.Stop()
	for {
		select {
		case <-s.stop:
			return
		case <-ticker.C:
			s.mu.Lock()
			s.programs.read()
			s.mu.Unlock()
		}
	}
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case s.loopback && !ownHost(r.Host):
		http.Error(w,
			"metrics are served only to clients on this machine, which must use its address or localhost as the host",
			http.StatusForbidden)
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		w.Header().Set("Allow", "GET, HEAD")
		http.Error(w, "metrics can only be read", http.StatusMethodNotAllowed)
	case r.URL.Path != "/metrics" && r.URL.Path != "/":
		http.Error(w, "the metrics are at /metrics", http.StatusNotFound)
	default:
		ctx, cancel := context.WithTimeout(r.Context(), gatherTimeout)
		defer cancel()
		text, err := s.gather(ctx)
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Content-Type", exposition.ContentType)
		_, _ = w.Write(text) // The client has disconnected if this fails.
	}
}

// ownHost checks the Host header. It prevents DNS rebinding, in which a web page in a local browser reaches this
// address under its own name.
func ownHost(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	_, err := netip.ParseAddr(strings.Trim(host, "[]"))
	return err == nil || host == "localhost"
}

// gather returns the current metrics.
func (s *Server) gather(ctx context.Context) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	page, err := s.nodeFigures(ctx)
	if err != nil {
		return nil, fmt.Errorf("ask the node: %w", err)
	}
	s.programs.addTo(page)
	return page.Bytes(), nil
}

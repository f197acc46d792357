// Package proxy is the HTTP server in front of deployments. It routes requests, limits their size and duration, and
// keeps metrics.
//
// A request is read whole before its handler sees it, so a slow client never holds a replica while it sends.
package proxy

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mobula-dev/mobula/internal/serve/pool"
	"github.com/mobula-dev/mobula/internal/telemetry"
)

// Config holds the limits of a proxy. Its zero value is usable.
type Config struct {
	// RequestTimeout limits the time from reading a request to answering it; 0 means no limit. A request that takes
	// longer gets the status 408.
	RequestTimeout time.Duration
	// ClientTimeout is how long a client may take to send its headers, and to send or receive each 64 KiB of a body; 0
	// means 30 s.
	ClientTimeout time.Duration
	// KeepAlive is how long an idle connection stays open; 0 for 90 s.
	KeepAlive time.Duration
	// MaxBody limits a body or a WebSocket message, in bytes; 0 means 100 MiB. A longer body gets the status 413.
	MaxBody int64
	// MaxBuffered limits the total size of the bodies of all requests, in bytes; 0 means 1 GiB, or twice MaxBody if
	// that is more. Above the limit, a request gets the status 503.
	MaxBuffered int64
	// CertFile and KeyFile name PEM files for HTTPS; empty for plain HTTP.
	CertFile, KeyFile string
	// Logger receives the causes of responses with status 500; nil means the default logger.
	Logger *slog.Logger `json:"-"`
}

const (
	headerMax = 64 << 10
	// shutdownGrace is how long Serve waits for open requests when it stops.
	shutdownGrace = 5 * time.Second
	finishPoll    = 50 * time.Millisecond
	// statusClientGone is the status that the metrics show for a request whose client disconnected. nginx uses the same
	// number.
	statusClientGone = 499
)

// StatusError is an error whose text is meant for the client.
type StatusError struct {
	Status int
	Text   string
}

// Error returns the text.
func (e *StatusError) Error() string { return e.Text }

// Proxy serves HTTP by a table of routes that may change at any time.
type Proxy struct {
	config    Config
	tls       *tls.Config
	tracer    func() *telemetry.Tracer // nil if no spans are recorded
	table     atomic.Pointer[table]
	buffered  atomic.Int64
	unrouted  meter
	unhealthy atomic.Pointer[string] // the reason, or nil
	hijacked  atomic.Int64           // the connections that handlers have taken over
	finishing context.Context        // is done after Finish
	finish    context.CancelFunc
}

const (
	defaultMaxBody     = 100 << 20 // limits.md: serveBody
	defaultMaxBuffered = 1 << 30   // limits.md: serveBodies
)

// New returns a proxy without routes.
func New(c Config) (*Proxy, error) {
	if min(c.RequestTimeout, c.ClientTimeout, c.KeepAlive) < 0 || min(c.MaxBody, c.MaxBuffered) < 0 {
		return nil, errors.New("a limit of the HTTP server is negative")
	}
	c.ClientTimeout = cmp.Or(c.ClientTimeout, 30*time.Second)
	c.KeepAlive = cmp.Or(c.KeepAlive, 90*time.Second)
	c.MaxBody = cmp.Or(c.MaxBody, defaultMaxBody)
	c.MaxBuffered = cmp.Or(c.MaxBuffered, max(defaultMaxBuffered, 2*c.MaxBody))
	c.Logger = cmp.Or(c.Logger, slog.Default())
	p := &Proxy{config: c}
	p.finishing, p.finish = context.WithCancel(context.Background())
	p.table.Store(&table{})
	if c.CertFile != "" || c.KeyFile != "" {
		pair, err := tls.LoadX509KeyPair(c.CertFile, c.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("load the certificate for HTTPS: %w", err)
		}
		p.tls = &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}
	}
	return p, nil
}

// SetTracer makes the proxy record a span for each request. It must be called before Serve.
func (p *Proxy) SetTracer(t *telemetry.Tracer) {
	p.SetTracerFunc(func() *telemetry.Tracer { return t })
}

// SetTracerFunc is like SetTracer for a tracer that can be replaced. Each request calls current from its own goroutine.
func (p *Proxy) SetTracerFunc(current func() *telemetry.Tracer) { p.tracer = current }

func (p *Proxy) currentTracer() *telemetry.Tracer {
	if p.tracer == nil {
		return nil
	}
	return p.tracer()
}

// Finish makes Serve close its listener, and return when the open requests and WebSockets have ended. Only the context
// of Serve limits that wait.
func (p *Proxy) Finish() { p.finish() }

// waitForHijacked returns when no connection is taken over, or when ctx is done. It polls, like http.Server.Shutdown.
func (p *Proxy) waitForHijacked(ctx context.Context) {
	for p.hijacked.Load() > 0 && ctx.Err() == nil {
		time.Sleep(finishPoll)
	}
}

// Serve serves the connections of l until ctx is done, and then gives open requests a few seconds to finish. Handlers
// see the values of ctx.
func (p *Proxy) Serve(ctx context.Context, l net.Listener) error {
	base, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	server := &http.Server{
		Handler:           p,
		ReadHeaderTimeout: p.config.ClientTimeout,
		IdleTimeout:       p.config.KeepAlive,
		MaxHeaderBytes:    headerMax,
		BaseContext:       func(net.Listener) context.Context { return base },
		ErrorLog:          slog.NewLogLogger(p.config.Logger.Handler(), slog.LevelWarn),
	}
	if p.tls != nil {
		l = tls.NewListener(l, p.tls)
	}
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(l) }()
	select {
	case err := <-ended:
		return errors.Join(fmt.Errorf("serve HTTP: %w", err), server.Close())
	case <-p.finishing.Done():
		_ = server.Shutdown(ctx) // If ctx ends first, the requests still get the grace below.
		p.waitForHijacked(ctx)
	case <-ctx.Done():
	}
	grace, stop := context.WithTimeout(base, shutdownGrace)
	defer stop()
	_ = server.Shutdown(grace) // server.Close below cuts off the requests that remain.
	if err := <-ended; !errors.Is(err, http.ErrServerClosed) {
		return errors.Join(err, server.Close())
	}
	return server.Close()
}

// ServeHTTP answers one request.
func (p *Proxy) ServeHTTP(rw http.ResponseWriter, r *http.Request) {
	began := time.Now()
	w := &Response{rw: rw, control: http.NewResponseController(rw), config: &p.config, takenOver: &p.hijacked}
	if reason := p.unhealthy.Load(); reason != nil && *reason != "" {
		// The port is about to close. A client that kept its connection could send its next request just then.
		w.Header().Set("Connection", "close")
	}
	body, err := p.readBody(w, r)
	defer p.buffered.Add(-int64(len(body)))
	t := p.table.Load()
	if err == nil && p.answerItself(w, r, t) {
		return
	}
	if limit := p.config.RequestTimeout; limit > 0 {
		// Set no deadline: calls would inherit it, and it would cancel work that a replica continues after its
		// response.
		ctx, cancel := context.WithCancelCause(r.Context())
		defer cancel(nil)
		defer time.AfterFunc(limit, func() {
			cancel(&StatusError{http.StatusRequestTimeout, fmt.Sprintf("The request timed out after %v.", limit)})
		}).Stop()
		r = r.WithContext(ctx)
	}
	found, observed := t.find(r.URL.Path), beginObservation(r.Context())
	r, span := telemetry.StartRequest(p.currentTracer(), r, found.pattern())
	if err == nil {
		err = handle(found, w, r, body)
	}
	if errors.Is(err, pool.ErrClosed) { // The route may have moved to another deployment meanwhile.
		found = p.table.Load().find(r.URL.Path)
		err = handle(found, w, r, body)
	}
	status, begun := w.status, w.status != 0
	if err != nil {
		refusal := p.explain(r, err)
		if status = refusal.Status; !begun {
			w.text(status, refusal.Text)
		}
	}
	counted := &p.unrouted
	if found != nil {
		counted = found.meter
	}
	counted.add(status, time.Since(began))
	observed.end(r.Context(), found, r.Method, status, began)
	telemetry.EndRequest(span, status)
	if w.hijacked != nil {
		w.hijacked.linger()
		p.hijacked.Add(-1)
	} else if err != nil && begun {
		// net/http closes the connection, so that a partial response does not look complete.
		panic(http.ErrAbortHandler)
	}
}

func handle(found *route, w *Response, r *http.Request, body []byte) error {
	switch {
	case found == nil:
		return &StatusError{
			http.StatusNotFound, fmt.Sprintf("Path '%s' not found. /-/routes lists the routes.", r.URL.EscapedPath()),
		}
	case len(found.Methods) > 0 && !slices.Contains(found.Methods, r.Method):
		allowed := strings.Join(found.Methods, ", ")
		w.Header().Set("Allow", allowed)
		return &StatusError{http.StatusMethodNotAllowed, "This route takes only " + allowed + "."}
	default:
		return found.Handler(w, r, body)
	}
}

// explain returns the client's view of an error. The text of an unknown error goes only to the log.
func (p *Proxy) explain(r *http.Request, err error) *StatusError {
	if told, ok := errors.AsType[*StatusError](errors.Join(context.Cause(r.Context()), err)); ok {
		return told
	}
	if r.Context().Err() != nil {
		return &StatusError{statusClientGone, "The client has closed the connection."}
	}
	for _, known := range []error{pool.ErrFull, pool.ErrClosed, pool.ErrUnavailable} {
		if errors.Is(err, known) {
			return &StatusError{http.StatusServiceUnavailable, "The request was not run: " + known.Error() + "."}
		}
	}
	p.config.Logger.Error("request failed", "path", r.URL.Path, "error", err.Error())
	return &StatusError{http.StatusInternalServerError, "Internal Server Error"}
}

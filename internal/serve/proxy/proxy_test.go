package proxy

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mobula-dev/mobula/internal/serve/pool"
	"github.com/mobula-dev/mobula/tests/framework/scrape"
)

// start serves routes until the test ends, and returns the address.
func start(t *testing.T, c Config, routes map[string]Route) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	serveOn(t, l, c, routes)
	return l.Addr().String()
}

// serveOn serves routes on a listener until the test ends.
func serveOn(t *testing.T, l net.Listener, c Config, routes map[string]Route) {
	t.Helper()
	c.Logger = slog.New(slog.DiscardHandler)
	p, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	p.SetRoutes(routes, map[string]func() pool.Counts{"a\"\n": func() pool.Counts { return pool.Counts{Queued: 7} }})
	ended := make(chan error)
	go func() { ended <- p.Serve(t.Context(), l) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil || p.buffered.Load() != 0 {
			t.Errorf("ended with %v, and %d bytes of bodies", err, p.buffered.Load())
		}
	})
}

func send(t *testing.T, address, text string) *net.TCPConn {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	_, _ = io.WriteString(conn, text) // The server may answer before it has read the whole request.
	tcp, _ := conn.(*net.TCPConn)
	return tcp
}

// answer returns the status and the body of a response, or a description of the failure.
func answer(conn net.Conn) string {
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return "no answer"
	}
	body, err := io.ReadAll(response.Body)
	if errors.Join(err, response.Body.Close()) != nil {
		return "cut off"
	}
	return fmt.Sprintf("%d %s", response.StatusCode, body)
}

func get(path string) string { return "GET " + path + " HTTP/1.1\r\nHost: x\r\n\r\n" }

func post(length int, body string) string {
	return fmt.Sprintf("POST /a HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", length, body)
}

func says(text string) Handler {
	return func(w *Response, _ *http.Request, body []byte) error {
		_, err := fmt.Fprintf(w, "%s%s.", text, body)
		return err
	}
}

func fails(err error) Route {
	return Route{Handler: func(*Response, *http.Request, []byte) error { return err }}
}

func TestEachRequestGetsItsAnswer(t *testing.T) {
	t.Parallel()
	address := start(t, Config{MaxBody: 4}, map[string]Route{
		"/a":      {Name: "first", Handler: says("a")},
		"/a/b":    {Handler: says("b")},
		"/a/put":  {Exact: true, Methods: []string{"PUT"}},
		"/full":   fails(pool.ErrFull),
		"/secret": fails(errors.New("secret")),
		"/half": {Handler: func(w *Response, r *http.Request, _ []byte) error {
			return errors.Join(says("half")(w, r, nil), w.Flush(), io.EOF)
		}},
	})
	const chunked = "POST /a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n"
	for _, c := range [][2]string{
		{get("/a/"), "200 a."}, {get("/a/bc"), "200 a."}, {get("/a/b/c"), "200 b."}, {get("/a/put/c"), "200 a."},
		{get("/a/put"), "405"},
		{get("/<b>"), "404 Path '/%3Cb%3E' not found"}, {get("/full"), "503"},
		{get("/secret"), "500 Internal Server Error"}, {get("/half"), "cut off"},
		{post(4, "1234"), "200 a1234."}, {post(5, "12345"), "413"}, {chunked + "5\r\n12345\r\n0\r\n\r\n", "413"},
		{chunked + "zz\r\n", "400"}, {"nonsense\r\n\r\n", "400"}, {get("/-/healthz"), "200 success"},
		{get("/-/routes"), `"/a":"first"`}, {
			get("/-/metrics"), `mobula_serve_requests_total{route="/a",status="200"} 4`,
		},
		{get("/-/metrics"), `mobula_serve_request_seconds_count{route="/a/b"} 1`},
		{get("/-/metrics"), `mobula_serve_queued_requests{deployment="a\"\n"} 7`},
	} {
		if got := answer(send(t, address, c[0])); !strings.Contains(got, c[1]) {
			t.Errorf("%q: got %q, want %q", c[0], got, c[1])
		}
	}
	page := strings.TrimPrefix(answer(send(t, address, get("/-/metrics"))), "200 ")
	if families, err := scrape.Parse(page); err != nil || len(families) != 7 {
		t.Errorf("Prometheus reads %d metrics, %v, want 7:\n%s", len(families), err, page)
	}
}

func TestHalfARequestAndTooManyBytesReachNoHandler(t *testing.T) {
	t.Parallel()
	address := start(t, Config{MaxBuffered: 3}, map[string]Route{"/": {Handler: says("a")}})
	half := send(t, address, post(3, "1"))
	if err := half.CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if got := answer(half)[:4] + answer(send(t, address, post(4, "1234")))[:4] +
		answer(send(t, address, post(3, "123"))); got != "400 503 200 a123." {
		t.Error(got)
	}
}

// pipeListener accepts connections in memory, which work with the clock of synctest.
type pipeListener struct {
	conns  chan net.Conn
	closed context.Context
	close  context.CancelFunc
}

func newPipeListener() *pipeListener {
	closed, cancel := context.WithCancel(context.Background())
	return &pipeListener{conns: make(chan net.Conn), closed: closed, close: cancel}
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed.Done():
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error {
	l.close()
	return nil
}

func (*pipeListener) Addr() net.Addr { return new(net.TCPAddr) }

func TestSlowClientsAndSlowHandlersAreGivenUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		givenUp, l := make(chan struct{}), newPipeListener()
		serveOn(t, l, Config{ClientTimeout: 3 * time.Second, RequestTimeout: 4 * time.Second}, map[string]Route{
			"/a": {
				Handler: func(_ *Response, r *http.Request, _ []byte) error {
					<-r.Context().Done()
					return context.Canceled
				},
			},
			"/endless": {Handler: func(w *Response, _ *http.Request, _ []byte) (err error) {
				for err == nil {
					_, err = w.Write(make([]byte, 1<<20))
				}
				close(givenUp)
				return err
			}},
		})
		send := func(text string) net.Conn {
			conn, served := net.Pipe()
			l.conns <- served
			t.Cleanup(func() { _ = conn.Close() })
			_, _ = io.WriteString(conn, text) // The answer shows whether it has arrived.
			return conn
		}
		send(get("/endless"))
		var clients sync.WaitGroup // A pipe has no buffer, so each answer must be read when it is written.
		for conn, want := range map[net.Conn]string{
			send("GET /a HTTP/1.1\r\n"): "no answer",
			send(post(3, "1")):          "408 The body arrived too slowly.",
			send(post(1, "1")):          "408 The request timed out after 4s.",
		} {
			clients.Go(func() {
				if got := answer(conn); got != want {
					t.Errorf("got %q, want %q", got, want)
				}
			})
		}
		clients.Wait()
		<-givenUp
	})
}

func TestHealthFollowsTheRoutesAndSetUnhealthy(t *testing.T) {
	t.Parallel()
	p, err := New(Config{})
	if err != nil {
		t.Fatal(err)
	}
	check := func(want int) {
		t.Helper()
		for _, path := range []string{"/-/healthz", "/-/routes"} {
			w := httptest.NewRecorder()
			if p.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil)); w.Code != want {
				t.Errorf("%s: got %d %s, want %d", path, w.Code, w.Body, want)
			}
		}
	}
	check(http.StatusServiceUnavailable)
	p.SetRoutes(nil, nil)
	early := httptest.NewRecorder()
	if p.ServeHTTP(early, httptest.NewRequest(http.MethodGet, "/-/healthz",
		nil)); early.Code != http.StatusServiceUnavailable {
		t.Errorf("before the first route: got %d, want 503", early.Code)
	}
	p.SetRoutes(map[string]Route{"/": {Name: "first"}}, nil)
	check(http.StatusOK)
	p.SetRoutes(nil, nil)
	check(http.StatusOK)
	p.SetUnhealthy("This node is draining.")
	check(http.StatusServiceUnavailable)
	p.SetUnhealthy("")
	check(http.StatusOK)
}

func TestAClientThatStillWritesGetsAllThatAHijackedConnectionSent(t *testing.T) {
	t.Parallel()
	const size = 32 << 10
	closed := make(chan struct{})
	address := start(t,
		Config{
			ClientTimeout: time.Hour,
		}, map[string]Route{"/": {Handler: func(w *Response, _ *http.Request, _ []byte) error {
			defer close(closed)
			conn, _, err := w.Hijack()
			if err != nil {
				return err
			}
			_, err = conn.Write(make([]byte, size))
			return errors.Join(err, conn.Close())
		}}})
	client := send(t, address, get("/"))
	<-closed
	// The write is larger than the buffers of the kernel, so it fails unless the proxy keeps reading.
	if _, err := client.Write(make([]byte, 32<<20)); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(client); len(got) != size || err != nil {
		t.Errorf("got %d bytes, %v", len(got), err)
	}
}

func TestOnlyThisMachineReadsTheMetrics(t *testing.T) {
	t.Parallel()
	p, err := New(Config{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	p.SetRoutes(map[string]Route{}, nil)
	for _, c := range []struct {
		peer, header string
		status       int
	}{
		{"127.0.0.1:5", "Accept", http.StatusOK},
		{"[::1]:5", "Accept", http.StatusOK},
		{"192.0.2.1:5", "Accept", http.StatusNotFound},
		{"127.0.0.1:5", "X-Forwarded-For", http.StatusNotFound},
		{"127.0.0.1:5", "Forwarded", http.StatusNotFound},
	} {
		w, r := httptest.NewRecorder(),
			httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/-/metrics", http.NoBody)
		r.RemoteAddr = c.peer
		r.Header.Set(c.header, "value")
		if p.ServeHTTP(w, r); w.Code != c.status {
			t.Errorf("%s with %s got the status %d, want %d", c.peer, c.header, w.Code, c.status)
		}
	}
}

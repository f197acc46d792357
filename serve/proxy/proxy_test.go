package proxy

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/serve/pool"
)

// start serves routes until the test ends, and returns the address.
func start(t *testing.T, c Config, routes map[string]Route) string {
	t.Helper()
	c.Logger = slog.New(slog.DiscardHandler)
	p, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	p.SetRoutes(routes, map[string]func() pool.Counts{"a\"\n": func() pool.Counts { return pool.Counts{Queued: 7} }})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error)
	go func() { ended <- p.Serve(t.Context(), l) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil || p.buffered.Load() != 0 {
			t.Errorf("ended with %v, and %d bytes of bodies", err, p.buffered.Load())
		}
	})
	return l.Addr().String()
}

func send(t *testing.T, address, text string) *net.TCPConn {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	_, _ = io.WriteString(conn, text) // the server may answer before it has read all
	tcp, _ := conn.(*net.TCPConn)
	return tcp
}

// answer reads the status and the body, or says what went wrong.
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
		"/a": {Name: "first", Handler: says("a")}, "/a/b": {Handler: says("b")},
		"/a/put": {Exact: true, Methods: []string{"PUT"}}, "/full": fails(pool.ErrFull), "/secret": fails(errors.New("secret")),
		"/half": {Handler: func(w *Response, r *http.Request, _ []byte) error {
			return errors.Join(says("half")(w, r, nil), w.Flush(), io.EOF)
		}},
	})
	const chunked = "POST /a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n"
	for _, c := range [][2]string{
		{get("/a/"), "200 a."}, {get("/a/bc"), "200 a."}, {get("/a/b/c"), "200 b."}, {get("/a/put/c"), "200 a."}, {get("/a/put"), "405"},
		{get("/<b>"), "404 Path '/%3Cb%3E' not found"}, {get("/full"), "503"}, {get("/secret"), "500 Internal Server Error"}, {get("/half"), "cut off"},
		{post(4, "1234"), "200 a1234."}, {post(5, "12345"), "413"}, {chunked + "5\r\n12345\r\n0\r\n\r\n", "413"}, {chunked + "zz\r\n", "400"},
		{"nonsense\r\n\r\n", "400"}, {get("/-/healthz"), "200 success"}, {get("/-/routes"), `"/a":"first"`},
		{get("/-/metrics"), `mobula_serve_requests_total{route="/a",status="200"} 4`},
		{get("/-/metrics"), `mobula_serve_request_seconds_count{route="/a/b"} 1`},
		{get("/-/metrics"), `mobula_serve_queued_requests{deployment="a\"\n"} 7`},
	} {
		if got := answer(send(t, address, c[0])); !strings.Contains(got, c[1]) {
			t.Errorf("%q: got %q, want %q", c[0], got, c[1])
		}
	}
}

func TestHalfARequestAndTooManyBytesReachNoHandler(t *testing.T) {
	t.Parallel()
	address := start(t, Config{MaxBuffered: 3}, map[string]Route{"/": {Handler: says("a")}})
	half := send(t, address, post(3, "1"))
	if err := half.CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if got := answer(half)[:4] + answer(send(t, address, post(4, "1234")))[:4] + answer(send(t, address, post(3, "123"))); got != "400 503 200 a123." {
		t.Error(got)
	}
}

func TestSlowClientsAndSlowHandlersAreGivenUp(t *testing.T) {
	t.Parallel()
	givenUp := make(chan struct{})
	const limit = 3 * time.Second // which a client that is not slow keeps on a busy machine too
	address := start(t, Config{ClientTimeout: limit, RequestTimeout: limit + time.Second}, map[string]Route{
		"/a": {Handler: func(_ *Response, r *http.Request, _ []byte) error { <-r.Context().Done(); return context.Canceled }},
		"/endless": {Handler: func(w *Response, _ *http.Request, _ []byte) (err error) {
			for err == nil {
				_, err = w.Write(make([]byte, 1<<20))
			}
			close(givenUp)
			return err
		}},
	})
	send(t, address, get("/endless"))
	for conn, want := range map[net.Conn]string{
		send(t, address, "GET /a HTTP/1.1\r\n"): "no answer",
		send(t, address, post(3, "1")):          "408 The body came too slowly.",
		send(t, address, post(1, "1")):          "408 The request timed out after 4s.",
	} {
		if got := answer(conn); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	<-givenUp
}

// receive returns the first message of a client that sends those bytes.
func receive(sent []byte) string {
	conn, _ := net.Pipe()
	s := &Socket{conn: conn, in: bufio.NewReader(bytes.NewReader(sent)), out: bufio.NewWriter(io.Discard), config: &Config{MaxBody: 4}}
	defer s.End()
	op, payload := s.Receive()
	return string(append([]byte{byte(op)}, payload...))
}

const noMask = "\x00\x00\x00\x00"

var messages = map[string]string{
	"\x81\x82\x20\x00\x00\x00hi": "\x01Hi",
	"\x02\x81" + noMask + "a" + "\x89\x80" + noMask + "\x80\x81" + noMask + "b": "\x02ab", // in parts, around a ping
	"\x81\x02hi":                        "\x08\x03\xea", // not masked
	"\x80\x80" + noMask:                 "\x08\x03\xea", // continues nothing
	"\xc1\x80" + noMask:                 "\x08\x03\xea", // a reserved bit
	"\x81\x82" + noMask + "h":           "\x08\x03\xee", // cut off
	"\x81\x81" + noMask + "\xff":        "\x08\x03\xef", // no UTF-8
	"\x82" + strings.Repeat("\xff", 13): "\x08\x03\xf1", // too long
}

func TestAWebSocketGivesMessagesOrTheCodeOfWhatIsWrong(t *testing.T) {
	t.Parallel()
	for sent, want := range messages {
		if got := receive([]byte(sent)); got != want {
			t.Errorf("%q: got %q, want %q", sent, got, want)
		}
	}
}

func FuzzReceive(f *testing.F) {
	for sent := range messages {
		f.Add([]byte(sent))
	}
	f.Fuzz(func(t *testing.T, sent []byte) {
		if got := receive(sent); Opcode(got[0]) != Close && len(got) > 1+4 {
			t.Errorf("a message above the limit: %q", got)
		}
	})
}

package proxy

import (
	"io"
	"net"
	"net/http"
	"testing"

	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestFinishClosesThePortAndWaitsForRequestsAndHijackedConnections(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p, err := New(Config{})
	if err != nil {
		t.Fatal(err)
	}
	began, answerNow := make(chan struct{}), make(chan struct{})
	p.SetRoutes(map[string]Route{
		"/plain": {Handler: func(w *Response, _ *http.Request, _ []byte) error {
			began <- struct{}{}
			<-answerNow
			_, err := io.WriteString(w, "done")
			return err
		}},
		"/echo": {Handler: func(w *Response, _ *http.Request, _ []byte) error {
			conn, _, err := w.Hijack()
			if began <- struct{}{}; err == nil {
				_, err = io.Copy(conn, conn)
			}
			return err
		}},
	}, nil)
	ended := make(chan error, 1)
	go func() { ended <- p.Serve(t.Context(), l) }()
	plain := send(t, l.Addr().String(), "GET /plain HTTP/1.1\r\nHost: x\r\n\r\n")
	echo := send(t, l.Addr().String(), "GET /echo HTTP/1.1\r\nHost: x\r\n\r\n")
	<-began
	<-began

	p.Finish()
	wait.Until(t, "the port closes", func() bool {
		conn, err := net.Dial("tcp", l.Addr().String())
		return err != nil || conn.Close() != nil
	})
	close(answerNow)
	if got := answer(plain); got != "200 done" {
		t.Errorf("the open request gets %q", got)
	}
	_, _ = io.Copy(io.Discard, plain) // until the server has closed it
	_, _ = echo.Write([]byte{1})      // The read reports a failure.
	if _, err := echo.Read([]byte{0}); err != nil || len(ended) > 0 {
		t.Errorf("the hijacked connection gives %v, and Serve has returned %d times", err, len(ended))
	}
	_ = echo.Close()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

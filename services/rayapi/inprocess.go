package rayapi

import (
	"errors"
	"io"
	"net/http"
	"sync"
)

// inProcess is an http.RoundTripper that calls a handler instead of a server. The handler runs until it returns, or
// until the body of the response is closed.
type inProcess struct{ handler http.Handler }

// RoundTrip implements http.RoundTripper.
func (t inProcess) RoundTrip(r *http.Request) (*http.Response, error) {
	body, pipe := io.Pipe()
	w := &pipedResponse{PipeWriter: pipe, header: make(http.Header), started: make(chan struct{})}
	go func() {
		defer func() {
			w.WriteHeader(http.StatusOK)
			switch p := recover(); p {
			case nil:
				_ = pipe.Close() // It never fails.
			case http.ErrAbortHandler:
				pipe.CloseWithError(errors.New("the answer was interrupted"))
			default:
				panic(p)
			}
		}()
		t.handler.ServeHTTP(w, r)
	}()
	<-w.started
	return &http.Response{StatusCode: w.status, Status: http.StatusText(w.status), Body: body, Request: r}, nil
}

// pipedResponse is an http.ResponseWriter whose body is read while it is written.
type pipedResponse struct {
	*io.PipeWriter
	header  http.Header
	once    sync.Once
	status  int
	started chan struct{} // is closed when status is set
}

// Header implements http.ResponseWriter.
func (w *pipedResponse) Header() http.Header { return w.header }

// WriteHeader implements http.ResponseWriter.
func (w *pipedResponse) WriteHeader(status int) {
	w.once.Do(func() {
		w.status = status
		close(w.started)
	})
}

// Write implements http.ResponseWriter.
func (w *pipedResponse) Write(p []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	return w.PipeWriter.Write(p)
}

// Flush implements http.Flusher. A pipe has no buffer.
func (*pipedResponse) Flush() {}

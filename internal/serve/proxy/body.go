package proxy

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"sync/atomic"
	"time"
)

// stride is the number of bytes that a client must send or receive within ClientTimeout.
const stride = 64 << 10

// readBody reads the body of a request. The returned bytes are counted in p.buffered, even if there is an error.
func (p *Proxy) readBody(w *Response, r *http.Request) (body []byte, err error) {
	if r.ContentLength == 0 {
		return []byte{}, nil // Unlike nil, an empty slice arrives as bytes in every language.
	}
	refuse := func(status int, text string) ([]byte, error) {
		w.Header().Set("Connection", "close")
		return body, &StatusError{status, text}
	}
	step := int64(stride)
	if r.ContentLength > 0 {
		step = min(step, r.ContentLength)
	}
	for paced := 0; ; {
		if len(body) >= paced {
			paced = len(body) + stride
			// This fails only on a closed connection, and then the read fails too.
			_ = w.control.SetReadDeadline(time.Now().Add(p.config.ClientTimeout))
		}
		switch {
		case max(r.ContentLength, int64(len(body))) > p.config.MaxBody:
			return refuse(http.StatusRequestEntityTooLarge,
				fmt.Sprintf("The body is longer than the limit of %d bytes.", p.config.MaxBody))
		case p.buffered.Load() > p.config.MaxBuffered:
			return refuse(http.StatusServiceUnavailable,
				"The request was not run: the server holds too many bytes of requests.")
		case errors.Is(err, io.EOF):
			_ = w.control.SetReadDeadline(time.Time{}) // From here on, a failed read means that the client has gone.
			return body, nil
		case errors.Is(err, os.ErrDeadlineExceeded):
			return refuse(http.StatusRequestTimeout, "The body arrived too slowly.")
		case err != nil:
			return refuse(http.StatusBadRequest, "The body was cut off or is malformed.")
		}
		if len(body) == cap(body) { // Allocate memory as bytes arrive, and do not trust the announced length.
			body = slices.Grow(body, growth(len(body), int(step), r.ContentLength))
		}
		var n int
		n, err = r.Body.Read(body[len(body):cap(body)])
		body = body[:len(body)+n]
		p.buffered.Add(int64(n))
	}
}

// growth returns by how many bytes a full buffer grows. Each growth copies the body, so a short body of a known length
// grows fourfold instead of twofold.
func growth(length, step int, announced int64) int {
	const leap = 16 * stride
	if left := announced - int64(length); length > 0 && left > 0 {
		return int(min(left+1, int64(max(min(3*length, leap), length)))) // The read that finds the end needs room too.
	}
	return max(step, length)
}

// Response is an http.ResponseWriter that gives up on a client that does not read.
type Response struct {
	rw       http.ResponseWriter
	control  *http.ResponseController
	config   *Config
	status   int // 0 until the response has started
	hijacked *hijackedConn
	// takenOver counts the hijacked connections of the proxy.
	takenOver *atomic.Int64
}

// Header returns the headers of the answer.
func (w *Response) Header() http.Header { return w.rw.Header() }

// WriteHeader begins the answer.
func (w *Response) WriteHeader(status int) {
	w.status = status
	w.pace()
	w.rw.WriteHeader(status)
}

// Write adds to the body. It drops a body that the status does not allow.
func (w *Response) Write(b []byte) (int, error) {
	if w.status == 0 {
		w.WriteHeader(http.StatusOK)
	}
	for written := 0; ; {
		w.pace() // An empty write also renews the deadline, because a stream may end long after its last bytes.
		n, err := w.rw.Write(b[written:min(written+stride, len(b))])
		if errors.Is(err, http.ErrBodyNotAllowed) {
			return len(b), nil
		}
		if written += n; err != nil || written == len(b) {
			return written, err
		}
	}
}

// Flush sends what was written.
func (w *Response) Flush() error { return w.control.Flush() }

func (w *Response) pace() {
	// This fails only on a closed connection, and then the write fails too.
	_ = w.control.SetWriteDeadline(time.Now().Add(w.config.ClientTimeout))
}

// text responds with plain text, and tells browsers not to interpret it as markup.
func (w *Response) text(status int, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, text) // If this fails, the client is gone.
}

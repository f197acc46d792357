package serve

import (
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/mobula-dev/mobula/internal/serve/pool"
	"github.com/mobula-dev/mobula/internal/serve/proxy"
	"github.com/mobula-dev/mobula/services/serve/link"
	"github.com/mobula-dev/mobula/services/serve/socket"
)

// httpCall is a request at a replica. It may continue after the response, for example for the background tasks of a web
// framework. It puts the parts of the response into the exchange's queue. Only the handler's goroutine finishes it.
type httpCall interface {
	// consumed is called for each part that is not the last, unless the queue has consumed it on arrival.
	consumed(p link.Part)
	// context is for the calls that concern this request. It outlives the client's connection.
	context() context.Context
	cancel()
	// finish lets the replica send the remaining parts without a reader. It may be called repeatedly.
	finish()
}

// readAhead lets a call send the rest of its response without waiting for the client.
func readAhead(c httpCall, parts *partQueue) {
	for _, p := range parts.readAhead() {
		c.consumed(p)
	}
}

// open decodes a part that has arrived.
func open(c httpCall, raw queuedPart) part {
	if raw.Err != nil {
		return part{err: raw.Err}
	}
	p, err := decodePart(raw.Data)
	if p.err = err; err != nil {
		c.cancel()
	} else if !p.last && !raw.credited {
		c.consumed(raw.Part)
	}
	return p
}

// exchange is one request and its response.
type exchange struct {
	w          *proxy.Response
	r          *http.Request
	key        string // identifies the exchange to the replica
	head, body []byte
	unsent     *budget

	to        *replica
	parts     *partQueue // of the attempt at that replica
	status    int        // that the application has sent, or 0
	begun     bool       // the application has sent its status
	listening bool       // the application has asked whether the client has disconnected
}

func (s *server) newExchange(w *proxy.Response, r *http.Request, prefix string, body []byte) *exchange {
	const name = "X-Request-Id"
	if r.Header.Get(name) == "" {
		r.Header.Set(name, rand.Text())
	}
	id := r.Header.Get(name)
	w.Header().Set(name, id)
	head, key := s.heads.encode(r, id, prefix)
	return &exchange{w: w, r: r, key: key, head: head, body: body, unsent: &s.unsent}
}

// run sends the request to a replica, and returns when the response is written or the client has disconnected. It calls
// release earlier, when the proxy has the whole response.
func (x *exchange) run(to *replica, release func()) (pool.Outcome, error) {
	if outcome, err := to.admit(x.r.Context()); err != nil {
		return outcome, err
	}
	x.to, x.parts = to, newPartQueue(x.unsent, release)
	c := x.startOnLink()
	if c == nil {
		c = x.startOnActor()
	}
	defer c.finish()
	defer x.parts.close()
	err := x.respond(c)
	outcome := outcomeOf(err)
	if outcome == pool.Missed && x.begun {
		outcome = pool.Died
	}
	if x.w.Hijacked() { // A WebSocket client has learned of a failure from the close code.
		err = nil
	}
	return outcome, err
}

func outcomeOf(err error) pool.Outcome {
	switch {
	case err == nil:
		return pool.Alive
	case errors.Is(err, link.ErrNotStarted):
		return pool.Missed
	case errors.Is(err, link.ErrLost):
		return pool.Died
	default:
		return pool.OutcomeOf(err)
	}
}

// respond writes the parts of the response as they arrive.
func (x *exchange) respond(c httpCall) error {
	for {
		select {
		case <-x.parts.ready:
		case <-x.r.Context().Done():
			x.abandon(c)
			return context.Cause(x.r.Context())
		}
		raw, found := x.parts.next()
		if !found {
			continue
		}
		p := open(c, raw)
		switch {
		case p.err != nil:
			if x.begun {
				_ = x.w.Flush() // The client gets all that came before the failure, if it is still there.
			}
			return p.err
		case p.listening:
			x.listening = true
			continue
		case x.begun == (p.status != 0):
			c.cancel()
			return errMalformed
		case p.status != 0:
			x.begun, x.status = true, p.status
			setHeaders(x.w.Header(), p.headers)
			if p.status == http.StatusSwitchingProtocols {
				return x.relay(c)
			}
			if !p.last {
				x.prepareForMore(c)
			}
			x.w.WriteHeader(p.status)
		}
		_, err := x.w.Write(p.body)
		if errors.Is(err, http.ErrContentLength) {
			_ = x.w.Flush() // As after any other failure of the application.
		}
		if p.last {
			return err
		}
		if err == nil && x.parts.empty() { // Parts that have arrived together take one write.
			err = x.w.Flush()
		}
		if err != nil {
			x.abandon(c)
			return err
		}
	}
}

// prepareForMore is called before the head of a response that has further parts. A response of a known length is read
// ahead, so that a slow download of a file does not hold the replica. Any other follows its client, because it may
// never end.
func (x *exchange) prepareForMore(c httpCall) {
	header := x.w.Header()
	if _, known := header["Content-Length"]; !known {
		header["Content-Length"] = nil // Otherwise net/http adds one to a stream that ends before the first flush.
	} else if n, err := strconv.ParseInt(header.Get("Content-Length"), 10, 64); err == nil && n <= readAheadMax {
		readAhead(c, x.parts)
	}
}

// abandon handles a request that has lost its client or has timed out. If the application has begun its response or
// listens for the disconnect, it is told. Otherwise the call is canceled, and so are the calls that it has made.
func (x *exchange) abandon(c httpCall) {
	_, timedOut := errors.AsType[*proxy.StatusError](context.Cause(x.r.Context()))
	if x.begun || x.listening && !timedOut { // The status 408 must not wait for the replica.
		x.disconnect(c, socket.Broken())
	} else {
		c.cancel()
	}
}

// relay accepts a WebSocket, and passes messages in both directions until one side closes it.
func (x *exchange) relay(c httpCall) error {
	s, err := socket.Accept(x.w, x.r, x.w.MaxBody())
	if err != nil {
		x.disconnect(c, socket.Broken())
		return nil // Accept has answered the client.
	}
	ctx, stop := context.WithCancel(context.WithoutCancel(x.r.Context()))
	closed := make(chan []byte, 1) // the payload of the client's Close
	var receiving sync.WaitGroup
	receiving.Go(func() {
		op, payload := s.Receive(ctx)
		for ; op != socket.Close; op, payload = s.Receive(ctx) {
			_, _ = x.deliver(ctx, op, payload) // If the replica has died, the parts say so.
		}
		closed <- payload
	})
	defer receiving.Wait()
	defer stop()
	defer s.Close()
	for {
		select {
		case payload := <-closed:
			x.disconnect(c, payload)
			return nil
		case <-x.parts.ready:
			raw, found := x.parts.next()
			if !found {
				continue
			}
			p := open(c, raw)
			if p.err != nil {
				return p.err
			}
			if len(p.body) == 0 {
				c.cancel()
				return errMalformed
			}
			err := s.Send(ctx, socket.Opcode(p.body[0]), p.body[1:])
			if p.last {
				return nil
			}
			if err != nil {
				x.disconnect(c, lastClose(closed))
				return nil
			}
		}
	}
}

// lastClose returns the client's Close after a send has failed. The Close may not have been read, because the
// application may not receive.
func lastClose(closed <-chan []byte) []byte {
	select {
	case payload := <-closed:
		return payload
	case <-time.After(time.Second):
		return socket.Broken()
	}
}

// deliver passes a message to the application, and reports whether the replica has accepted it.
func (x *exchange) deliver(ctx context.Context, op socket.Opcode, payload []byte) (bool, error) {
	return call[bool](ctx, x.to.actor, "deliver", x.key, append([]byte{byte(op)}, payload...))
}

// disconnect tells the application that its client has disconnected, and cancels the call if the application takes no
// notice. It discards the remaining parts, so that the application is not blocked in a send.
func (x *exchange) disconnect(c httpCall, closePayload []byte) {
	x.parts.close()
	c.finish()
	// An error also means that it took no notice.
	if noticed, _ := x.deliver(c.context(), socket.Close, closePayload); !noticed {
		c.cancel()
	}
}

// setHeaders adds the application's headers, which are names and values in turn. They replace the proxy's own headers
// of the same names.
func setHeaders(header http.Header, pairs []string) {
	// Otherwise net/http guesses a type, and a browser might render a user's bytes as a page.
	header["Content-Type"] = nil
	for i := 0; i < len(pairs); i += 2 {
		header.Del(pairs[i])
	}
	for i := 0; i < len(pairs); i += 2 {
		header.Add(pairs[i], pairs[i+1])
	}
}

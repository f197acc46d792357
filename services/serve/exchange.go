package serve

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/internal/serve/pool"
	"github.com/mobula-dev/mobula/internal/serve/proxy"
	"github.com/mobula-dev/mobula/services/serve/socket"
)

var errUnfinished = errors.New("the replica did not finish its response")

// exchange is one request and its response.
type exchange struct {
	w          *proxy.Response
	r          *http.Request
	key        string // identifies the exchange to the replica
	head, body []byte

	status    int  // that the application has sent, or 0
	begun     bool // the application has sent its status
	listening bool // the application has asked whether the client has disconnected
}

func newExchange(w *proxy.Response, r *http.Request, heads *headEncoder, prefix string, body []byte) *exchange {
	const name = "X-Request-Id"
	if r.Header.Get(name) == "" {
		r.Header.Set(name, rand.Text())
	}
	id := r.Header.Get(name)
	w.Header().Set(name, id)
	head, key := heads.encode(r, id, prefix)
	return &exchange{w: w, r: r, key: key, head: head, body: body}
}

// run sends the request to a replica, and returns when the response is written or the client has disconnected.
func (x *exchange) run(to *replica) (pool.Outcome, error) {
	c := x.start(to)
	defer c.finish()
	err := x.respond(c)
	outcome := pool.OutcomeOf(err)
	if outcome == pool.Missed && x.begun {
		outcome = pool.Died
	}
	if x.w.Hijacked() { // A WebSocket client has learned of a failure from the close code.
		err = nil
	}
	return outcome, err
}

// respond writes the parts of the response as they arrive.
func (x *exchange) respond(c *httpCall) error {
	for {
		var p part
		select {
		case p = <-c.parts:
		case <-x.r.Context().Done():
			x.abandon(c)
			return context.Cause(x.r.Context())
		}
		switch {
		case p.err != nil:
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
			x.w.WriteHeader(p.status)
		}
		_, err := x.w.Write(p.body)
		if p.last {
			return err
		}
		if err == nil {
			err = x.w.Flush()
		}
		if err != nil {
			x.abandon(c)
			return err
		}
	}
}

// abandon handles a request that has lost its client or has timed out. If the application has begun its response or
// listens for the disconnect, it is told. Otherwise the call is canceled, and so are the calls that it has made.
func (x *exchange) abandon(c *httpCall) {
	_, timedOut := errors.AsType[*proxy.StatusError](context.Cause(x.r.Context()))
	if x.begun || x.listening && !timedOut { // The status 408 must not wait for the replica.
		c.disconnect(socket.Broken())
	} else {
		c.cancel()
	}
}

// relay accepts a WebSocket, and passes messages in both directions until one side closes it.
func (x *exchange) relay(c *httpCall) error {
	s, err := socket.Accept(x.w, x.r, x.w.MaxBody())
	if err != nil {
		c.disconnect(socket.Broken())
		return nil // Accept has answered the client.
	}
	ctx, stop := context.WithCancel(context.WithoutCancel(x.r.Context()))
	closed := make(chan []byte, 1) // the payload of the client's Close
	var receiving sync.WaitGroup
	receiving.Go(func() {
		op, payload := s.Receive(ctx)
		for ; op != socket.Close; op, payload = s.Receive(ctx) {
			_, _ = c.deliver(ctx, op, payload) // If the replica has died, the parts say so.
		}
		closed <- payload
	})
	defer receiving.Wait()
	defer stop()
	defer s.Close()
	for {
		select {
		case payload := <-closed:
			c.disconnect(payload)
			return nil
		case p := <-c.parts:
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
				c.disconnect(lastClose(closed))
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

// httpCall is the call of a replica for one request. It may continue after the response, for example for the background
// tasks of a web framework, so a separate goroutine reads it to its end.
type httpCall struct {
	ctx      context.Context // is done when the call has finished or was canceled
	cancel   context.CancelFunc
	to       *replica
	key      string
	parts    chan part     // ends with a part that is the last or has an error
	finished chan struct{} // closed when nobody reads parts any more
	batched  bool          // the replica's batcher counts the call
	discards bool          // finished is closed; only the handler's goroutine uses this field
}

// start submits the call, possibly a moment later together with others. The caller must call finish.
func (x *exchange) start(to *replica) *httpCall {
	detached := context.WithoutCancel(x.r.Context())
	c := &httpCall{to: to, key: x.key, parts: make(chan part), finished: make(chan struct{})}
	c.ctx, c.cancel = context.WithCancel(detached)
	submit := func() {
		if c.ctx.Err() == nil { // Otherwise the client has left while the call was waiting.
			go c.read(to.http.Stream(detached, x.head, x.body))
		}
	}
	if c.batched = len(x.body) <= batchBodyMax; c.batched {
		to.calls.add(submit)
	} else {
		submit()
	}
	return c
}

// read passes on the parts until the call has finished. Leaving the loop over the items cancels the call.
func (c *httpCall) read(items mobula.Stream[[]byte]) {
	defer c.cancel()
	var p part
	for item, err := range items.All(c.ctx) {
		if p.last {
			continue
		}
		if err == nil {
			p, err = decodePart(item)
		}
		if p.err = err; err != nil {
			break
		}
		c.pass(p)
	}
	if !p.last {
		c.pass(part{err: cmp.Or(p.err, errUnfinished)})
	}
}

func (c *httpCall) pass(p part) {
	select {
	case c.parts <- p:
	case <-c.finished:
	}
}

// finish discards the remaining parts.
func (c *httpCall) finish() {
	if !c.discards {
		c.discards = true
		close(c.finished)
		if c.batched {
			c.to.calls.done()
		}
	}
}

// deliver passes a message to the application, and reports whether the replica has accepted it.
func (c *httpCall) deliver(ctx context.Context, op socket.Opcode, payload []byte) (bool, error) {
	return call[bool](ctx, c.to.actor, "deliver", c.key, append([]byte{byte(op)}, payload...))
}

// disconnect tells the application that its client has disconnected, and cancels the call if the application takes no
// notice. It discards the remaining parts, so that the application is not blocked in a send.
func (c *httpCall) disconnect(closePayload []byte) {
	c.finish()
	// An error also means that it took no notice.
	if noticed, _ := c.deliver(c.ctx, socket.Close, closePayload); !noticed {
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

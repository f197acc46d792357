package serve

import (
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/mobula-dev/mobula/serve/pool"
	"github.com/mobula-dev/mobula/serve/proxy"
)

// socketGrace is how long a replica may go on with a WebSocket that its client has closed.
const socketGrace = 5 * time.Second

var errUnfinished = errors.New("the replica did not finish its answer")

// exchange is one request and its answer.
type exchange struct {
	w          *proxy.Response
	r          *http.Request
	head, body []byte

	begun     bool
	socket    *proxy.Socket
	receiving sync.WaitGroup
}

func newExchange(w *proxy.Response, r *http.Request, rootPath, prefix string, body []byte) *exchange {
	const name = "X-Request-Id"
	if r.Header.Get(name) == "" {
		r.Header.Set(name, rand.Text())
	}
	id := r.Header.Get(name)
	w.Header().Set(name, id)
	return &exchange{w: w, r: r, head: encodeHead(r, id, rootPath, prefix), body: body}
}

// run gives the request to a replica and returns when the answer is written.
//
// Until then the call ends with the request. Afterwards it may go on, as the background tasks of a web framework do, and so it is read by a
// goroutine that ends with it.
func (x *exchange) run(to *replica) (pool.Outcome, error) {
	lasting := context.WithoutCancel(x.r.Context())
	parts := to.http.Stream(lasting, x.head, x.body) // leaving the loop over them cancels the call
	ctx, cancel := context.WithCancel(lasting)
	detach := context.AfterFunc(x.r.Context(), cancel)
	answered := make(chan error, 1)
	go func() {
		defer cancel()
		whole := false
		for item, err := range parts.All(ctx) {
			if whole {
				continue
			}
			var p part
			if err == nil {
				p, err = decodePart(item)
			}
			if whole = p.last; whole || p.status == http.StatusSwitchingProtocols {
				detach()
			}
			if err == nil {
				err = x.write(p)
			}
			if err == nil && p.status == http.StatusSwitchingProtocols {
				x.receiving.Go(func() { x.receive(ctx, cancel, to) })
			}
			if err != nil || whole {
				answered <- err
			}
			if err != nil {
				return
			}
		}
		if !whole {
			answered <- errUnfinished
		}
	}()
	err := <-answered
	outcome := pool.OutcomeOf(err)
	if x.socket != nil { // whose client is told of a failure by the code with which it is closed
		x.socket.End()
		x.receiving.Wait()
		err = nil
	}
	if outcome == pool.Missed && x.begun {
		outcome = pool.Died
	}
	return outcome, err
}

// write passes a part of the answer on to the client.
func (x *exchange) write(p part) (err error) {
	if x.begun == (p.status != 0) || x.socket != nil && len(p.body) == 0 {
		return errMalformed
	}
	if x.socket != nil {
		return x.socket.Send(proxy.Opcode(p.body[0]), p.body[1:])
	}
	if !x.begun {
		x.begun = true
		x.w.Header()["Content-Type"] = nil // else net/http guesses one, and a user's bytes might become a page
		for i := 0; i < len(p.headers); i += 2 {
			x.w.Header().Add(p.headers[i], p.headers[i+1])
		}
		if p.status == http.StatusSwitchingProtocols {
			x.socket, err = x.w.Upgrade(x.r)
			return err
		}
		x.w.WriteHeader(p.status)
	}
	if _, err := x.w.Write(p.body); err != nil || p.last {
		return err
	}
	return x.w.Flush()
}

// receive passes the client's messages on to the replica, each when it has taken the one before.
func (x *exchange) receive(ctx context.Context, cancel context.CancelFunc, to *replica) {
	for {
		op, payload := x.socket.Receive()
		if op == proxy.Close {
			time.AfterFunc(socketGrace, cancel)
		}
		if _, err := call[any](ctx, to.actor, "deliver", x.r.RemoteAddr, append([]byte{byte(op)}, payload...)); err != nil || op == proxy.Close {
			return
		}
	}
}

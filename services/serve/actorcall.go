package serve

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/services/serve/link"
)

// stalledAfter is how long a part may wait for its client before the proxy asks whether the replica has finished.
const stalledAfter = time.Second

// actorCall is an httpCall that passes through the node. A separate goroutine reads it to its end, and stays one part
// ahead of the client.
type actorCall struct {
	ctx      context.Context // is done when the call has finished or was canceled
	stop     context.CancelFunc
	to       *replica
	key      string
	parts    *partQueue
	room     chan struct{} // gets an element when the waiting part is consumed
	finished chan struct{} // closed when nobody reads parts any more
	batched  bool          // the replica's batcher counts the call
	discards bool          // finished is closed
}

// startOnActor submits the call, possibly a moment later together with others. The caller must call finish.
func (x *exchange) startOnActor() *actorCall {
	to, detached := x.to, context.WithoutCancel(x.r.Context())
	c := &actorCall{to: to, key: x.key, parts: x.parts, room: make(chan struct{}, 1), finished: make(chan struct{})}
	c.ctx, c.stop = context.WithCancel(detached)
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
func (c *actorCall) read(items mobula.Stream[[]byte]) {
	var asking sync.WaitGroup
	defer asking.Wait()
	defer c.stop()
	var complete, asked bool
	var failure error
	for item, err := range items.All(c.ctx) {
		if complete {
			continue
		}
		if failure = err; err != nil {
			break
		}
		p := link.Part{Data: item}
		if complete = p.Last(); c.parts.Receive(p) || complete {
			continue
		}
		for !c.waitForRoom(!asked) {
			asked = true
			asking.Go(c.readAheadWhenAnswered)
		}
	}
	if !complete {
		c.parts.Receive(link.Part{Err: cmp.Or(failure, link.ErrUnfinished)})
	}
}

// waitForRoom waits until the waiting part is consumed. With limited, it returns false after stalledAfter.
func (c *actorCall) waitForRoom(limited bool) bool {
	var stalled <-chan time.Time
	if limited {
		stalled = time.After(stalledAfter)
	}
	select {
	case <-c.room:
	case <-c.finished:
	case <-stalled:
		return false
	}
	return true
}

// readAheadWhenAnswered fetches the rest of a response that the replica has finished. The stream does not show that
// before its last item is read.
func (c *actorCall) readAheadWhenAnswered() {
	// The replica of an earlier package lacks the method. If the replica has died, the parts say so.
	if _, err := call[any](c.ctx, c.to.actor, "answered", c.key); err == nil {
		readAhead(c, c.parts)
	}
}

func (c *actorCall) consumed(link.Part) {
	select {
	case c.room <- struct{}{}:
	default:
	}
}

func (c *actorCall) context() context.Context { return c.ctx }

func (c *actorCall) cancel() { c.stop() }

func (c *actorCall) finish() {
	if !c.discards {
		c.discards = true
		close(c.finished)
		if c.batched {
			c.to.calls.done()
		}
	}
}

package transfer

import (
	"cmp"
	"context"
	"slices"
	"sync"
)

// turns decides which request sends the next piece on a connection. It takes the oldest fetch, the shortest value and
// the newest fetch in rotation. The first ensures that every fetch ends. The other two let a value that is needed now
// pass those that were requested in bulk, whether these are larger or smaller.
type turns struct {
	mu      sync.Mutex // guards the fields below
	taken   bool
	waiting []*turn
	given   int
}

// orders are the ways of choosing a request, in the order of their rotation.
var orders = [...]func(a, b *request) int{
	func(a, b *request) int { return cmp.Compare(a.fetch, b.fetch) },
	func(a, b *request) int { return cmp.Or(cmp.Compare(a.size, b.size), cmp.Compare(a.fetch, b.fetch)) },
	func(a, b *request) int { return cmp.Compare(b.fetch, a.fetch) },
}

// turn is one request's claim on the connection. Its methods are called one at a time.
type turn struct {
	turns   *turns
	request *request
	granted chan struct{}
	held    bool
}

// of returns the turn of a request.
func (ts *turns) of(r *request) *turn {
	return &turn{turns: ts, request: r, granted: make(chan struct{}, 1)}
}

// grant gives the connection to the next request that waits. The caller holds mu.
func (ts *turns) grant() {
	if ts.taken = len(ts.waiting) > 0; !ts.taken {
		return
	}
	order := orders[ts.given%len(orders)]
	ts.given++
	next := slices.MinFunc(ts.waiting, func(a, b *turn) int {
		return cmp.Or(order(a.request, b.request), cmp.Compare(a.request.offset, b.request.offset))
	})
	ts.remove(next)
	next.granted <- struct{}{} // The channel has room.
}

// remove takes a turn off the list, and reports whether it was there. The caller holds mu.
func (ts *turns) remove(t *turn) bool {
	i := slices.Index(ts.waiting, t)
	if i >= 0 {
		ts.waiting = slices.Delete(ts.waiting, i, i+1)
	}
	return i >= 0
}

// try takes the turn if the connection is unused, and reports whether it is held.
func (t *turn) try() bool {
	t.turns.mu.Lock()
	defer t.turns.mu.Unlock()
	if !t.turns.taken {
		t.turns.taken, t.held = true, true
	}
	return t.held
}

// await waits for the request's next turn. If it holds the turn, other requests may come first.
func (t *turn) await(ctx context.Context) error {
	ts := t.turns
	ts.mu.Lock()
	if ts.waiting = append(ts.waiting, t); t.held || !ts.taken {
		ts.grant()
	}
	ts.mu.Unlock()
	select {
	case <-t.granted:
		t.held = true
	case <-ctx.Done():
		ts.mu.Lock()
		t.held = !ts.remove(t)
		ts.mu.Unlock()
	}
	return context.Cause(ctx)
}

// release gives the turn up, if it is held.
func (t *turn) release() {
	if t.held {
		t.held = false
		t.turns.mu.Lock()
		defer t.turns.mu.Unlock()
		t.turns.grant()
	}
}

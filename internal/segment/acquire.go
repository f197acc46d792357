package segment

import (
	"context"
	"errors"
	"slices"

	"github.com/mobula-dev/mobula/internal/cause"
)

// waiter is a call of Acquire that found no free space. It asks the node for a segment. If it needs a shared segment
// and another waiter is already asking for one, it waits for that request instead. Space that is freed in this process
// can also serve the waiter, which cancels its request to the node.
type waiter struct {
	size uint64
	// ready is closed when reply is set, after the waiter left Writer.waiters.
	ready chan struct{}
	reply reply
	// turn receives a value when this waiter must ask the node.
	turn chan struct{}
}

// reply is the allocation or the error that a waiter receives.
type reply struct {
	arena *arena
	block Block
	err   error
}

// shared reports whether the waiter's object will share a segment, if the node grants one of the usual length.
func (wt *waiter) shared() bool { return wt.size <= DefaultBytes/2 }

// wake notifies waiters that their replies are set.
func wake(served []*waiter) {
	for _, wt := range served {
		close(wt.ready)
	}
}

// Acquire allocates like Alloc, and asks the node for a segment when none has room. It waits for the node, or for space
// that is freed in this process, until ctx ends.
func (w *Writer) Acquire(ctx context.Context, size uint64) (Block, []byte, error) {
	return w.backAll(w.awaitPlace(ctx, size))
}

// AcquireUnbacked is Acquire for a caller that fills the buffer gradually. Allocating a gigabyte takes as long as
// receiving it over a fast network, so the caller can do both at the same time. It must call back(n) before it writes
// the first n bytes. If that fails, it must free the block.
func (w *Writer) AcquireUnbacked(
	ctx context.Context, size uint64,
) (b Block, buf []byte, back func(n uint64) error, err error) {
	a, b, err := w.awaitPlace(ctx, size)
	if err != nil {
		return Block{}, nil, nil, err
	}
	return b, a.segment.bytes(b.Offset, b.Size), func(n uint64) error { return a.segment.Back(b.Offset + n) }, nil
}

// awaitPlace places an object, and asks the node for a segment when none has room.
func (w *Writer) awaitPlace(ctx context.Context, size uint64) (*arena, Block, error) {
	a, b, err := w.reserve(size)
	if need := new(NeedGrantError); !errors.As(err, &need) {
		return a, b, err
	}
	wt := &waiter{size: size, ready: make(chan struct{}), turn: make(chan struct{}, 1)}
	w.enqueue(wt)
	for {
		select {
		case <-wt.ready:
			return w.served(wt)
		case <-ctx.Done():
			return nil, Block{}, w.leave(wt, cause.Of(ctx))
		case <-wt.turn:
			err := w.ask(ctx, wt)
			w.endTurn(wt)
			if err != nil {
				if wt.isReady() {
					return w.served(wt)
				}
				return nil, Block{}, w.leave(wt, err)
			}
		}
	}
}

func (wt *waiter) isReady() bool {
	select {
	case <-wt.ready:
		return true
	default:
		return false
	}
}

// enqueue adds a waiter to the queue. If space has been freed since its call of Alloc, it is served at once.
func (w *Writer) enqueue(wt *waiter) {
	w.mu.Lock()
	if w.closed {
		w.mu.Unlock()
		wt.reply = reply{err: ErrClosed}
		close(wt.ready)
		return
	}
	w.waiters = append(w.waiters, wt)
	woken := w.serve()
	if !slices.Contains(woken, wt) && (!wt.shared() || !w.asking) {
		w.asking = w.asking || wt.shared()
		wt.turn <- struct{}{}
	}
	w.mu.Unlock()
	wake(woken)
}

// ask requests one segment from the node. It cancels the request if other space serves the waiter first.
func (w *Writer) ask(ctx context.Context, wt *waiter) error {
	ctx, cancel := context.WithCancel(ctx)
	stop := make(chan struct{})
	defer close(stop)
	defer cancel()
	go func() { // This goroutine exits when ask returns.
		select {
		case <-wt.ready:
			cancel()
		case <-stop:
		}
	}()
	g, err := w.granter.Grant(ctx, wt.size)
	if err != nil {
		return err
	}
	return w.AddSegment(g, wt.size)
}

// endTurn is called after a waiter's request. If the waiter asked for a shared segment, the turn passes to the oldest
// waiter that needs one. Otherwise the waiter gets another turn if it is still waiting, which happens when other
// waiters took the space.
func (w *Writer) endTurn(wt *waiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case wt.shared():
		w.passTurn()
	case slices.Contains(w.waiters, wt):
		wt.turn <- struct{}{}
	}
}

// passTurn lets the oldest waiter that needs a shared segment ask the node. Only the holder of the turn may call it, so
// at most one such request is in flight. mu is held.
func (w *Writer) passTurn() {
	w.asking = false
	for _, wt := range w.waiters {
		if wt.shared() {
			w.asking = true
			wt.turn <- struct{}{}
			return
		}
	}
}

// returnTurn passes on the unused turn of a waiter that has left Writer.waiters. mu is held.
func (w *Writer) returnTurn(wt *waiter) {
	select {
	case <-wt.turn:
		if wt.shared() {
			w.passTurn()
		}
	default:
	}
}

// leave removes a waiter that gives up because of err. If the waiter was served meanwhile, leave frees its block.
func (w *Writer) leave(wt *waiter, err error) error {
	w.mu.Lock()
	i := slices.Index(w.waiters, wt)
	if i >= 0 {
		w.waiters = slices.Delete(w.waiters, i, i+1)
	}
	w.returnTurn(wt)
	w.mu.Unlock()
	if i >= 0 {
		return err
	}
	<-wt.ready
	if wt.reply.err != nil {
		return err
	}
	return errors.Join(err, w.Free(wt.reply.block))
}

// served returns the result of a waiter that has its reply. If the waiter also has a turn, the turn is passed on.
func (w *Writer) served(wt *waiter) (*arena, Block, error) {
	w.mu.Lock()
	w.returnTurn(wt)
	w.mu.Unlock()
	return wt.reply.arena, wt.reply.block, wt.reply.err
}

// serve allocates space for the waiters, oldest first. It returns the served waiters, which the caller must wake after
// it releases mu. mu is held.
func (w *Writer) serve() []*waiter {
	var woken []*waiter
	w.waiters = slices.DeleteFunc(w.waiters, func(wt *waiter) bool {
		a, b, ok := w.place(wt.size)
		if ok {
			wt.reply = reply{arena: a, block: b}
			woken = append(woken, wt)
		}
		return ok
	})
	return woken
}

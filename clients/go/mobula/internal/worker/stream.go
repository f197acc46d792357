package worker

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/session"
	"github.com/mobula-dev/mobula/internal/cause"
)

const (
	// itemOverhead is the credit that an item costs in addition to its length.
	itemOverhead = 512
	// nobodyReads is the count of read items that means that the reader has gone.
	nobodyReads = 1 << 63
)

// stream sends the items of one call. It may be ahead of its reader by as much as the process has credit for, and
// always by one item. The option backpressure further limits the number of items.
type stream struct {
	w     *Worker
	c     *call
	ctx   context.Context //nolint:containedctx // the context of the call, which has one stream
	items uint64          // items sent so far
}

var _ core.Yielder = (*stream)(nil)

// Yield implements core.Yielder. An item is encoded only when there is credit, so that a waiting item takes no room. If
// other calls have spent the credit by then, Yield waits again.
func (s *stream) Yield(encode func() ([]byte, error)) error {
	if s.items == math.MaxUint32 {
		return errors.New("a stream can have at most 4,294,967,295 items")
	}
	if err := s.await(s.mayYield); err != nil {
		return err
	}
	value, err := encode()
	if err != nil {
		return err
	}
	if err := s.await(func() bool { return s.mayYield() && s.send(value) }); err != nil {
		return err
	}
	s.w.rt.Session.Kick()
	return nil
}

// Pace implements core.Yielder.
func (s *stream) Pace() error {
	ahead := uint64(s.c.tmpl.frame.GetOptions().GetGeneratorBackpressure())
	if ahead == 0 {
		return nil
	}
	return s.await(func() bool { return s.c.read+ahead > s.items })
}

// mayYield reports whether there is credit for an item, or none is needed. It needs Worker.mu.
func (s *stream) mayYield() bool { return s.w.itemsUsed < s.w.itemsGranted || s.c.read >= s.items }

// send appends an item to the connection and spends the credit for it. It needs Worker.mu, so that the node counts in
// the same order.
func (s *stream) send(value []byte) bool {
	s.items++
	s.w.itemsUsed += session.SizeOf(value) + itemOverhead
	m := mobulav1.Yield{Handle: s.c.handle, Index: uint32(s.items), Value: value}
	// It fails only with the session, and then the process exits.
	_ = s.w.rt.Session.Send(mobulav1.FrameKind_FRAME_KIND_YIELD, &m)
	return true
}

// await waits until may, which is called with Worker.mu held, returns true. The call releases its CPU while it waits.
func (s *stream) await(may func() bool) error {
	w, blocker := s.w, s.c.task.Blocker
	for blocked := false; ; {
		w.mu.Lock()
		unread, ok := s.c.read >= nobodyReads, false
		if !unread && s.ctx.Err() == nil {
			ok = may()
		}
		if w.itemsMoved == nil {
			w.itemsMoved = make(chan struct{})
		}
		moved := w.itemsMoved
		w.mu.Unlock()
		if blocked && (ok || unread || s.ctx.Err() != nil) {
			blocker.Unblock(nil)
		}
		switch {
		case ok:
			return nil
		case unread:
			return core.ErrUnread
		case s.ctx.Err() != nil:
			return cause.Of(s.ctx)
		case !blocked:
			blocked = true
			blocker.Block(nil)
			w.rt.Session.Kick()
		}
		select {
		case <-moved:
		case <-s.ctx.Done():
		case <-w.rt.Session.Done():
			return w.rt.Session.Err()
		}
	}
}

// mayYield changes the state that streams wait for, and wakes them.
func (w *Worker) mayYield(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
	if w.itemsMoved != nil {
		close(w.itemsMoved)
		w.itemsMoved = nil
	}
}

// checkStream returns an error if a call wants a stream and the function returns none, or the reverse.
func checkStream(f *core.Func, wants bool) error {
	switch {
	case f.Stream && !wants:
		return fmt.Errorf(`%s returns a stream: give the call num_returns="streaming"`, f.Name)
	case !f.Stream && wants:
		return fmt.Errorf("%s returns no stream: give the call num_returns=%s", f.Name, strconv.Itoa(f.Returns))
	default:
		return nil
	}
}

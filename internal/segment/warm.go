package segment

import (
	"errors"
	"fmt"
	"time"
)

// aheadMax limits how many bytes are faulted in ahead of use. It is the length of one shared segment.
const aheadMax = DefaultBytes

// Trim returns empty segments to the node until the remaining empty segments total at most keep bytes. It starts with
// the segment that has been empty longest, and reports how many bytes it released. Call Trim(0) when the node asks the
// process to release memory.
func (w *Writer) Trim(keep uint64) (uint64, error) {
	w.mu.Lock()
	gone := w.takeEmpty(keep, time.Time{})
	w.mu.Unlock()
	return w.giveBack(gone)
}

// takeEmpty removes empty segments until the remaining empty segments total at most keep bytes. It starts with the
// segment that has been empty longest. It also removes all segments that became empty before since. mu is held.
func (w *Writer) takeEmpty(keep uint64, since time.Time) []*arena {
	var gone []*arena
	for w.emptyBytes > 0 {
		var oldest *arena
		for _, a := range w.arenas {
			if a.objects == 0 && (oldest == nil || a.emptySince.Before(oldest.emptySince)) {
				oldest = a
			}
		}
		if w.emptyBytes <= keep && !oldest.emptySince.Before(since) {
			break
		}
		w.remove(oldest)
		gone = append(gone, oldest)
	}
	return gone
}

// giveBack unmaps removed segments and then notifies the node. In this order, the node never counts mapped memory as
// free.
func (w *Writer) giveBack(gone []*arena) (uint64, error) {
	var bytes uint64
	var errs []error
	for _, a := range gone {
		bytes += a.segment.Len()
		if err := a.segment.Close(); err != nil {
			errs = append(errs, fmt.Errorf("release segment %d: %w", a.id, err))
		}
		w.granter.GiveBack(a.id)
	}
	return bytes, errors.Join(errs...)
}

// armIdle makes sure that a timer runs while there are empty segments. mu is held.
func (w *Writer) armIdle() {
	if w.emptyBytes == 0 || w.idle != nil || w.closed {
		return
	}
	w.background.Add(1)
	w.idle = time.AfterFunc(w.cfg.IdleAfter, w.onIdle)
}

// onIdle releases the segments that have been empty for IdleAfter.
func (w *Writer) onIdle() {
	defer w.background.Done()
	w.mu.Lock()
	if w.closed {
		w.mu.Unlock()
		return
	}
	w.idle = nil
	gone := w.takeEmpty(^uint64(0), time.Now().Add(-w.cfg.IdleAfter+time.Nanosecond))
	w.armIdle()
	w.mu.Unlock()
	// If a segment cannot be unmapped, it stays mapped. There is no remedy, and the node is notified in either case.
	_, _ = w.giveBack(gone)
}

// prefault starts to fault in pages in the background after a large object was allocated in a shared segment. A process
// that puts no large objects allocates no memory ahead of use. For other processes, arena.target sets the amount.
func (w *Writer) prefault(a *arena, size uint64) {
	if a.space == nil || w.cfg.PrefaultFrom < 0 || size < uint64(w.cfg.PrefaultFrom) {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed || w.ahead != nil || a.segment.Backed() >= a.target() {
		return
	}
	w.ahead = a
	w.background.Go(w.runAhead)
}

// target returns how much of the segment should be backed: the used bytes, plus the same amount ahead. The amount ahead
// is at least pieceBytes and at most aheadMax. Writer.mu is held.
func (a *arena) target() uint64 {
	used := uint64(a.space.top) * PageBytes
	return min(used+min(max(used, pieceBytes), aheadMax), a.segment.Len())
}

// runAhead backs a segment piece by piece until it reaches the target. It stops at an error without reporting it.
// Either the segment was released meanwhile, or the allocation that needs the memory will get the same error.
func (w *Writer) runAhead() {
	for {
		w.mu.Lock()
		a := w.ahead
		target, backed := a.target(), a.segment.Backed()
		if w.closed || backed >= target {
			w.ahead = nil
			w.mu.Unlock()
			return
		}
		w.mu.Unlock()
		if err := a.segment.Back(min(backed+pieceBytes, target)); err != nil {
			w.mu.Lock()
			w.ahead = nil
			w.mu.Unlock()
			return
		}
	}
}

package worker

import (
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/session"
)

// The worker reports what a call waits for only if the wait is long. The node then checks for a deadlock. Most gets
// therefore cost no frame.

// longWaitTick is how often the worker checks its gets. A get is first reported after one to two ticks, and then at
// growing intervals.
const longWaitTick = 2 * time.Second

// awaits are the current waits of a call.
type awaits struct {
	first *session.Awaited
	other int // waits that are not for objects
}

// remove removes a wait that is over. A call has few waits at a time.
func (a *awaits) remove(on *session.Awaited) {
	if on == nil {
		a.other--
		return
	}
	for at := &a.first; *at != nil; at = &(*at).Next {
		if *at == on {
			*at, on.Next = on.Next, nil
			return
		}
	}
}

// await records a wait. It needs mu.
func (w *Worker) await(a *awaits, on *session.Awaited) {
	if on == nil {
		a.other++
		return
	}
	on.Next, on.Since = a.first, w.tick
	a.first = on
	if !w.ticking {
		w.ticking = true
		time.AfterFunc(longWaitTick, w.checkLongWaits)
	}
}

// checkLongWaits tells the node what each call with a long wait is waiting for.
func (w *Worker) checkLongWaits() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.tick++
	w.ticking = false
	var alone *call // if only one call is running, the anonymous gets belong to it
	running := 0
	for _, c := range w.calls {
		if c.runs {
			running++
			alone = c
		}
		if c.awaits.first != nil {
			w.ticking = true
			w.reportWaits(c, &c.awaits)
		}
	}
	if w.anonymousWaits.first != nil {
		w.ticking = true
		if running == 1 && alone.blocks == 0 {
			w.reportWaits(alone, &w.anonymousWaits)
		}
	}
	if w.ticking {
		time.AfterFunc(longWaitTick, w.checkLongWaits) // closing the session stops every wait, and so the timer
	}
	w.rt.Session.Kick()
}

// reportWaits reports what a call waits for, if its newest wait has lasted for 2, 4, 8, ... ticks. It needs mu.
func (w *Worker) reportWaits(c *call, a *awaits) {
	if a.other > 0 || !c.runs {
		return
	}
	var awaited []*mobulav1.Awaited
	for on := a.first; on != nil; on = on.Next {
		lasts := w.tick - on.Since
		if on == a.first && (lasts < 2 || lasts&(lasts-1) != 0) {
			return
		}
		m := on.Frame(session.AwaitedMax)
		if m == nil {
			return // it is over
		}
		awaited = append(awaited, m)
	}
	w.releaseCPU(c, nil, awaited...)
}

package serve

import (
	"sync"
	"time"
)

const (
	// gatherWindow is the longest time for which a call waits for others.
	gatherWindow = 2 * time.Millisecond
	// runningPerWaiting is how many calls a replica must have for each call that waits. The replica then has work until the waiting calls
	// arrive, and a replica with few calls gets each one immediately.
	runningPerWaiting = 4
	// gatherBodyMax is the longest body of a gathered request. Submitting a longer one may wait for the object store.
	gatherBodyMax = 64 << 10
)

// gatherer submits the calls for a busy replica in groups. A group takes one write to the node and one to the replica, and these writes and
// the wake-ups that they cause are most of what a small call costs. Each request remains a call of its own. It is safe for concurrent use.
type gatherer struct {
	mu      sync.Mutex // guards the fields below
	calls   int        // added and not done, including the waiting ones
	waiting []func()
	sentAt  time.Time   // of the last group
	timer   *time.Timer // sends the waiting calls when the window ends
}

// add runs submit, either now or within gatherWindow on another goroutine. The caller must call done when the replica has answered.
func (g *gatherer) add(submit func()) {
	g.mu.Lock()
	g.calls++
	g.waiting = append(g.waiting, submit)
	left := gatherWindow - time.Since(g.sentAt)
	waits := left > 0 && len(g.waiting)*runningPerWaiting < g.calls-len(g.waiting)
	if waits && g.timer == nil {
		g.timer = time.AfterFunc(left, g.send)
	}
	g.mu.Unlock()
	if !waits {
		g.send()
	}
}

func (g *gatherer) done() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.calls--
}

// send submits the waiting calls.
func (g *gatherer) send() {
	g.mu.Lock()
	group := g.waiting
	if g.timer != nil {
		g.timer.Stop()
	}
	g.waiting, g.timer, g.sentAt = nil, nil, time.Now()
	g.mu.Unlock()
	for _, submit := range group {
		submit()
	}
}

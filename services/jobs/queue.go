package jobs

import (
	"context"
	"slices"
	"sync"

	"github.com/mobula-dev/mobula/services/jobs/submission"
)

// queue decides which of an owner's submissions may have a supervisor. A submission is in the queue until its
// supervisor has its resources. Until then, it loses its turn to a submission that goes before it. The methods may be
// called from any goroutine.
type queue struct {
	mu      sync.Mutex // guards the fields below, and those of the entries
	waiting []*entry   // sorted
	placed  int        // the submissions that have left the queue, and still have a supervisor
}

// entry is one submission of a queue.
type entry struct {
	place   submission.Place
	turns   chan context.Context // has the current turn until the run takes it. A turn is canceled when it is lost.
	endTurn context.CancelFunc   // is nil while the entry has no turn
	placed  bool
}

// add puts a submission into the queue. The caller must call remove.
func (q *queue) add(place submission.Place) *entry {
	q.mu.Lock()
	defer q.mu.Unlock()
	e := &entry{place: place, turns: make(chan context.Context, 1)}
	q.enter(e)
	return e
}

// addPlaced counts a submission that has a supervisor already. The caller must call remove.
func (q *queue) addPlaced() *entry {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.placed++
	q.assignTurns()
	return &entry{placed: true}
}

// putBack lets a submission whose supervisor has failed wait for another turn, in its old place.
func (q *queue) putBack(e *entry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	e.setTurn(false)
	if !e.placed {
		q.assignTurns()
		return
	}
	e.placed = false
	q.placed--
	q.enter(e)
}

// enter adds an entry to the waiting ones. The caller holds mu.
func (q *queue) enter(e *entry) {
	at, _ := slices.BinarySearchFunc(q.waiting, e.place,
		func(e *entry, p submission.Place) int { return e.place.Compare(p) })
	q.waiting = slices.Insert(q.waiting, at, e)
	q.assignTurns()
}

// claim takes a submission whose supervisor is ready out of the queue. It returns false if the turn is lost.
func (q *queue) claim(turn context.Context, e *entry) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if turn.Err() != nil {
		return false
	}
	e.placed = true
	q.placed++
	q.leave(e)
	return true
}

// remove forgets a submission that needs no supervisor any more.
func (q *queue) remove(e *entry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if e.placed {
		q.placed--
	}
	q.leave(e)
}

// places returns the submissions in the queue, in order.
func (q *queue) places() []submission.Place {
	q.mu.Lock()
	defer q.mu.Unlock()
	return placesOf(q.waiting)
}

func placesOf(entries []*entry) []submission.Place {
	places := make([]submission.Place, len(entries))
	for i, e := range entries {
		places[i] = e.place
	}
	return places
}

// leave takes an entry out of the waiting ones. The caller holds mu.
func (q *queue) leave(e *entry) {
	q.waiting = slices.DeleteFunc(q.waiting, func(other *entry) bool { return other == e })
	q.assignTurns()
}

// assignTurns begins and cancels turns after a change. The caller holds mu.
func (q *queue) assignTurns() {
	for i, due := range submission.Turns(placesOf(q.waiting), supervisorsMax-q.placed) {
		q.waiting[i].setTurn(due)
	}
}

func (e *entry) setTurn(due bool) {
	switch {
	case due && e.endTurn == nil:
		var turn context.Context
		turn, e.endTurn = context.WithCancel(context.Background())
		e.turns <- turn // The channel is empty between turns.
	case !due && e.endTurn != nil:
		e.endTurn()
		e.endTurn = nil
		select {
		case <-e.turns:
		default:
		}
	}
}

package victim

import "github.com/mobula-dev/mobula/internal/id"

// forgetAfterNs is the time without a kill after which a shortage counts as a new one.
const forgetAfterNs = 10 * 60e9

// Spared describes the recent kills that a worker has survived. A kill may count in several fields.
type Spared struct {
	// Small counts the kills of much smaller workers, WithinRequest those of workers within their request, and Actors
	// those of actors.
	Small, WithinRequest, Actors Tally
}

// Tally counts the kills of one kind that a worker has survived.
type Tally struct {
	// Kills is their number.
	Kills int
	// Bytes is the worker's memory at the first of them.
	Bytes uint64
}

// add counts a kill that has spared w.
func (t *Tally) add(w *Worker) {
	if t.Kills++; t.Kills == 1 {
		t.Bytes = w.Bytes
	}
}

// History remembers which workers the recent kills have spared. Its zero value is empty.
type History struct {
	lastKill int64
	spared   map[id.Worker]Spared
}

// Recall sets the field Spared of the workers.
func (h *History) Recall(workers []*Worker, now int64) {
	for _, w := range workers {
		w.Spared = Spared{}
		if now-h.lastKill < forgetAfterNs {
			w.Spared = h.spared[w.ID]
		}
	}
}

// Killed records a kill that has spared the other busy workers, for which Recall was called. It forgets all others.
func (h *History) Killed(victim *Worker, workers []*Worker, now int64) {
	h.lastKill, h.spared = now, make(map[id.Worker]Spared, len(workers))
	for _, w := range workers {
		if w == victim || w.Idle {
			continue
		}
		r := w.Spared
		if w.Bytes >= victim.Bytes*smallFactor {
			r.Small.add(w)
		}
		if victim.isWithinRequest() {
			r.WithinRequest.add(w)
		}
		if victim.Actor {
			r.Actors.add(w)
		}
		h.spared[w.ID] = r
	}
}

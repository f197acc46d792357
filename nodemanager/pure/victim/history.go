package victim

import "github.com/mobula-dev/mobula/internal/id"

// forgetAfterNs is the time without a kill after which a shortage counts as a new one.
const forgetAfterNs = 10 * 60e9

// Spared describes the recent kills of much smaller workers that a worker has survived.
type Spared struct {
	// Kills is their number.
	Kills int
	// Bytes is the worker's memory at the first of them.
	Bytes uint64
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
		if r.Kills == 0 {
			r.Bytes = w.Bytes
		}
		// The worker was not to blame if the victim was not small beside it.
		if w.Bytes >= victim.Bytes*smallFactor {
			r.Kills++
		}
		h.spared[w.ID] = r
	}
}

// Package victim chooses the workers that a node kills when its memory is short, and explains the choice. It is pure.
//
// The rules are, in this order:
//  1. Idle workers are killed, because that loses no work. If they free enough, nothing else is killed.
//  2. Retriable work is killed if that can end the shortage. Work above its request goes first.
//  3. Otherwise the worker that most exceeds its request is killed.
//  4. The controllers and proxies of libraries are killed only if there is no other worker.
//  5. If an earlier kill has spared a much larger worker in vain, that worker is killed instead. This rule overrides
//     rules 2 to 4, so that small workers are not killed again and again beside a large one.
//  6. If an earlier kill of an actor, or of work within its request, has spared a worker above its request in vain,
//     that worker is killed instead, whatever its size. This rule overrides rules 2 to 4 too. See replaces.
//
// ChooseRetriableFirst is a simpler policy that a node may use instead.
package victim

import (
	"slices"

	"github.com/mobula-dev/mobula/internal/id"
)

const (
	// A kill must bring the use below the threshold by a margin, which is 1 % of the memory and at least marginMin.
	// Otherwise any small worker would be enough beside a slow leak.
	marginDivisor, marginMin = 100, 64 << 20
	// A worker is small beside one that is smallFactor times as large.
	smallFactor = 8
	// A worker has grown if it has gained 1 %, and at least growthMin.
	growthDivisor, growthMin = 100, 16 << 20
	// leakMin is the least growth that tells a leak from the other workers above their request.
	leakMin = 1 << 20
	// sparedMax is how many kills may spare a large worker if they cannot end the shortage.
	sparedMax = 3
	// actorKillsMax is how many kills of actors may spare a worker that grows and exceeds its request by more.
	actorKillsMax = 2
)

// Shortage describes the memory of a node that is above its threshold, in bytes.
type Shortage struct {
	Used, Total uint64
	// Threshold is the fraction of Total above which workers are killed.
	Threshold float64
	// Store is the part of Used that the object store has.
	Store uint64
}

// need returns how many bytes must be freed.
func (s Shortage) need() uint64 {
	allowed := uint64(s.Threshold * float64(s.Total))
	return s.Used - min(s.Used, allowed) + max(s.Total/marginDivisor, marginMin)
}

// Worker describes a worker.
type Worker struct {
	// ID identifies the worker, and Job its job.
	ID  id.Worker
	Job id.Job
	// PID is the id of the worker's process.
	PID int
	// Running names the worker's tasks and actors, for messages.
	Running string
	// Started is when the worker received its newest task, on the node's clock.
	Started int64
	// Idle is true if the worker has no task and no actor.
	Idle bool
	// Actor is true if the worker hosts an actor, or runs a constructor.
	Actor bool
	// Retriable is true if all of the worker's tasks can be retried and all of its actors can be restarted.
	Retriable bool
	// Essential is true if the worker hosts a controller or a proxy of a library; see IsEssential.
	Essential bool
	// Bytes is the private memory of the worker and its subprocesses, and Requested is the sum of the options memory of
	// its work.
	Bytes, Requested uint64
	// Spared says how the worker has fared in recent kills; see History.
	Spared Spared
}

// excess returns by how many bytes the worker exceeds its request. It is negative for a worker below its request.
func (w *Worker) excess() int64 { return int64(w.Bytes) - int64(w.Requested) }

// isWithinRequest reports whether the worker's work has requested memory, and uses no more than that.
func (w *Worker) isWithinRequest() bool { return w.Requested > 0 && w.excess() <= 0 }

// hasGrown reports whether the worker has grown since the first kill of a tally.
func (w *Worker) hasGrown(t Tally) bool {
	return t.Kills > 0 && w.Bytes >= t.Bytes+max(t.Bytes/growthDivisor, growthMin)
}

// replaces reports whether rule 6 kills the worker instead of the chosen one.
//
// A killed task may still finish later, so it is protected only by its request, and only from a worker that grows. A
// restarted actor needs its memory again, so a second kill would help as little as the first. If the actor is within
// its request, the worker need not have grown, because a slow leak gains almost nothing during one restart.
func (w *Worker) replaces(chosen *Worker, need uint64) bool {
	within, actors := w.Spared.WithinRequest, w.Spared.Actors
	switch {
	case w.excess() <= max(0, chosen.excess()) || w.excess() < int64(min(need, chosen.Bytes)):
		return false
	case chosen.isWithinRequest():
		return w.hasGrown(within) || chosen.Actor && !w.Essential && within.Kills > 0 && actors.Kills > 0
	default:
		return chosen.Actor && actors.Kills >= actorKillsMax && w.hasGrown(actors)
	}
}

// Choose returns the busy worker to kill, or nil if killing the idle workers is enough or no worker is busy. The caller
// kills all idle workers in either case. Among equal workers, the order of the list decides.
func Choose(s Shortage, workers []*Worker) *Worker {
	need, busy := afterIdle(s, workers)
	if need == 0 || len(busy) == 0 {
		return nil
	}
	ordinary := filter(busy, func(w *Worker) bool { return !w.Essential })
	if len(ordinary) == 0 {
		ordinary = busy
	}
	// Many small workers together could free enough too, but they would come back beside the large one.
	largest := best(busy, size).Bytes
	retriable := filter(ordinary, func(w *Worker) bool {
		return w.Retriable && (w.Bytes >= need || w.Bytes*smallFactor > largest)
	})
	chosen := best(ordinary, (*Worker).excess)
	if above := filter(retriable, func(w *Worker) bool { return !w.isWithinRequest() }); sum(above) >= need {
		chosen = leastLoss(above)
	} else if sum(retriable) >= need {
		chosen = leastLoss(retriable)
	}
	culprits := filter(busy, func(w *Worker) bool {
		return w.Bytes >= chosen.Bytes*smallFactor &&
			(w.hasGrown(w.Spared.Small) && w.excess() > 0 || w.Spared.Small.Kills >= sparedMax && chosen.Bytes < need)
	})
	if len(culprits) > 0 {
		return best(culprits, size)
	}
	if culprits = filter(busy, func(w *Worker) bool { return w.replaces(chosen, need) }); len(culprits) > 0 {
		return likeliestLeak(culprits)
	}
	return chosen
}

// ChooseRetriableFirst is like Choose, but kills work that cannot be retried only if there is no retriable work. It
// ignores requests and earlier kills, so it may kill many small workers beside a leak.
func ChooseRetriableFirst(s Shortage, workers []*Worker) *Worker {
	need, busy := afterIdle(s, workers)
	if need == 0 || len(busy) == 0 {
		return nil
	}
	if retriable := filter(busy, func(w *Worker) bool { return w.Retriable }); len(retriable) > 0 {
		return leastLoss(retriable)
	}
	return leastLoss(busy)
}

// afterIdle returns how many bytes must still be freed once the idle workers are killed, and the other workers.
func afterIdle(s Shortage, workers []*Worker) (need uint64, busy []*Worker) {
	need = s.need()
	need -= min(need, sum(filter(workers, func(w *Worker) bool { return w.Idle })))
	return need, filter(workers, func(w *Worker) bool { return !w.Idle })
}

// likeliestLeak returns the worker that has grown the most since it was first spared. If none has gained leakMin, it
// returns the worker that most exceeds its request.
func likeliestLeak(workers []*Worker) *Worker {
	growth := func(w *Worker) int64 {
		first := w.Spared.WithinRequest
		if w.Spared.Actors.Kills > first.Kills {
			first = w.Spared.Actors
		}
		return size(w) - int64(first.Bytes)
	}
	if w := best(workers, growth); growth(w) >= leakMin {
		return w
	}
	return best(workers, (*Worker).excess)
}

// leastLoss chooses among busy workers. It takes the job whose workers use the most memory, and in that job the worker
// that started last, because it loses the least work. It passes over workers that have less than half as much as the
// job's largest, because killing them would free little.
func leastLoss(workers []*Worker) *Worker {
	byJob := make(map[id.Job]int64)
	for _, w := range workers {
		byJob[w.Job] += size(w)
	}
	job := best(workers, func(w *Worker) int64 { return byJob[w.Job] }).Job
	workers = filter(workers, func(w *Worker) bool { return w.Job == job })
	largest := best(workers, size).Bytes
	workers = filter(workers, func(w *Worker) bool { return w.Bytes >= largest/2 })
	newest := best(workers, func(w *Worker) int64 { return w.Started }).Started
	return best(filter(workers, func(w *Worker) bool { return w.Started == newest }), size)
}

func size(w *Worker) int64 { return int64(w.Bytes) }

// best returns the first worker with the highest score. There must be a worker.
func best(workers []*Worker, score func(*Worker) int64) *Worker {
	found := workers[0]
	for _, w := range workers {
		if score(w) > score(found) {
			found = w
		}
	}
	return found
}

func filter(workers []*Worker, keep func(*Worker) bool) []*Worker {
	return slices.DeleteFunc(slices.Clone(workers), func(w *Worker) bool { return !keep(w) })
}

func sum(workers []*Worker) (bytes uint64) {
	for _, w := range workers {
		bytes += w.Bytes
	}
	return bytes
}

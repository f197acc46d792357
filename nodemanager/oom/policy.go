package oom

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/mobula-dev/mobula/internal/id"
)

// Worker describes a busy worker to the policy.
type Worker struct {
	// ID identifies the worker, and Job its job.
	ID  id.Worker
	Job id.Job
	// PID is the id of the worker's process, and of its process group.
	PID int
	// Running names the worker's tasks and actors, for messages.
	Running string
	// Started is when the worker received its newest task, on the node's clock.
	Started int64
	// Retriable is true if all of the worker's tasks can be retried and all of its actors can be restarted.
	Retriable bool
	// Bytes is the private memory of the worker's process group.
	Bytes uint64
}

// chooseVictim returns the index of the worker to kill, or -1 if there are no workers. It narrows the choice in four
// steps:
//  1. If any workers are retriable, only those remain.
//  2. Only the job whose remaining workers use the most memory remains.
//  3. Workers that use less than half as much as the largest one are spared, because killing them would free little.
//  4. The worker that started last is chosen, because it loses the least work. Of workers that started together, the
//     largest is chosen.
func chooseVictim(workers []Worker) int {
	retriable := slices.ContainsFunc(workers, func(w Worker) bool { return w.Retriable })
	eligible := func(w Worker) bool { return w.Retriable == retriable }
	byJob := make(map[id.Job]uint64)
	for _, w := range workers {
		if eligible(w) {
			byJob[w.Job] += w.Bytes
		}
	}
	var job id.Job
	most, largest, found := uint64(0), uint64(0), false
	for _, w := range workers { // not over the map, whose order is random
		if eligible(w) && (!found || byJob[w.Job] > most) {
			job, most, found = w.Job, byJob[w.Job], true
		}
	}
	for _, w := range workers {
		if eligible(w) && w.Job == job {
			largest = max(largest, w.Bytes)
		}
	}
	victim := -1
	for i, w := range workers {
		if !eligible(w) || w.Job != job || w.Bytes < largest/2 {
			continue
		}
		if victim < 0 || w.Started > workers[victim].Started ||
			w.Started == workers[victim].Started && w.Bytes > workers[victim].Bytes {
			victim = i
		}
	}
	return victim
}

// killReason explains to the user why a worker was killed, and which workers use the most memory.
func killReason(victim Worker, workers []Worker, used, total uint64, threshold float64) string {
	text := fmt.Sprintf("the machine or the container ran short of memory: %s of %s (%.1f %%) were in use, "+
		"and the node's threshold is %.4g %%. The node killed the worker (pid %d) that ran %s and had %s.",
		gibibytes(used), gibibytes(total), 100*float64(used)/float64(total), 100*threshold, victim.PID, victim.Running,
		gibibytes(victim.Bytes))
	// sorting pointers shares its code with other sorts, which keeps the executable small
	sorted := make([]*Worker, len(workers))
	for i := range workers {
		sorted[i] = &workers[i]
	}
	slices.SortStableFunc(sorted, func(a, b *Worker) int { return cmp.Compare(b.Bytes, a.Bytes) })
	const listedMax = 5
	var largest []string
	for _, w := range sorted[:min(listedMax, len(sorted))] {
		if w.Job == victim.Job { // a job must not learn about other jobs
			largest = append(largest, fmt.Sprintf("%s (pid %d) %s", w.Running, w.PID, gibibytes(w.Bytes)))
		}
	}
	return text + " The largest workers of this job: " + strings.Join(largest, ", ")
}

func gibibytes(n uint64) string { return fmt.Sprintf("%.2f GiB", float64(n)/(1<<30)) }

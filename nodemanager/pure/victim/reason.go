package victim

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// listedMax is how many users of memory a reason names.
const listedMax = 5

// Reason explains to the victim's job why its worker was killed, and what uses the most memory. It does not say what
// the workers of other jobs run.
func Reason(s Shortage, victim *Worker, workers []*Worker) string {
	users := []*Worker{
		{Running: "the object store", Bytes: s.Store},
		{Running: "drivers, other programs and the system", Bytes: s.Used - min(s.Used, s.Store+sum(workers))},
	}
	for _, w := range workers {
		name := fmt.Sprintf("%s (pid %d)", w.Running, w.PID)
		switch {
		case w.Job != victim.Job:
			name = "a worker of another job"
		case w.Idle:
			name = fmt.Sprintf("an idle worker (pid %d)", w.PID)
		}
		users = append(users, &Worker{Running: name, Bytes: w.Bytes})
	}
	slices.SortStableFunc(users, func(a, b *Worker) int { return cmp.Compare(b.Bytes, a.Bytes) })
	var largest []string
	for _, u := range users[:min(listedMax, len(users))] {
		if u.Bytes > 0 {
			largest = append(largest, u.Running+" "+gibibytes(u.Bytes))
		}
	}
	return fmt.Sprintf("the machine or the container ran short of memory: %s of %s (%.1f %%) were in use, "+
		"and the node's threshold is %.4g %%. The node killed the worker (pid %d) that ran %s and had %s. "+
		"The largest users of memory: %s",
		gibibytes(s.Used), gibibytes(s.Total), 100*float64(s.Used)/float64(s.Total), 100*s.Threshold, victim.PID,
		victim.Running, gibibytes(victim.Bytes), strings.Join(largest, "; "))
}

func gibibytes(n uint64) string { return fmt.Sprintf("%.2f GiB", float64(n)/(1<<30)) }

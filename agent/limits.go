package agent

import (
	"cmp"
	"fmt"
	"os"
	"strconv"

	"github.com/mobula-dev/mobula/internal/bytesize"
)

// workersMax is the largest value of Limits.MaxWorkers. Linux has at most four million ids for processes and their
// threads.
const workersMax = 1 << 20

// Limits are the limits that a user may change. A zero field takes its value from its environment variable, or else has
// its default.
type Limits struct {
	// JobBytes is each job's budget for the specs of tasks and for inline values. Its variable is MOBULA_JOB_BYTES.
	JobBytes uint64
	// JobTasks limits the unfinished tasks of each job. Its variable is MOBULA_JOB_TASKS.
	JobTasks int
	// MaxWorkers limits the workers that are not blocked in a get. Its variable is MOBULA_MAX_WORKERS.
	MaxWorkers int
	// RemovedGroups limits the removed placement groups that are listed until their jobs end. Its variable is
	// MOBULA_REMOVED_GROUPS.
	RemovedGroups int
}

// withEnvironment fills in the zero fields from the environment, and validates the result.
func (l Limits) withEnvironment() (Limits, error) {
	if text := os.Getenv("MOBULA_JOB_BYTES"); text != "" {
		n, err := bytesize.Parse(text)
		if err != nil {
			return l, fmt.Errorf("MOBULA_JOB_BYTES=%q: %w", text, err)
		}
		l.JobBytes = cmp.Or(l.JobBytes, n)
	}
	for _, c := range []struct {
		field          *int
		flag, variable string
		most           int
	}{
		{&l.JobTasks, "--job-tasks", "MOBULA_JOB_TASKS", 1 << 30},
		{&l.MaxWorkers, "--max-workers", "MOBULA_MAX_WORKERS", workersMax},
		{&l.RemovedGroups, "RemovedGroups", "MOBULA_REMOVED_GROUPS", 1 << 30}, // It has no flag.
	} {
		source, text := c.flag, strconv.Itoa(*c.field)
		if *c.field == 0 {
			source, text = c.variable, cmp.Or(os.Getenv(c.variable), "0")
		}
		n, err := strconv.Atoi(text)
		if err != nil || n < 0 || n > c.most {
			return l, fmt.Errorf("%s=%q: want a number from 1 to %d, or 0 for the default", source, text, c.most)
		}
		*c.field = n
	}
	return l, nil
}

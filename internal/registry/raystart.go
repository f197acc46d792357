package registry

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// rayStartsName is the subdirectory, in each registry directory, with one symbolic link for each run of "ray start".
// The link leads to the node's directory, and is named TIME.PID-SLURM_JOB_ID, or TIME.PID- outside Slurm. The Python
// client reads these links too.
const rayStartsName = "ray"

// RayStart is one run of "ray start" on this machine. Its node may be running, waiting for its head, or gone.
type RayStart struct {
	// Dir is the node's directory.
	Dir string
	// OtherJob says that the caller is in a Slurm job, and that the node was started outside that job.
	OtherJob bool

	link string
	pid  int // the node's process id; 0 if it is not known
}

// RecordRayStart records that this process is a run of "ray start".
func RecordRayStart(dir string) error {
	name := fmt.Sprintf("%020d.%d-%s", time.Now().UnixNano(), os.Getpid(), SlurmJob())
	var errs []error
	for _, place := range places() {
		links := filepath.Join(place, rayStartsName)
		err := errors.Join(os.MkdirAll(links, 0o700), checkOwner(place))
		if err == nil {
			err = os.Symlink(dir, filepath.Join(links, name))
		}
		if err == nil {
			return nil
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// RayStarts returns the recorded runs, the newest first.
func RayStarts() []RayStart {
	var starts []RayStart
	for _, place := range places() {
		if checkOwner(place) != nil {
			continue
		}
		files, _ := os.ReadDir(filepath.Join(place, rayStartsName)) // After an error, the partial list is used.
		for _, f := range files {
			link := filepath.Join(place, rayStartsName, f.Name())
			if dir, err := os.Readlink(link); err == nil {
				run, job, _ := strings.Cut(f.Name(), "-")
				pid, _ := strconv.Atoi(strings.TrimPrefix(filepath.Ext(run), "."))
				starts = append(starts, RayStart{
					Dir: dir, OtherJob: SlurmJob() != "" && job != SlurmJob(), link: link, pid: pid,
				})
			}
		}
	}
	slices.SortFunc(starts, func(a, b RayStart) int {
		return strings.Compare(filepath.Base(b.link), filepath.Base(a.link))
	})
	return starts
}

// Forget removes the record of a run whose directory is missing, unless its process may still be running. See
// [mayRunUnseen].
func (s RayStart) Forget() {
	if !mayRunUnseen(s.pid) {
		_ = os.Remove(s.link) // Another process may have removed it.
	}
}

// SlurmJob returns the id of the Slurm job in which this process runs, or "".
func SlurmJob() string { return strings.ReplaceAll(os.Getenv("SLURM_JOB_ID"), "/", "_") }

// nodesOfThisJob returns the nodes that "ray start" runs in the caller's Slurm job. Outside Slurm there are none.
func nodesOfThisJob(ctx context.Context) []*entry {
	if SlurmJob() == "" {
		return nil
	}
	return rayStartNodes(ctx)
}

// rayStartNodes returns the running nodes of "ray start", the oldest first. In a Slurm job it returns only those of
// that job.
func rayStartNodes(ctx context.Context) []*entry {
	starts := RayStarts()
	return slices.DeleteFunc(runningNodes(ctx), func(e *entry) bool {
		return !slices.ContainsFunc(starts, func(s RayStart) bool { return !s.OtherJob && s.Dir == e.Dir })
	})
}

// withoutOtherJobs removes the nodes that "ray start" runs outside the caller's Slurm job. Jobs of one user may share a
// machine.
func withoutOtherJobs(nodes []*entry) []*entry {
	starts := RayStarts()
	return slices.DeleteFunc(nodes, func(e *entry) bool {
		return slices.ContainsFunc(starts, func(s RayStart) bool { return s.OtherJob && s.Dir == e.Dir })
	})
}

// Package profiles merges the pprof profiles of Go workers into one file.
package profiles

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/google/pprof/profile"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Merge returns the content of a file for "go tool pprof" with the workers' profiles, which were taken at the same time
// for the duration. Each sample gets the labels node and worker. leftOut says for each worker without a profile why it
// has none, also if Merge fails.
func Merge(workers []*mobulav1.SampledWorker, duration time.Duration) (file []byte, leftOut []string, err error) {
	var profiles []*profile.Profile
	for _, w := range workers {
		p, err := parse(w)
		if err != nil {
			leftOut = append(leftOut, fmt.Sprintf("worker %x (pid %d): %v", w.GetWorkerId(), w.GetPid(), err))
			continue
		}
		p.SetLabel("node", []string{fmt.Sprintf("%x", w.GetNodeId())})
		p.SetLabel("worker", []string{fmt.Sprintf("%x", w.GetWorkerId())})
		profiles = append(profiles, p)
	}
	if len(profiles) == 0 {
		return nil, leftOut, errors.New("no Go worker gave a profile: take it while the job runs")
	}
	merged, err := profile.Merge(profiles)
	if err != nil {
		return nil, leftOut, fmt.Errorf("merge the profiles: %w", err)
	}
	merged.DurationNanos = int64(duration) // profile.Merge adds the durations.
	var b bytes.Buffer
	if err := merged.Write(&b); err != nil {
		return nil, leftOut, fmt.Errorf("encode the profile: %w", err)
	}
	return b.Bytes(), leftOut, nil
}

// parse returns a worker's profile, or why it has none.
func parse(w *mobulav1.SampledWorker) (*profile.Profile, error) {
	switch {
	case w.GetError() != "":
		return nil, errors.New(w.GetError())
	case len(w.GetPprof()) == 0:
		return nil, errors.New("its node has an earlier version, which takes no such profiles")
	default:
		return profile.ParseData(w.GetPprof())
	}
}

package stateapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/stacks"
)

const (
	// pprofTimeout is how long a worker may take beyond the duration of its profile. A heap profile needs a garbage
	// collection.
	pprofTimeout = 8 * time.Second
	// pprofNodeBytes limits the profiles of one node's workers, and pprofAnswerBytes those of all nodes. Both are below
	// gRPC's limits.
	pprofNodeBytes, pprofAnswerBytes = 12 << 20, 48 << 20
)

func wantsPprof(r *mobulav1.SampleStacksRequest) bool {
	return r.GetPprof() != mobulav1.PprofKind_PPROF_KIND_UNSPECIFIED
}

// checkPprof checks that the duration fits the kind of profile.
func checkPprof(r *mobulav1.SampleStacksRequest) error {
	kind, timed := r.GetPprof(), r.GetDurationMs() > 0
	if !wantsPprof(r) || kind == mobulav1.PprofKind_PPROF_KIND_CPU && timed ||
		kind == mobulav1.PprofKind_PPROF_KIND_HEAP && !timed {
		return nil
	}
	return status.Error(codes.InvalidArgument, "pprof must be CPU with a duration, or HEAP without one")
}

// patience returns how long a node may take beyond the duration of a request.
func patience(r *mobulav1.SampleStacksRequest) time.Duration {
	if wantsPprof(r) {
		return pprofTimeout
	}
	return answerTimeout + blockedTimeout
}

// readPprof returns the CPU profiles of the Go workers among the targets, or their heap profiles if cpu is 0.
func readPprof(
	ctx context.Context, node id.Node, targets []SampleTarget, cpu time.Duration,
) (*mobulav1.SampleStacksResponse, error) {
	targets = slices.DeleteFunc(targets, func(t SampleTarget) bool {
		return t.Language != mobulav1.Language_LANGUAGE_GO
	})
	resp := &mobulav1.SampleStacksResponse{Truncated: len(targets) > sampledWorkersMax}
	limited, cancel := context.WithTimeout(ctx, cpu+pprofTimeout)
	defer cancel()
	var running sync.WaitGroup
	for _, t := range targets[:min(len(targets), sampledWorkersMax)] {
		row := &mobulav1.SampledWorker{WorkerId: t.Worker[:], NodeId: node[:], Pid: t.PID}
		resp.Workers = append(resp.Workers, row)
		running.Go(func() {
			var err error
			switch row.Pprof, err = stacks.ReadPprof(limited, t.Worker, cpu); {
			case errors.Is(err, stacks.ErrUnsupported):
				row.Error = "The worker gives no profile: it has just exited, " +
					"or its program uses an older version of Mobula."
			case errors.Is(err, io.EOF):
				row.Error = "The worker exited during the profile."
			case err != nil:
				row.Error = validText(fmt.Sprintf("The worker did not give its profile: %v.", err))
			}
		})
	}
	running.Wait()
	if err := ctx.Err(); err != nil {
		return nil, status.FromContextError(err).Err()
	}
	limitPprof(resp.Workers, pprofNodeBytes)
	return resp, nil
}

// limitPprof removes the profiles that do not fit into a number of bytes.
func limitPprof(workers []*mobulav1.SampledWorker, room int) {
	for _, w := range workers {
		if len(w.GetPprof()) > room {
			w.Pprof, w.Error = nil, "The answer has no room for the worker's profile. Select fewer workers."
		}
		room -= len(w.GetPprof())
	}
}

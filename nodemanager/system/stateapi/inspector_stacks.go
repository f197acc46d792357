package stateapi

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/stacks"
)

const (
	// sampledWorkersMax is how many workers of a node one call samples, and samplingCallsMax is how many such calls run
	// at a time.
	sampledWorkersMax = 64 // limits.md: profileWorkers
	samplingCallsMax  = 8
	// profileMax is the longest profile.
	profileMax = time.Minute // limits.md: profileTime
	// sampleInterval is the mean pause between two samples of a worker. With many workers, the node takes one sample
	// per sampleSpacing.
	sampleInterval, sampleSpacing = 10 * time.Millisecond, time.Millisecond
	// samplePauseFactor makes the pause that much longer than the sample took, so a profile costs a worker at most 5 %
	// of its time.
	samplePauseFactor = 20
	// answerTimeout is how long a worker may take to answer, and blockedTimeout is the time for stacks.ReadBlocked
	// after that.
	answerTimeout, blockedTimeout = 2 * time.Second, 2 * time.Second
	// stacksBytes limits the current stacks in an answer, and a profile.
	stacksBytes = 2 << 20
)

// SampleTarget is a worker to sample.
type SampleTarget struct {
	Worker   id.Worker
	PID      int32
	Language mobulav1.Language
}

// SampleStacks implements mobulav1.InspectServiceServer.
func (in *Inspector) SampleStacks(
	ctx context.Context, r *mobulav1.SampleStacksRequest,
) (*mobulav1.SampleStacksResponse, error) {
	n, err := in.server.attached()
	if err := cmp.Or(err, checkSelection(r), checkPprof(r)); err != nil {
		return nil, err
	}
	duration := time.Duration(r.GetDurationMs()) * time.Millisecond
	if duration > profileMax {
		return nil, status.Errorf(codes.InvalidArgument, "the duration is %v, but at most %v is allowed",
			duration, profileMax)
	}
	q := proto.CloneOf(r)
	q.Local = true
	parts, coverage, err := collect(ctx, n, fanOut{
		local: r.GetLocal(), node: r.GetNodeId(), takes: duration + patience(r),
	},
		func() (*mobulav1.SampleStacksResponse, error) { return in.sampleWorkers(ctx, n, r, duration) },
		with(mobulav1.InspectServiceClient.SampleStacks, q))
	if err != nil {
		return nil, err
	}
	resp := mergeStacks(parts)
	if resp.Coverage = coverage; len(resp.Workers) == 0 && !r.GetLocal() &&
		len(r.GetWorkerId())+len(r.GetTaskId())+len(r.GetActorId()) > 0 {
		return nil, status.Error(codes.NotFound, "no such worker, task or actor is running"+missingNodesText(coverage))
	}
	return resp, nil
}

// mergeStacks merges the answers of the nodes, within the limits of one answer.
func mergeStacks(parts []part[*mobulav1.SampleStacksResponse]) *mobulav1.SampleStacksResponse {
	resp, p := new(mobulav1.SampleStacksResponse), new(profile)
	slices.SortFunc(parts, func(a, b part[*mobulav1.SampleStacksResponse]) int {
		return slices.Compare(a.node[:], b.node[:])
	})
	size := 0
	for _, part := range parts {
		resp.Workers, resp.Truncated = append(resp.Workers, part.answer.GetWorkers()...),
			resp.Truncated || part.answer.GetTruncated()
		for _, s := range part.answer.GetProfile() {
			p.add(s.GetFrames(), time.Duration(s.GetWallNs()))
		}
	}
	for _, w := range resp.Workers {
		for i, s := range w.GetStacks() {
			if size += proto.Size(s); size > stacksBytes {
				w.Stacks, resp.Truncated = w.Stacks[:i], true
				break
			}
		}
	}
	limitPprof(resp.Workers, pprofAnswerBytes)
	resp.Profile, resp.Truncated = p.folded(), resp.Truncated || p.truncated
	return resp
}

// sampleWorkers samples the selected workers of this node, all at the same time.
func (in *Inspector) sampleWorkers(
	ctx context.Context, n *Node, r *mobulav1.SampleStacksRequest, duration time.Duration,
) (*mobulav1.SampleStacksResponse, error) {
	select {
	case in.sampling <- struct{}{}:
		defer func() { <-in.sampling }()
	default:
		return nil, status.Errorf(codes.ResourceExhausted,
			"%d profiles are being taken on the node: try again when one has finished", samplingCallsMax)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(n.Peers.ctx, cancel)() // A profile must not delay the node's exit.
	targets := n.Inspect.SampleTargets(r)
	if wantsPprof(r) {
		return readPprof(ctx, n.ID, targets, duration)
	}
	resp := &mobulav1.SampleStacksResponse{Truncated: len(targets) > sampledWorkersMax}
	targets = targets[:min(len(targets), sampledWorkersMax)]
	p, samplers := new(profile), make([]*sampler, len(targets))
	var running sync.WaitGroup
	for i, t := range targets {
		s := &sampler{
			target:   t,
			task:     hex.EncodeToString(r.GetTaskId()),
			function: r.GetFunction(),
			interval: max(sampleInterval, sampleSpacing*time.Duration(len(targets))),
		}
		s.row = &mobulav1.SampledWorker{WorkerId: t.Worker[:], NodeId: n.ID[:], Pid: t.PID}
		samplers[i] = s
		running.Go(func() { s.run(ctx, duration, p) })
	}
	running.Wait()
	if err := ctx.Err(); err != nil {
		return nil, status.FromContextError(err).Err()
	}
	for _, s := range samplers {
		resp.Workers, resp.Truncated = append(resp.Workers, s.row), resp.Truncated || s.truncated
	}
	resp.Profile, resp.Truncated = p.folded(), resp.Truncated || p.truncated
	return resp, nil
}

// sampler samples one worker.
type sampler struct {
	target         SampleTarget
	task, function string // the filters for threads
	interval       time.Duration

	row       *mobulav1.SampledWorker
	truncated bool
}

// run fills in the worker's row. If the duration is not 0, it adds its samples to p instead of the row.
func (s *sampler) run(ctx context.Context, duration time.Duration, p *profile) {
	var err error
	switch {
	case s.target.Language != mobulav1.Language_LANGUAGE_GO && s.target.Language != mobulav1.Language_LANGUAGE_PYTHON:
		s.row.Error = "Only Go and Python workers give stacks. To debug a TypeScript worker, " +
			"use the inspector of Node.js."
	case duration == 0:
		err = s.current(ctx)
	default:
		err = s.profile(ctx, duration, p)
	}
	switch {
	case errors.Is(err, stacks.ErrUnsupported) && s.row.GetSamples() == 0:
		s.row.Error = "The worker gives no stacks: it has just exited, or its program uses an older version of Mobula."
	case errors.Is(err, stacks.ErrUnsupported):
		s.row.Error = "The worker exited during the profile."
	case err != nil:
		s.row.Error = validText(fmt.Sprintf("The worker did not give its stacks: %v.", err))
	}
}

// current adds the worker's current stacks to its row.
func (s *sampler) current(ctx context.Context) error {
	snapshot, err := s.take(ctx, answerTimeout)
	if err != nil {
		return err
	}
	for _, t := range snapshot.Threads {
		stack := &mobulav1.Stack{Thread: t.Name, Function: t.Function, Frames: t.Frames}
		stack.TaskId, _ = hex.DecodeString(t.Task) // A thread with a malformed id has no task.
		s.row.Stacks = append(s.row.Stacks, stack)
	}
	slices.SortStableFunc(s.row.Stacks, func(a, b *mobulav1.Stack) int {
		return min(len(b.GetFunction()), 1) - min(len(a.GetFunction()), 1)
	})
	if len(s.row.Stacks) == 0 && s.task != "" {
		s.row.Error = "The task is not running at the moment: it waits for its turn in this worker, " +
			"or it has just finished."
	}
	return nil
}

// profile samples the worker for a duration. A sample stands for the time since the one before it, so a call that keeps
// the worker from answering counts with its whole length.
func (s *sampler) profile(ctx context.Context, duration time.Duration, p *profile) error {
	last, seen := time.Now(), false
	for end := last.Add(duration); last.Before(end); {
		snapshot, err := s.take(ctx, max(time.Until(end), answerTimeout))
		if err != nil {
			return err
		}
		weight := min(time.Since(last), end.Sub(last))
		last = time.Now()
		for _, t := range snapshot.Threads {
			if !t.Internal {
				p.add(withoutLines(t.Frames), weight)
			}
		}
		if seen && s.task != "" && len(snapshot.Threads) == 0 {
			return nil // The task has finished.
		}
		seen = len(snapshot.Threads) > 0
		//nolint:gosec // It only keeps samples out of step with loops.
		pause := max(s.interval/2+rand.N(s.interval), samplePauseFactor*snapshot.Cost)
		select {
		case <-time.After(min(pause, time.Until(end))):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// take returns a snapshot with the threads that pass the filters.
func (s *sampler) take(ctx context.Context, timeout time.Duration) (*stacks.Snapshot, error) {
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	snapshot, err := stacks.Read(limited, s.target.Worker)
	skip := func(t stacks.Thread) bool {
		return s.task != "" && t.Task != s.task || !strings.Contains(t.Function, s.function)
	}
	if errors.Is(err, context.DeadlineExceeded) {
		err = errors.New("it does not answer")
		if s.target.Language == mobulav1.Language_LANGUAGE_PYTHON {
			if snapshot, err = stacks.ReadBlocked(ctx, int(s.target.PID)); err != nil {
				err = fmt.Errorf("it does not answer, and %w", err)
			}
			// Such a snapshot has no task ids, and only the last part of a function's name.
			skip = func(t stacks.Thread) bool {
				return s.task != "" && t.Internal || !strings.Contains(t.Function, shortName(s.function))
			}
		}
	}
	if err != nil {
		return nil, err
	}
	s.row.Samples++
	s.truncated = s.truncated || snapshot.Truncated
	snapshot.Threads = slices.DeleteFunc(snapshot.Threads, skip)
	for _, t := range snapshot.Threads {
		for i, f := range t.Frames {
			t.Frames[i] = validText(f)
		}
	}
	return snapshot, nil
}

// withoutLines removes the line numbers from frames, so that all samples of a function fold into one.
func withoutLines(frames []string) []string {
	for i, f := range frames {
		if colon := strings.LastIndexByte(f, ':'); colon >= 0 && strings.HasSuffix(f, ")") {
			frames[i] = f[:colon] + ")"
		}
	}
	return frames
}

// otherStacks is the frame of the samples for whose stacks a profile has no room.
const otherStacks = "(other stacks)"

// profile sums the time by stack. Its methods may be called from any goroutine.
type profile struct {
	mu        sync.Mutex // guards the fields below
	stacks    map[string]*mobulav1.Stack
	size      int
	truncated bool
}

func (p *profile) add(frames []string, weight time.Duration) {
	key := strings.Join(frames, "\n")
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stacks == nil {
		p.stacks = make(map[string]*mobulav1.Stack)
	}
	if p.stacks[key] == nil && p.size+len(key) > stacksBytes {
		key, frames, p.truncated = otherStacks, []string{otherStacks}, true
	}
	if p.stacks[key] == nil {
		p.stacks[key], p.size = &mobulav1.Stack{Frames: frames}, p.size+len(key)
	}
	p.stacks[key].WallNs += int64(weight)
}

// folded returns the stacks, the longest time first.
func (p *profile) folded() []*mobulav1.Stack {
	p.mu.Lock()
	defer p.mu.Unlock()
	var all []*mobulav1.Stack
	for _, s := range p.stacks {
		all = append(all, s)
	}
	slices.SortFunc(all, func(a, b *mobulav1.Stack) int {
		return cmp.Or(cmp.Compare(b.GetWallNs(), a.GetWallNs()), slices.Compare(a.GetFrames(), b.GetFrames()))
	})
	return all
}

package stateapi

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// Inspector implements mobulav1.InspectServiceServer. Each call asks the peers for their own part, and merges the
// parts.
type Inspector struct {
	mobulav1.UnimplementedInspectServiceServer
	server   *Server
	sampling chan struct{} // has an element for each call that samples this node's workers
}

// InspectSource is what an Inspector reads from the node. Its methods are called without the node's lock, with
// validated requests.
type InspectSource interface {
	// Memory sums the node's objects. The lists are complete, and in no order. See addRemoteValues for the groups
	// without objects.
	Memory(ctx context.Context, job []byte) (*mobulav1.SummarizeMemoryResponse, error)
	// ActorWorkers returns the live and the recently exited workers that have hosted an actor, each with the Unix time
	// in nanoseconds from which its output may be the actor's.
	ActorWorkers(actor id.Actor) map[id.Worker]int64
	// SampleTargets returns the workers that a request selects, the most relevant first.
	SampleTargets(r *mobulav1.SampleStacksRequest) []SampleTarget
}

// Inspect returns the server's InspectService.
func (s *Server) Inspect() *Inspector { return s.inspector }

// inspectCall is a method of the client of InspectService.
type inspectCall[Q, A any] func(mobulav1.InspectServiceClient, context.Context, Q, ...grpc.CallOption) (A, error)

// part is the answer of one node.
type part[A any] struct {
	node   id.Node
	answer A
}

// fanOut says which nodes a call asks.
type fanOut struct {
	local bool          // only this node
	node  []byte        // only that node, unless it is empty
	takes time.Duration // how long each node needs, besides the time that a peer may take to answer
}

// collect returns the answers of the selected nodes. own answers for this node. ask has the peers answer, which must
// not pass the call on.
func collect[A any](
	ctx context.Context, n *Node, to fanOut, own func() (A, error), ask func(context.Context, *peer) (A, error),
) ([]part[A], *mobulav1.Coverage, error) {
	var mu sync.Mutex
	var parts []part[A]
	add := func(node id.Node, answer A, err error) error {
		mu.Lock()
		defer mu.Unlock()
		if err == nil {
			parts = append(parts, part[A]{node, answer})
		}
		return err
	}
	var failed error
	var here sync.WaitGroup
	if matches(to.node, n.ID[:]) {
		here.Go(func() { answer, err := own(); failed = add(n.ID, answer, err) })
	}
	coverage := &mobulav1.Coverage{Nodes: 1}
	if !to.local && !bytes.Equal(to.node, n.ID[:]) {
		coverage = n.Peers.askEach(ctx, to.atOnce(), func(_ context.Context, p *peer) error {
			if !matches(to.node, p.id[:]) {
				return nil
			}
			ctx, cancel := context.WithTimeout(ctx, to.takes+p.timeout)
			defer cancel()
			answer, err := ask(ctx, p)
			return add(p.id, answer, err)
		})
	}
	if here.Wait(); failed == nil && len(parts)+len(coverage.GetMissing()) == 0 {
		failed = n.withDeadNodesHint(ctx, status.Errorf(codes.NotFound, "no node %x is alive", to.node))
	}
	return parts, coverage, failed
}

// atOnce returns how many peers are asked at a time. A profile must cover the same time on all of them.
func (to fanOut) atOnce() int {
	if to.takes > 0 {
		return limitMax
	}
	return peersAtOnce
}

// with returns the function that sends a request to a peer.
func with[Q, A any](call inspectCall[Q, A], q Q) func(context.Context, *peer) (A, error) {
	return func(ctx context.Context, p *peer) (A, error) { return call(p.inspect, ctx, q) }
}

// checkLimit validates the limit of a request, and returns the number of rows that it stands for.
func checkLimit(limit uint32) (int, error) {
	if limit > limitMax {
		return 0, status.Errorf(codes.InvalidArgument, "limit is %d, but at most %d is allowed", limit, limitMax)
	}
	return cmp.Or(int(limit), limitDefault), nil
}

// StatusesPerLibrary is how many status documents of one library are kept. The limit is per library, so that many short
// Data executions do not displace the status of Serve.
const StatusesPerLibrary = 16 // limits.md: libraryRuns

// ListLibraries implements mobulav1.InspectServiceServer.
func (in *Inspector) ListLibraries(
	ctx context.Context, r *mobulav1.ListLibrariesRequest,
) (*mobulav1.ListLibrariesResponse, error) {
	n, err := in.server.attached()
	if err := cmp.Or(err, checkJob(r.GetJobId())); err != nil {
		return nil, err
	}
	parts, coverage, err := collect(ctx, n, fanOut{local: r.GetLocal()},
		func() (*mobulav1.ListLibrariesResponse, error) {
			return &mobulav1.ListLibrariesResponse{Statuses: n.Statuses()}, nil
		},
		with(mobulav1.InspectServiceClient.ListLibraries,
			&mobulav1.ListLibrariesRequest{JobId: r.GetJobId(), Local: true}))
	var all []*mobulav1.LibraryStatus
	for _, p := range parts {
		all = append(all, p.answer.GetStatuses()...)
	}
	slices.SortFunc(all, func(a, b *mobulav1.LibraryStatus) int {
		return cmp.Compare(b.GetUpdatedUnixNs(), a.GetUpdatedUnixNs())
	})
	resp, kept := &mobulav1.ListLibrariesResponse{Coverage: coverage}, make(map[string]int)
	for _, s := range all {
		// Its actor has moved.
		superseded := slices.ContainsFunc(resp.Statuses,
			func(newer *mobulav1.LibraryStatus) bool { return SameStatus(s, newer) })
		if matches(r.GetJobId(), s.GetJobId()) && !superseded && kept[s.GetLibrary()] < StatusesPerLibrary {
			kept[s.GetLibrary()]++
			resp.Statuses = append(resp.Statuses, s)
		}
	}
	return resp, err
}

// SameStatus reports whether two documents describe the same thing.
func SameStatus(a, b *mobulav1.LibraryStatus) bool {
	return a.GetLibrary() == b.GetLibrary() && a.GetKey() == b.GetKey() && bytes.Equal(a.GetJobId(), b.GetJobId())
}

// Stop implements mobulav1.InspectServiceServer. Exactly one node acts: the driver's node for a job, the owner for a
// task, and the host for an actor.
func (in *Inspector) Stop(ctx context.Context, r *mobulav1.StopRequest) (*mobulav1.StopResponse, error) {
	n, err := in.server.attached()
	if err := cmp.Or(err, checkStop(r)); err != nil {
		return nil, err
	}
	resp, outcome := n.Stop(r)
	if status.Code(outcome) != codes.NotFound || r.GetLocal() {
		return resp, outcome
	}
	q := proto.CloneOf(r)
	q.Local = true
	var mu sync.Mutex
	coverage := n.Peers.askAll(ctx, func(ctx context.Context, p *peer) error {
		answer, err := p.inspect.Stop(ctx, q)
		switch status.Code(err) {
		case codes.OK, codes.FailedPrecondition:
			mu.Lock()
			defer mu.Unlock()
			resp, outcome = answer, err
		case codes.NotFound:
		default:
			return err
		}
		return nil
	})
	if status.Code(outcome) == codes.NotFound && len(coverage.GetMissing()) > 0 {
		return nil, status.Error(codes.Unavailable,
			"it is not known whether the work was stopped"+missingNodesText(coverage))
	}
	return resp, outcome
}

// checkStop validates a request to stop work.
func checkStop(r *mobulav1.StopRequest) error {
	err := cmp.Or(checkJob(r.GetJobId()), checkID("task", r.GetTaskId(), id.TaskSize),
		checkID("actor", r.GetActorId(), id.TaskSize),
		checkText("requester", r.GetRequester()))
	switch {
	case err != nil:
		return err
	case len(r.GetJobId())+len(r.GetTaskId())+len(r.GetActorId()) != id.TaskSize:
		return status.Error(codes.InvalidArgument, "name exactly one job, task or actor")
	case r.GetRequester() == "":
		return status.Error(codes.InvalidArgument, "the request must name the requester")
	case r.GetForce() && len(r.GetTaskId()) == 0:
		return status.Error(codes.InvalidArgument, "force applies only to a task")
	case r.GetAllowRestart() && len(r.GetActorId()) == 0:
		return status.Error(codes.InvalidArgument, "allow_restart applies only to an actor")
	}
	return nil
}

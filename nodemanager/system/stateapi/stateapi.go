// Package stateapi serves a node's state API: the gRPC service behind "mobula list", "mobula logs", "mobula explain"
// and "mobula drain". It validates requests, filters and pages rows, and merges the rows of all nodes. It reads this
// node's rows through Source.
//
// Any node answers for the whole cluster. It asks each peer for the peer's share (SCOPE_SHARE), and merges the answers.
// A task, an object or a placement group is in the share of its owner, and a worker is in the share of its node.
// Actors, jobs and nodes come from the control plane, and the nodes add the details that only they know.
//
// Invariants:
//   - Rows are ordered by a key and then by id. All nodes use the same order, so one page token continues a list on all
//     of them.
//   - A peer that does not answer in time is named in the answer's Coverage. It does not fail the request.
//   - A list is not a snapshot: the node keeps running while its records are read.
//
// Locking: all methods may be called from any goroutine, without the node's lock. A request holds that lock only for a
// few records at a time, and never while it waits for a peer or the control plane. Peers.mu is taken before the node's
// lock.
package stateapi

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/logdir"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

// A request without a scope covers everything that this node knows.
const (
	scopeNode    = mobulav1.Scope_SCOPE_UNSPECIFIED
	scopeShare   = mobulav1.Scope_SCOPE_SHARE
	scopeCluster = mobulav1.Scope_SCOPE_CLUSTER
)

// ErrUnknownMethod is the error of Call for a method that does not exist, or that a session may not call.
var ErrUnknownMethod = errors.New("unknown method")

// Config is what a Server needs from the process that runs the node.
type Config struct {
	// Shutdown starts to stop the process, and returns at once. It is nil if the node belongs to a driver and stops
	// with that driver.
	Shutdown func(reason string)
	// MayLeave returns an error if the cluster cannot continue without this node. It is nil if the node is not in a
	// cluster.
	MayLeave func(context.Context) error
	// ControlDir is the directory of the control plane's data. It is empty if that data is kept in memory.
	ControlDir string
}

// Loop is the node's event loop. Lock and Unlock take and release the node's lock.
type Loop interface {
	sync.Locker
	// Go runs f on a goroutine that the node waits for when it closes. It returns false if the node is closing. It
	// needs the node's lock.
	Go(f func()) bool
}

// Node is the node whose state a Server serves. All fields but Logs are required.
type Node struct {
	// ID identifies the node.
	ID id.Node
	// Address is where peers reach the node or, if it has no peers, where clients do.
	Address string
	// Loop gives access to the node's lock.
	Loop Loop
	// Source provides the node's own rows.
	Source Source
	// Activity provides the node's own part of the answers of ActivityService.
	Activity ActivitySource
	// Peers reaches the other nodes.
	Peers *Peers
	// Recorder lists the control plane's records, and ControlPlane reports the nodes' last heartbeats.
	Recorder     *recorder.Recorder
	ControlPlane mobulav1.ControlPlaneServiceClient
	// Logs holds the node's log files. It is nil if the node keeps none.
	Logs *logdir.Dir
	// Explain explains the task, actor or object with an id. If ownedOnly is set, it ignores objects that a peer owns.
	Explain func(id []byte, ownedOnly bool) Explanation
	// Drain starts to drain the node unless it is draining already, and returns what keeps the node from leaving.
	Drain func(ctx context.Context, reason string) (*mobulav1.DrainResponse, error)
	// Inspect provides what InspectService reads, and Statuses returns the status documents of libraries.
	Inspect  InspectSource
	Statuses func() []*mobulav1.LibraryStatus
	// Stop carries out a validated request. It returns NOT_FOUND unless this is the node that must act.
	Stop func(*mobulav1.StopRequest) (*mobulav1.StopResponse, error)
}

// Server implements mobulav1.NodeServiceServer. It is created before the node, because one gRPC server serves both the
// state API and the control plane that the node needs in order to start.
type Server struct {
	mobulav1.UnimplementedNodeServiceServer
	cfg  Config
	node atomic.Pointer[Node] // nil until Attach

	inspector   *Inspector
	submissions submissionCache
	metricsPort uint32                    // written only before Attach
	drainLimit  atomic.Pointer[time.Time] // nil unless a caller of Drain has stated a limit
}

// New returns a server that answers UNAVAILABLE until Attach is called.
func New(cfg Config) *Server {
	s := &Server{cfg: cfg}
	s.inspector = &Inspector{server: s, sampling: make(chan struct{}, samplingCallsMax)}
	return s
}

// Register adds the services to a gRPC server that has not started yet. That server must authorize the calls.
func (s *Server) Register(r grpc.ServiceRegistrar) {
	mobulav1.RegisterNodeServiceServer(r, s)
	mobulav1.RegisterActivityServiceServer(r, s.Activity())
	mobulav1.RegisterInspectServiceServer(r, s.inspector)
}

// SetMetricsPort sets the port that the node's row shows. It must be called before Attach.
func (s *Server) SetMetricsPort(port int) { s.metricsPort = uint32(port) }

// Attach sets the node whose state is served.
func (s *Server) Attach(n *Node) { s.node.Store(n) }

// Call calls a method by name with an encoded request, on behalf of a session. A session may not call Shutdown.
func (s *Server) Call(ctx context.Context, method string, request []byte) (proto.Message, error) {
	methods := mobulav1.NodeService_ServiceDesc.Methods
	i := slices.IndexFunc(methods, func(m grpc.MethodDesc) bool { return m.MethodName == method })
	if i < 0 || method == "Shutdown" {
		return nil, ErrUnknownMethod
	}
	//nolint:forcetypeassert,errcheck // all requests are messages
	decode := func(m any) error { return proto.Unmarshal(request, m.(proto.Message)) }
	resp, err := methods[i].Handler(s, ctx, decode, nil)
	if err != nil {
		return nil, err
	}
	return resp.(proto.Message), nil //nolint:forcetypeassert,errcheck // all responses are messages
}

// GetStatus implements mobulav1.NodeServiceServer.
func (s *Server) GetStatus(ctx context.Context, _ *mobulav1.GetStatusRequest) (*mobulav1.GetStatusResponse, error) {
	n, err := s.attached()
	if err != nil {
		return nil, err
	}
	resp, err := n.Source.Status(ctx)
	if err != nil {
		return nil, err
	}
	s.addSettings(resp.GetNode())
	resp.ResidentBytes, resp.ControlDir = residentBytes(), s.cfg.ControlDir
	return resp, nil
}

// GetClock implements mobulav1.NodeServiceServer.
func (s *Server) GetClock(context.Context, *mobulav1.GetClockRequest) (*mobulav1.GetClockResponse, error) {
	return &mobulav1.GetClockResponse{UnixNs: time.Now().UnixNano()}, nil
}

// Shutdown implements mobulav1.NodeServiceServer.
func (s *Server) Shutdown(_ context.Context, r *mobulav1.ShutdownRequest) (*mobulav1.ShutdownResponse, error) {
	if s.cfg.Shutdown == nil {
		return nil, ownedByDriverError()
	}
	if err := checkText("reason", r.GetReason()); err != nil {
		return nil, err
	}
	s.cfg.Shutdown(r.GetReason())
	return &mobulav1.ShutdownResponse{Pid: int32(os.Getpid())}, nil
}

// Drain implements mobulav1.NodeServiceServer.
func (s *Server) Drain(ctx context.Context, r *mobulav1.DrainRequest) (*mobulav1.DrainResponse, error) {
	n, err := s.attached()
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(checkText("reason", r.GetReason()), checkID("node", r.GetNodeId(), len(id.Node{}))); err != nil {
		return nil, err
	}
	switch {
	case !bytes.Equal(r.GetNodeId(), n.ID[:]):
		var resp *mobulav1.DrainResponse
		err := n.Peers.askOne(ctx, r.GetNodeId(), func(ctx context.Context, p *peer) (err error) {
			resp, err = p.Drain(ctx, r)
			return err
		})
		return resp, err
	case s.cfg.MayLeave == nil:
		return nil, status.Error(codes.FailedPrecondition,
			`this node runs the control plane of its cluster, and cannot leave it: "mobula down" stops both`)
	case s.cfg.Shutdown == nil:
		return nil, ownedByDriverError()
	}
	if err := s.cfg.MayLeave(ctx); err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	if r.GetForce() {
		s.cfg.Shutdown(cmp.Or(r.GetReason(), "it is drained by force"))
		return new(mobulav1.DrainResponse), nil
	}
	if left := r.GetTimeLeftNs(); left > 0 {
		s.drainLimit.Store(new(time.Now().Add(time.Duration(left))))
	}
	return n.Drain(ctx, cmp.Or(r.GetReason(), "it is drained"))
}

// attached returns the node, or UNAVAILABLE before Attach.
func (s *Server) attached() (*Node, error) {
	n := s.node.Load()
	if n == nil {
		return nil, status.Error(codes.Unavailable, "the node is starting")
	}
	return n, nil
}

func ownedByDriverError() error {
	return status.Error(codes.FailedPrecondition,
		"this node belongs to the driver that started it, and stops when that driver exits")
}

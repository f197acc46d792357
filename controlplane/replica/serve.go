package replica

import (
	"context"
	"errors"
	"fmt"
	"io"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/mobula-dev/mobula/controlplane/router"
	"github.com/mobula-dev/mobula/controlplane/service"
	"github.com/mobula-dev/mobula/controlplane/shardcore"
	peerv1 "github.com/mobula-dev/mobula/gen/mobula/peer/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// maxPayload bounds a call that is passed on to the leader: what a gRPC server takes by default.
const maxPayload = 4 << 20

// store is the server as a service.Store.
type store struct {
	*router.Router
	s *Server
}

// Local implements service.Store.
func (st store) Local() []shardcore.Local { return st.s.set.Load().local }

// Err implements service.Store.
func (st store) Err() error { return st.s.unavailable() }

// controlService implements ControlPlaneService. It forwards calls that depend on heartbeats to the leader of shard 0,
// which holds them in memory.
type controlService struct {
	*service.Handler
	s *Server
}

func (s *Server) controlService() controlService { return controlService{s.handler, s} }

// Beat handles a node's heartbeat.
func (c controlService) Beat(ctx context.Context, r *mobulav1.BeatRequest) (*mobulav1.BeatResponse, error) {
	return atLeader(ctx, c.s, peerv1.Method_METHOD_BEAT, r, c.s.heartbeat)
}

// FindRoom selects nodes with capacity for work.
func (c controlService) FindRoom(ctx context.Context, r *mobulav1.FindRoomRequest) (*mobulav1.FindRoomResponse, error) {
	return atLeader(ctx, c.s, peerv1.Method_METHOD_FIND_ROOM, r, c.Handler.FindRoom)
}

// PlaceBundles selects nodes for the bundles of a placement group.
func (c controlService) PlaceBundles(
	ctx context.Context, r *mobulav1.PlaceBundlesRequest,
) (*mobulav1.PlaceBundlesResponse, error) {
	return atLeader(ctx, c.s, peerv1.Method_METHOD_PLACE_BUNDLES, r, c.Handler.PlaceBundles)
}

// GetLoads returns the free resources of the nodes.
func (c controlService) GetLoads(ctx context.Context, r *mobulav1.GetLoadsRequest) (*mobulav1.GetLoadsResponse, error) {
	return atLeader(ctx, c.s, peerv1.Method_METHOD_GET_LOADS, r, c.Handler.GetLoads)
}

// heartbeat handles a heartbeat on the leader.
func (s *Server) heartbeat(ctx context.Context, r *mobulav1.BeatRequest) (*mobulav1.BeatResponse, error) {
	answer, err := s.handler.Beat(ctx, r)
	if err != nil {
		return nil, err
	}
	for _, server := range s.layout().GetServers() {
		if server.GetStatus() == voting {
			answer.Servers = append(answer.Servers, server.GetAddress())
		}
	}
	return answer, nil
}

// message is a pointer to a message.
type message[M any] interface {
	*M
	proto.Message
}

// asLeader wraps a method so that it runs only after a majority has confirmed this server as the leader. A lease from a
// deposed leader could outlast the time for which the next leader waits.
func asLeader[In, Out any](
	s *Server, method func(context.Context, In) (Out, error),
) func(context.Context, In) (Out, error) {
	return func(ctx context.Context, in In) (out Out, err error) {
		if err := s.zero().Confirm(ctx); err != nil {
			return out, err
		}
		return method(ctx, in)
	}
}

// atLeader runs a call on the leader of shard 0. It calls here if this server leads, and otherwise forwards the call as
// the method there.
func atLeader[In proto.Message, M any, Out message[M]](
	ctx context.Context, s *Server, there peerv1.Method, in In, here func(context.Context, In) (Out, error),
) (Out, error) {
	if err := s.unavailable(); err != nil {
		return nil, service.Status(err)
	}
	if s.zero().Alone() { // Also while its disk is full, and it cannot lead.
		return here(ctx, in)
	}
	var out Out
	err := s.zero().WithLeader(ctx, func(ctx context.Context, leader string) (err error) {
		if leader == s.mesh.Self() {
			out, err = asLeader(s, here)(ctx, in)
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, 4*s.net.ElectionTimeout)
		defer cancel()
		out = new(M)
		err = s.call(ctx, leader, there, in, out)
		if _, answered := status.FromError(err); !answered {
			return shardcore.ErrNoLeader
		}
		return err
	})
	if err != nil {
		return nil, service.Status(err)
	}
	return out, nil
}

// call calls a method of another server that takes a message and gives one.
func (s *Server) call(ctx context.Context, server string, method peerv1.Method, in, out proto.Message) error {
	payload, err := proto.Marshal(in)
	if err != nil {
		return fmt.Errorf("encode call: %w", err)
	}
	answer, err := s.mesh.Call(ctx, server, &peerv1.Request{Method: method, Payload: payload}, nil)
	if err != nil {
		return err
	}
	return proto.Unmarshal(answer.GetPayload(), out)
}

// answer is the other end of call.
func answer[M any, In message[M], Out proto.Message](
	ctx context.Context, r *peerv1.Request, method func(context.Context, In) (Out, error),
) (*peerv1.Response, error) {
	in := In(new(M))
	if len(r.GetPayload()) > maxPayload || proto.Unmarshal(r.GetPayload(), in) != nil {
		return nil, errors.New("malformed call")
	}
	out, err := method(ctx, in)
	if err != nil {
		return nil, err
	}
	payload, err := proto.Marshal(out)
	return &peerv1.Response{Payload: payload}, err
}

// handle answers another server.
func (s *Server) handle(ctx context.Context, from string, r *peerv1.Request, body io.Reader) (*peerv1.Response, error) {
	switch r.GetMethod() {
	case peerv1.Method_METHOD_HEALTH:
		payload, err := proto.Marshal(s.ownHealth())
		return &peerv1.Response{Payload: payload}, err
	case peerv1.Method_METHOD_JOIN:
		return answer(ctx, r, func(ctx context.Context, given *mobulav1.ServerRecord) (*mobulav1.ServerRecord, error) {
			next := &mobulav1.ServerRecord{
				Id: from, Name: given.GetName(), Address: given.GetAddress(), Status: joining,
			}
			return next, s.addServer(ctx, next)
		})
	case peerv1.Method_METHOD_BEAT:
		return answer(ctx, r, asLeader(s, s.heartbeat))
	case peerv1.Method_METHOD_FIND_ROOM:
		return answer(ctx, r, asLeader(s, s.handler.FindRoom))
	case peerv1.Method_METHOD_PLACE_BUNDLES:
		return answer(ctx, r, asLeader(s, s.handler.PlaceBundles))
	case peerv1.Method_METHOD_GET_LOADS:
		return answer(ctx, r, asLeader(s, s.handler.GetLoads))
	default:
		groups := s.groups()
		if r.GetShard() >= uint32(len(groups)) {
			s.wake.Fire()
			return nil, fmt.Errorf("shard %d is not open here yet", r.GetShard())
		}
		return groups[r.GetShard()].Handle(ctx, from, r, body)
	}
}

package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/mobula-dev/mobula/controlplane/peer"
	"github.com/mobula-dev/mobula/controlplane/router"
	"github.com/mobula-dev/mobula/controlplane/state"
	peerv1 "github.com/mobula-dev/mobula/gen/mobula/peer/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Ready joins the cluster if the server is new, and returns when it votes in all shards and all of them serve. It waits
// for a majority for as long as ctx. ServePeer must be called meanwhile.
func (s *Server) Ready(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.running, cancel)()
	var obstacle error // The last error that ctx did not cause.
	for ctx.Err() == nil {
		err := s.findCluster(ctx)
		if err == nil {
			err = s.finishStart(ctx)
		}
		if _, refused := status.FromError(err); refused { // A nil error counts as a status too.
			return plain(err)
		}
		if ctx.Err() == nil || obstacle == nil {
			obstacle = err
		}
		select {
		case <-time.After(s.net.ElectionTimeout / 5):
		case <-ctx.Done():
		}
	}
	if err := context.Cause(s.running); err != nil {
		return err
	}
	return fmt.Errorf("wait for the control plane: %w", errors.Join(obstacle, context.Cause(ctx)))
}

// plain converts a gRPC status to a plain error. This package uses a status to mark errors that a retry cannot fix.
func plain(err error) error {
	if s, ok := status.FromError(err); ok && err != nil {
		return errors.New(s.Message())
	}
	return err
}

// findCluster probes the addresses to join. If this server is new, it asks one of them to add it.
func (s *Server) findCluster(ctx context.Context) error {
	if s.dir.read().Joining && len(s.net.Join) == 0 {
		return status.Error(codes.FailedPrecondition,
			"the directory belongs to a server that has not finished joining: give it the address of the cluster again")
	}
	errs := []error{errors.New("no server has accepted this server")}
	for _, address := range s.net.Join {
		there, err := s.mesh.Probe(ctx, address)
		if err == nil && there.GetServer() != s.mesh.Self() {
			err = s.joinAt(ctx, address, there)
		}
		if status.Code(err) == codes.FailedPrecondition || s.Err() != nil {
			return err
		} else if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", address, err))
		}
	}
	if s.dir.read().Joining {
		return errors.Join(errs...)
	}
	return nil
}

func (s *Server) joinAt(ctx context.Context, address string, there *peerv1.Hello) error {
	file := s.dir.read()
	if file.Cluster != "" && file.Cluster != there.GetCluster() {
		// A server that knows its peers ignores an address that another cluster now uses.
		if len(file.Peers) == 0 && !s.removed(there.GetServer()) {
			s.abort(fmt.Errorf("join %s: %w", address, ErrOtherCluster))
		}
		return ErrOtherCluster
	}
	s.mesh.Meet(there.GetServer(), peer.Known{Address: address})
	defer s.wake.Fire()
	if !file.Joining {
		return nil
	}
	if err := s.dir.update(func(f *serverFile) { f.Cluster = there.GetCluster() }); err != nil {
		return err
	}
	s.mesh.Start(there.GetCluster())
	ctx, cancel := context.WithTimeout(ctx, 2*s.zero().LeaderWait())
	defer cancel()
	if err := s.call(ctx, there.GetServer(), peerv1.Method_METHOD_JOIN, s.record(joining),
		new(mobulav1.ServerRecord)); err != nil {
		return err
	}
	return s.dir.update(func(f *serverFile) { f.Joining, f.Peers = false, s.mesh.Known() })
}

func (s *Server) record(as mobulav1.ServerStatus) *mobulav1.ServerRecord {
	return &mobulav1.ServerRecord{Id: s.mesh.Self(), Name: s.net.Name, Address: s.net.Address, Status: as}
}

// addServer adds a new server to the layout. It replaces servers that had the same name or address.
func (s *Server) addServer(ctx context.Context, next *mobulav1.ServerRecord) error {
	if s.cfg.InMemory {
		return status.Error(codes.FailedPrecondition,
			"that control plane is kept in memory, and cannot have other servers")
	}
	defer s.wake.Fire()
	return s.router.Edit(ctx, func(l *mobulav1.Layout) error {
		if recordOf(l, next.GetId()) != nil || slices.Contains(l.GetRemoved(), next.GetId()) {
			return nil
		}
		for _, old := range l.GetServers() {
			if old.GetAddress() != next.GetAddress() && (old.GetName() != next.GetName() || old.GetName() == "") {
				continue
			}
			if there, _ := s.mesh.Probe(ctx, old.GetAddress()); there.GetServer() == old.GetId() ||
				old.GetId() == s.mesh.Self() {
				return status.Errorf(codes.FailedPrecondition,
					"server %s runs at %s: a new server needs a name and an address of its own",
					old.GetName(), old.GetAddress())
			}
			old.Status = leaving
		}
		if len(l.GetServers()) == state.MaxServers {
			return status.Errorf(codes.FailedPrecondition,
				"the control plane has reached its limit of %d servers: remove one", state.MaxServers)
		}
		l.Servers = append(l.Servers, next)
		return nil
	})
}

// finishStart waits until the server is a voter, and then applies the configured limits and number of shards.
func (s *Server) finishStart(ctx context.Context) error {
	if err := s.router.Edit(ctx, s.recordSelf); err != nil {
		return err
	}
	if err := s.await(ctx, func() bool {
		return recordOf(s.layout(), s.mesh.Self()).GetStatus() != joining
	}); err != nil {
		return fmt.Errorf("catch up with the other servers: %w", err)
	}
	if limits := s.cfg.FullLimits(); limits != nil && !proto.Equal(limits, s.zero().Stale().Limits()) {
		err := router.ApplyOwn(ctx, s.zero(),
			&mobulav1.Command{Kind: &mobulav1.Command_SetLimits{SetLimits: &mobulav1.SetLimits{Limits: limits}}})
		if _, invalid := errors.AsType[*state.InvalidError](err); invalid {
			return status.Errorf(codes.InvalidArgument, "set limits: %v", err)
		} else if err != nil {
			return err
		}
	}
	if err := s.raiseShards(ctx, s.cfg.Shards); err != nil {
		return err
	}
	_, err := s.router.Read(ctx, true)
	return err
}

// recordSelf writes this server's name and address into the layout. The first server of a cluster adds itself.
func (s *Server) recordSelf(l *mobulav1.Layout) error {
	switch r := recordOf(l, s.mesh.Self()); {
	case s.cfg.Network == nil:
	case len(l.GetServers()) == 0:
		l.Servers = append(l.Servers, s.record(voting))
	case r == nil:
		s.abort(ErrRemoved)
		return ErrRemoved
	default:
		r.Name, r.Address = s.net.Name, s.net.Address
	}
	return nil
}

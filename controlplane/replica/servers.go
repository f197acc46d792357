package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/controlplane/service"
	serversv1 "github.com/mobula-dev/mobula/gen/mobula/servers/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// changeTimeout is how long a caller waits for a change of the layout to take effect.
const changeTimeout = 2 * time.Minute

// serversService is ServersService.
type serversService struct {
	serversv1.UnimplementedServersServiceServer
	s *Server
}

// ListServers reports the health of the servers as this server sees it.
func (v serversService) ListServers(
	ctx context.Context, _ *serversv1.ListServersRequest,
) (*serversv1.ListServersResponse, error) {
	s := v.s
	fresh, cancel := context.WithTimeout(ctx, 2*s.net.ElectionTimeout)
	defer cancel()
	_, unconfirmed := s.zero().Linearizable(fresh)
	s.askAll(ctx)
	list := &serversv1.ListServersResponse{Shards: uint32(s.zero().Stale().Shards()), Majority: unconfirmed == nil}
	own, known := s.ownHealth(), s.mesh.Known()
	newest := slices.Clone(own.GetCommitted())
	for _, k := range known {
		for i := range min(len(newest), len(k.Committed)) {
			newest[i] = max(newest[i], k.Committed[i])
		}
	}
	for _, r := range s.records(unconfirmed == nil) {
		heard, committed := s.health.of(r.GetId()), known[r.GetId()].Committed
		h := &serversv1.ServerHealth{Record: r, Reachable: heard.answered, Trouble: heard.trouble}
		if r.GetId() == s.mesh.Self() {
			h.Self, h.Reachable, h.Trouble, committed = true, true, own.GetTrouble(), own.GetCommitted()
		}
		for i, g := range s.groups()[:len(newest)] {
			if h.Behind += newest[i]; i < len(committed) {
				h.Behind -= committed[i]
			}
			if g.Leader() == r.GetId() {
				h.Leads = append(h.Leads, uint32(i))
			}
			list.Majority = list.Majority && g.Leader() != ""
		}
		list.Servers = append(list.Servers, h)
	}
	return list, nil
}

// records returns the servers of the layout. If the layout may be stale, as after a start without a majority, it adds
// the other known servers.
func (s *Server) records(newest bool) []*mobulav1.ServerRecord {
	l, known := s.layout(), s.mesh.Known()
	records := slices.Clone(l.GetServers())
	if recordOf(l, s.mesh.Self()) == nil {
		records = append(records, s.record(voting))
	}
	for _, server := range slices.Sorted(maps.Keys(known)) {
		if !newest && recordOf(l, server) == nil {
			records = append(records, &mobulav1.ServerRecord{Id: server, Address: known[server].Address})
		}
	}
	return records
}

// RemoveServer takes a server out of all shards.
func (v serversService) RemoveServer(
	ctx context.Context, r *serversv1.RemoveServerRequest,
) (*serversv1.RemoveServerResponse, error) {
	s := v.s
	s.askAll(ctx)
	var out *mobulav1.ServerRecord
	err := s.router.Edit(ctx, func(l *mobulav1.Layout) (err error) {
		if !slices.Contains(l.GetRemoved(), out.GetId()) {
			out, err = s.removeServer(l, r.GetServer())
		}
		return err
	})
	if err == nil {
		err = s.awaitChange(ctx, func() bool { return s.removed(out.GetId()) })
	}
	if err != nil && (out.GetId() != s.mesh.Self() || !errors.Is(s.Err(), ErrRemoved)) {
		return nil, service.Status(err)
	}
	return &serversv1.RemoveServerResponse{Server: out}, nil
}

// removeServer marks a server as leaving, if the control plane can continue without it.
func (s *Server) removeServer(l *mobulav1.Layout, server string) (*mobulav1.ServerRecord, error) {
	i := slices.IndexFunc(l.GetServers(), func(r *mobulav1.ServerRecord) bool {
		return server != "" && (server == r.GetId() || server == r.GetName() || server == r.GetAddress())
	})
	if i < 0 {
		return nil, status.Errorf(codes.NotFound, "no server of the control plane has the id, name or address %.256q",
			server)
	}
	out, voters := l.GetServers()[i], withStatus(l, voting)
	answers := func(server string) bool { return server == s.mesh.Self() || s.health.of(server).answered }
	switch {
	case out.GetStatus() != voting:
	case len(voters) == 1:
		return nil, status.Error(codes.FailedPrecondition, "it is the last server of the control plane")
	case !majorityWithout(voters, out.GetId(), answers):
		return nil, status.Errorf(codes.FailedPrecondition,
			"without that server no majority would answer%s: remove or start the missing ones first", s.silent())
	}
	out.Status = leaving
	return out, nil
}

// awaitChange waits for the reconcilers, as long as there is a majority.
func (s *Server) awaitChange(ctx context.Context, done func() bool) error {
	s.wake.Fire()
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	var lost error
	err := s.await(ctx, func() bool {
		lost = s.unavailable()
		return done() || lost != nil
	})
	if done() {
		return nil
	}
	return fmt.Errorf("the change is recorded and continues, but has not finished: %w", cmp.Or(err, lost))
}

// SetShards raises the number of shards.
func (v serversService) SetShards(
	ctx context.Context, r *serversv1.SetShardsRequest,
) (*serversv1.SetShardsResponse, error) {
	if n := r.GetShards(); n == 0 || n > MaxShards {
		return nil, status.Errorf(codes.InvalidArgument, "%d shards were requested; want 1 to %d", n, MaxShards)
	}
	if err := v.s.raiseShards(ctx, int(r.GetShards())); err != nil {
		return nil, service.Status(err)
	}
	if have := v.s.zero().Stale().Shards(); have > int(r.GetShards()) {
		return nil, status.Errorf(codes.FailedPrecondition,
			"the control plane has %d shards, and their number cannot be lowered to %d", have, r.GetShards())
	}
	return new(serversv1.SetShardsResponse), nil
}

// raiseShards increases the number of shards to at least shards, and waits until all of them serve.
func (s *Server) raiseShards(ctx context.Context, shards int) error {
	wanted := 0
	err := s.router.Edit(ctx, func(l *mobulav1.Layout) error {
		founders := withStatus(l, voting)
		if len(founders) == 0 {
			founders = []string{s.mesh.Self()}
		}
		addShards(l, shards, founders)
		wanted = 1 + len(l.GetShards())
		return nil
	})
	if err != nil {
		return err
	}
	return s.awaitChange(ctx, func() bool { return s.zero().Stale().Shards() >= wanted })
}

func addShards(l *mobulav1.Layout, shards int, founders []string) {
	for 1+len(l.GetShards()) < shards {
		l.Shards = append(l.Shards, &mobulav1.ShardRecord{Founders: founders})
	}
}

// Backup streams a backup.
func (v serversService) Backup(
	_ *serversv1.BackupRequest, stream grpc.ServerStreamingServer[serversv1.BackupResponse],
) error {
	return service.Status(v.s.Backup(stream.Context(), pieces{stream}))
}

// pieces sends each write as a message. A backup is written in pieces no larger than a frame.
type pieces struct {
	stream grpc.ServerStreamingServer[serversv1.BackupResponse]
}

// Write implements io.Writer.
func (p pieces) Write(b []byte) (int, error) {
	if err := p.stream.Send(&serversv1.BackupResponse{Data: slices.Clone(b)}); err != nil {
		return 0, err
	}
	return len(b), nil
}

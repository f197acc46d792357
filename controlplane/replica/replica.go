// Package replica runs one server of a control plane that may have several servers and several shards. Every server has a replica of every
// shard, and answers every call.
//
// The layout, a record in shard 0, says which servers and shards there shall be. Joining, removing and raising the number of shards only
// edit it; the leaders of the shards then work towards it, a step at a time (keep.go). So whoever leads next goes on where another has stopped.
//
// The directory holds server.json (who the server is, and whom it knows), and a directory for each shard.
//
// Beside those of the shards, a server has two goroutines: one asks the others how they are (health.go), and one keeps the layout. Both rest
// while the server is alone. No mutex is held while another is taken, but for that of the file.
package replica

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/mobula-dev/mobula/controlplane/group"
	"github.com/mobula-dev/mobula/controlplane/members"
	"github.com/mobula-dev/mobula/controlplane/peer"
	"github.com/mobula-dev/mobula/controlplane/router"
	"github.com/mobula-dev/mobula/controlplane/service"
	"github.com/mobula-dev/mobula/controlplane/shard"
	serversv1 "github.com/mobula-dev/mobula/gen/mobula/servers/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Why a server cannot go on with its directory. After each of them it can join as a new server: see SetAside.
var (
	// ErrRemoved says that the cluster has removed or replaced the server.
	ErrRemoved = peer.ErrRemoved
	// ErrOldDirectory says that the directory lacks what the server once had.
	ErrOldDirectory = peer.ErrOldDirectory
	// ErrTwin says that another process is this server.
	ErrTwin = peer.ErrTwin
	// ErrOtherCluster says that the servers to join are not those of the directory.
	ErrOtherCluster = peer.ErrOtherCluster
	// ErrDamaged says that something in the directory cannot be read as it was written.
	ErrDamaged = shard.ErrDamaged
)

// closeTimeout bounds Close; a shard gives up after six seconds.
const closeTimeout = 10 * time.Second

// Server is a running server. Its methods may be called from any goroutine.
type Server struct {
	cfg     Config
	net     Network
	dir     *directory
	mesh    *peer.Mesh
	set     atomic.Pointer[shardSet] // Only grows; written by Open and then by the keeper.
	changed shard.Signal
	router  *router.Router
	members *members.Members
	handler *service.Handler
	health  healthBook
	wake    shard.Signal // Ends the rest of the two goroutines.
	backing atomic.Bool  // Whether a backup is being written.

	failed    context.Context // Ends, with the reason, when the server must.
	fail      context.CancelCauseFunc
	running   context.Context // Ends then too, and when Close begins.
	stop      context.CancelCauseFunc
	wg        sync.WaitGroup
	closeOnce sync.Once
	closeErr  error
}

// shardSet is the open shards, as each of their users wants them.
type shardSet struct {
	groups []*group.Group
	routed []router.Shard
	local  []*shard.Shard
}

// Open starts a server. One that is alone serves when Open returns. One of several, or one that is to join, waits for nobody: have ServePeer
// called, and then call Ready.
func Open(ctx context.Context, cfg Config) (*Server, error) {
	cfg, network, err := cfg.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("open control plane: %w", err)
	}
	s := &Server{cfg: cfg, net: network}
	if s.dir, err = openDirectory(cfg.Config, len(network.Join) > 0); err != nil {
		return nil, fmt.Errorf("open control plane: %w", err)
	}
	s.failed, s.fail = context.WithCancelCause(context.Background())
	s.running, s.stop = context.WithCancelCause(s.failed)
	s.set.Store(new(shardSet))
	s.mesh = peer.New(peer.Config{
		Server: s.dir.read().Server, Address: network.Address, Timeout: network.ElectionTimeout, Dial: network.Dial,
		Handle: s.handle, Logged: s.logged, Removed: s.removed, Refused: s.giveUp,
	})
	if err := s.open(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("open control plane: %w", err), s.Close())
	}
	return s, nil
}

func (s *Server) open(ctx context.Context) error {
	file := s.dir.read()
	for server, known := range file.Peers {
		s.mesh.Meet(server, known)
	}
	var founders []string
	if !file.Joining {
		founders = []string{file.Server}
	}
	for range max(1, file.Shards) {
		if err := s.openShard(ctx, founders); err != nil {
			return err
		}
	}
	alone := s.zero().Leads() && len(s.layout().GetServers()) <= 1
	if !alone && s.cfg.Network == nil {
		return fmt.Errorf("%w: the server needs an address at which the others reach it", shard.ErrNotAlone)
	}
	s.router = router.New(func() []router.Shard { return s.set.Load().routed }, s.zero().Patience())
	s.members = members.Open(s.zero().Local(), s.cfg.Lease, s.cfg.Logger)
	s.handler = service.New(store{s.router, s}, s.members, s.cfg.MaxStreams)
	s.mesh.Start(file.Cluster)
	s.wg.Go(s.watchHealth)
	s.wg.Go(newKeeper(s).run)
	if !alone {
		return nil
	}
	return plain(s.settle(ctx))
}

// openShard opens the next shard. The file counts it before other servers can hear of it.
func (s *Server) openShard(ctx context.Context, founders []string) error {
	old := s.set.Load()
	cfg := s.cfg.Shard(len(old.groups))
	cfg.Limits, cfg.Changed, cfg.Fault = nil, &s.changed, s.cfg.DiskFault // Limits are set when there is a majority.
	if s.cfg.adjust != nil {
		s.cfg.adjust(&cfg)
	}
	g, err := group.Open(ctx, group.Config{Shard: cfg, Mesh: s.mesh, Founders: founders, ElectionTimeout: s.net.ElectionTimeout, Silent: s.silent})
	if err != nil {
		return err
	}
	if file := s.dir.read(); file.Shards == 0 && !file.Joining && !g.Alone() {
		return errors.Join(&shard.CorruptError{Path: filepath.Join(s.cfg.Dir, serverName), Err: errors.New("it is missing")}, g.Close())
	}
	if err := s.dir.update(func(f *serverFile) { f.Shards = max(f.Shards, len(old.groups)+1) }); err != nil {
		return errors.Join(err, g.Close())
	}
	s.set.Store(&shardSet{append(slices.Clip(old.groups), g), append(slices.Clip(old.routed), g), append(slices.Clip(old.local), g.Local())})
	return nil
}

func (s *Server) groups() []*group.Group { return s.set.Load().groups }

func (s *Server) zero() *group.Group { return s.groups()[0] }

// layout returns the layout as this server has it. After a start that may be an old one, until there is a leader.
func (s *Server) layout() *mobulav1.Layout { return s.zero().Stale().Layout() }

func (s *Server) removed(server string) bool { return slices.Contains(s.layout().GetRemoved(), server) }

func (s *Server) logged() (last []uint64) {
	for _, g := range s.groups() {
		last = append(last, g.Local().Raft().LastIndex())
	}
	return last
}

// Register makes a gRPC server serve ControlPlaneService and ServersService. Call it before that server starts.
func (s *Server) Register(r grpc.ServiceRegistrar) {
	mobulav1.RegisterControlPlaneServiceServer(r, s.controlService())
	serversv1.RegisterServersServiceServer(r, serversService{s: s})
}

// ServePeer serves a connection that another server has dialled until it ends, and closes it. Whoever is at the other end can overwrite
// everything: it must have proved that it is a server of the control plane.
func (s *Server) ServePeer(c net.Conn) { s.mesh.Serve(c) }

// Led reports whether this server knows a leader of shard 0 at the moment.
func (s *Server) Led() bool { return s.zero().Leader() != "" }

// Addresses returns those of all servers that this one knows, its own included, sorted. It needs no majority.
func (s *Server) Addresses() []string {
	return slices.Compact(slices.Sorted(slices.Values(append(addresses(s.mesh.Known()), s.net.Address))))
}

// Failed returns a channel that is closed when the server has stopped taking part, and must be closed.
func (s *Server) Failed() <-chan struct{} { return s.failed.Done() }

// Err says why the server has failed; nil if it has not.
func (s *Server) Err() error { return context.Cause(s.failed) }

// giveUp has the server fail.
func (s *Server) giveUp(why error) {
	s.fail(why)
	s.mesh.Stop()
	s.changed.Fire()
}

// Close hands the server's leads over and stops it. It may be called more than once, and gives up after some seconds if the disk hangs.
func (s *Server) Close() error {
	s.closeOnce.Do(func() {
		done := make(chan error, 1)
		go func() { done <- s.shutdown() }() // It ends when the disk answers.
		select {
		case s.closeErr = <-done:
		case <-time.After(closeTimeout + s.net.ElectionTimeout):
			s.mesh.Stop()
			s.closeErr = fmt.Errorf("close control plane: %w", shard.ErrDiskStalled)
		}
	})
	return s.closeErr
}

func (s *Server) shutdown() error {
	s.stop(shard.ErrClosed)
	s.wg.Wait()
	if s.members != nil {
		s.members.Close()
	}
	errs := make([]error, len(s.groups()))
	var wg sync.WaitGroup
	for _, g := range s.groups() {
		wg.Go(func() { s.retire(g) })
	}
	wg.Wait()
	s.mesh.Close()
	for i, g := range s.groups() {
		wg.Go(func() { errs[i] = g.Close() })
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return err // The disk hangs, and the directory stays locked.
	}
	s.rememberPeers()
	return s.dir.close()
}

// retire hands the lead of a shard over, and stays for the election.
func (s *Server) retire(g *group.Group) {
	heir := g.Heir(s.health.fit)
	if !g.Leads() || heir == "" || g.Stalled() || s.Err() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(s.failed, s.net.ElectionTimeout)
	defer cancel()
	if g.HandOver(ctx, heir) == nil {
		_ = g.WithLeader(ctx, func(context.Context, string) error { return nil }) // Otherwise the others elect one later.
	}
}

// rest waits for a while, or for as long as the server is alone with nothing to do, unless it is woken. It reports whether the server still runs.
func (s *Server) rest(woken <-chan struct{}, d time.Duration) bool {
	var due <-chan time.Time
	if len(s.mesh.Known()) > 0 || len(s.layout().GetServers()) > 1 || len(s.layout().GetShards()) > 0 {
		due = time.After(d)
	}
	select {
	case <-due:
	case <-woken:
	case <-s.running.Done():
	}
	return s.running.Err() == nil
}

// await polls until something holds.
func (s *Server) await(ctx context.Context, holds func() bool) error {
	for pause := time.Millisecond; !holds(); pause = min(2*pause, s.net.ElectionTimeout/20) {
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-s.running.Done():
			return context.Cause(s.running)
		}
	}
	return nil
}

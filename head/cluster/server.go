package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/controlplane/replica"
	clusterv1 "github.com/mobula-dev/mobula/gen/mobula/cluster/v1"
	serversv1 "github.com/mobula-dev/mobula/gen/mobula/servers/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/head/authority"
	"github.com/mobula-dev/mobula/head/link"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/service"
)

const (
	// majorityWait is how long a server that starts again waits for the others, before it starts its node without them: they may be started after it.
	majorityWait = 2 * time.Second
	// catchUpWait is that for a new server, which goes on catching up afterwards. A node that is detached must be ready within a minute.
	catchUpWait = 40 * time.Second
	// lookTimeout bounds finding out whether a node runs at an address.
	lookTimeout = time.Second
)

// server is what a node has that runs the control plane, and its members have not.
type server struct {
	mobulav1.UnimplementedClusterServiceServer
	clusterv1.UnimplementedAccessServiceServer
	cluster   *cluster
	authority *authority.Authority
	control   *replica.Server
	rpc       *rpcServer
	token     authority.Token // that the cluster was founded with
	invites   bool            // that token is known to be valid
	fresh     bool            // the server has yet to get what the others know
}

// openServer opens the control plane. A server that has been one before needs no token, and none of the others.
func (c *cluster) openServer(ctx context.Context, cfg replica.Config) (err error) {
	if err := c.prepareDirectory(ctx, cfg.Dir); err != nil {
		return err
	}
	s := &server{cluster: c, fresh: len(c.known.Servers) > 0 && !exists(cfg.Dir)}
	if err := s.identify(); err != nil {
		return err
	}
	if err := c.refuseCopy(ctx, cfg.Dir); err != nil {
		return err
	}
	if err := c.listen(ctx, cmp.Or(c.cfg.Listen, hostOf(c.known.Listen))); err != nil {
		return err
	}
	c.entrance, c.known.Listen, c.known.Advertised = c.address, c.listener.Addr().String(), c.address
	cfg.Lease = lease + margin
	cfg.Network = &replica.Network{Name: c.id.String(), Address: c.address, Dial: c.identity.DialServer, Join: c.known.Servers}
	s.control, err = replica.Open(ctx, cfg)
	if errors.Is(err, replica.ErrDamaged) && len(c.known.Servers) > 1 { // one other alone is no majority that could take it in
		if err := c.setAside(cfg.Dir, err.Error()); err != nil {
			return err
		}
		s.fresh = true
		s.control, err = replica.Open(ctx, cfg)
	}
	if err == nil {
		c.server = s
	}
	return err
}

// prepareDirectory has a node join that is to be a server for the first time.
func (c *cluster) prepareDirectory(ctx context.Context, control string) error {
	switch {
	case exists(c.path(authorityName)) && c.known.Listen != "":
		return nil
	case exists(c.path(authorityName)):
		c.known.Servers = replica.Peers(control)
		return nil
	case len(replica.Peers(control)) > 0:
		return fmt.Errorf("the directory is that of one of several servers, and lacks the file %q: copy it from another", authorityName)
	case c.cfg.Join == nil:
		c.known = addresses{} // a new cluster begins
		return nil
	}
	token, err := authority.ParseToken(c.cfg.Join.Token)
	if err != nil {
		return err
	}
	if err := c.join(ctx, token); err != nil {
		return err
	}
	return c.enlist(ctx, token, control)
}

// identify reads the authority of the cluster, or makes it, and gives the node the certificate of a server.
func (s *server) identify() (err error) {
	c := s.cluster
	if s.authority, err = readAuthority(c.path(authorityName)); err != nil {
		return err
	}
	if s.token, err = readJoinToken(c.path(joinTokenName), s.authority); err != nil {
		return err
	}
	if c.cfg.Join != nil && c.cfg.Join.Token != "" {
		given, err := authority.ParseToken(c.cfg.Join.Token)
		if err != nil {
			return err
		}
		if given.Authority != s.token.Authority {
			return errors.New("the directory is that of a server of another cluster: join in an empty one")
		}
	}
	key, request, err := newRequest()
	if err != nil {
		return err
	}
	certificate, err := c.issue(s.authority, request, c.id, true)
	if err != nil {
		return err
	}
	c.identity, err = link.NewIdentity(c.id, key, certificate, s.authority.Certificate())
	return err
}

// anew ends the errors of a server whose directory is of no more use.
const anew = "to be a server of the cluster, join with --control in an empty directory"

// refuseCopy refuses copies of a directory before they do harm: that of a server that runs, and that of one that was the only one when it was made.
func (c *cluster) refuseCopy(ctx context.Context, control string) error {
	if c.runsAt(ctx, c.id, c.known.Advertised) {
		return fmt.Errorf("server %v runs already at %s, and this directory is a copy of its own: %s", c.id, c.known.Advertised, anew)
	}
	if c.cfg.Join == nil || len(c.known.Servers) > 0 || len(replica.Peers(control)) > 0 {
		return nil
	}
	for _, address := range c.given() {
		if nc, err := c.identity.DialControl(ctx, address); err == nil {
			return errors.Join(fmt.Errorf("the directory is an old one that does not know the server at %s: %s", address, anew), nc.Close())
		}
	}
	return nil
}

// runsAt reports whether a node answers at an address.
func (c *cluster) runsAt(ctx context.Context, node id.Node, address string) bool {
	if address == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	nc, err := c.identity.Dial(ctx, node, address, service.ProtocolState)
	if err == nil {
		_ = nc.Close() // the handshake has told
	}
	return err == nil
}

// setAside makes room for what the other servers know.
func (c *cluster) setAside(control, why string) error {
	to, err := replica.SetAside(control)
	if err == nil {
		c.log.Warn("the control plane's data here are set aside, and taken from the other servers", "reason", why, "directory", to)
	}
	return err
}

// Register adds the services of a server.
func (s *server) Register(r grpc.ServiceRegistrar) {
	s.control.Register(r)
	mobulav1.RegisterClusterServiceServer(r, s)
	clusterv1.RegisterAccessServiceServer(r, s)
}

// start waits for a while until the server has its place among the others, and reports whether it has.
func (s *server) start(ctx context.Context) (led bool, err error) {
	c, wait := s.cluster, catchUpWait
	if !s.fresh && len(s.control.Addresses()) > 1 {
		wait = majorityWait
	}
	ready := make(chan error, 1)
	c.running.Go(func() { s.watch(ready) })
	select {
	case err := <-ready:
		if err != nil {
			return false, err
		}
	case <-ctx.Done():
		return false, context.Cause(ctx)
	case <-time.After(wait):
		c.log.Warn("this server waits for a majority of the others; its node starts meanwhile", "servers", c.known.Servers)
		c.learn(append([]string{c.address}, c.known.Servers...))
		return false, nil
	}
	c.learn(s.control.Addresses())
	if s.fresh {
		s.awaitKnown(ctx)
	}
	if len(s.control.Addresses()) == 1 {
		if err := s.keepFirstToken(ctx); err != nil {
			return false, fmt.Errorf("record the join token: %w", err)
		}
	}
	_, err = s.checkToken(ctx, s.token.Secret[:])
	s.invites = err == nil
	return true, nil
}

// watch tells when the server is ready, and ends the node when the server has failed.
func (s *server) watch(ready chan<- error) {
	c := s.cluster
	err := advise(s.control.Ready(c.ctx))
	if ready <- err; err == nil {
		select {
		case <-s.control.Failed():
			err = advise(s.control.Err())
		case <-c.ctx.Done():
		}
	}
	if c.awaitServed(c.ctx) == nil && c.ctx.Err() == nil {
		c.lose(err)
	}
}

// advise adds what to do to why a server has failed.
func advise(err error) error {
	for _, final := range []error{replica.ErrRemoved, replica.ErrOldDirectory, replica.ErrTwin, replica.ErrOtherCluster} {
		if errors.Is(err, final) {
			return fmt.Errorf("%w; %s", err, anew)
		}
	}
	return err
}

// awaitKnown waits until all nodes have had a beat, whose answer names this server: once it says that it is ready, another may be lost.
func (s *server) awaitKnown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 3*beatEvery)
	defer cancel()
	for began := time.Now(); ctx.Err() == nil; time.Sleep(beatSoon) {
		waited := time.Since(began)
		got, err := s.cluster.records.GetLoads(ctx, new(mobulav1.GetLoadsRequest))
		behind := func(l *mobulav1.NodeLoad) bool { return time.Duration(l.GetAgeNs()) > waited }
		if err == nil && len(got.GetLoads()) > 0 && !slices.ContainsFunc(got.GetLoads(), behind) {
			return
		}
	}
}

// dispensable says why the cluster cannot go on without this server, or nil.
func (s *server) dispensable(ctx context.Context) error {
	got, err := serversv1.NewServersServiceClient(s.cluster.control).ListServers(ctx, new(serversv1.ListServersRequest))
	if err != nil {
		return errors.New(status.Convert(err).Message())
	}
	all, others := len(got.GetServers()), 0
	for _, other := range got.GetServers() {
		if r := other.GetRecord(); other.GetReachable() && r.GetStatus() == mobulav1.ServerStatus_SERVER_STATUS_VOTING && r.GetAddress() != s.cluster.address {
			others++
		}
	}
	switch {
	case all < 2:
		return errors.New(`this node keeps what its cluster knows, and cannot leave it: "mobula down" ends both`)
	case others <= all/2:
		return fmt.Errorf(`without this server %d of %d would answer, which is no majority: see "mobula controlplane servers"`, others, all)
	}
	return nil
}

// Probe implements clusterv1.AccessServiceServer.
func (s *server) Probe(context.Context, *clusterv1.ProbeRequest) (*clusterv1.ProbeResponse, error) {
	return &clusterv1.ProbeResponse{Led: s.control.Led(), Servers: s.control.Addresses()}, nil
}

package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/agent/authority"
	"github.com/mobula-dev/mobula/agent/heartbeat"
	"github.com/mobula-dev/mobula/agent/transport"
	"github.com/mobula-dev/mobula/controlplane/replica"
	clusterv1 "github.com/mobula-dev/mobula/gen/mobula/cluster/v1"
	serversv1 "github.com/mobula-dev/mobula/gen/mobula/servers/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/lease"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

const (
	// majorityWait is how long a restarted server waits for the other servers before it starts its node without them.
	// They may be started later.
	majorityWait = 2 * time.Second
	// catchUpWait is the same limit for a new server, which continues to catch up afterwards. A detached node must be
	// ready within a minute.
	catchUpWait = 40 * time.Second
	// lookTimeout limits the check whether a node is running at an address.
	lookTimeout = time.Second
)

// server holds the state that only a node with a control plane has.
type server struct {
	mobulav1.UnimplementedClusterServiceServer
	clusterv1.UnimplementedAccessServiceServer
	cluster    *cluster
	authority  *authority.Authority
	control    *replica.Server
	rpc        *rpcServer
	token      authority.Token // the cluster's first join token
	tokenValid bool            // token is known to be valid
	fresh      bool            // the server has yet to receive the other servers' data
}

// openServer opens the control plane. A server that restarts needs neither a token nor the other servers to do so.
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
	if err := c.checkServerVersions(ctx); err != nil {
		return err
	}
	if c.listener == nil { // An initial server listens while it waits for the others.
		if err := listenAsServer(ctx, c); err != nil {
			return err
		}
	}
	c.firstServer, c.known.Listen, c.known.Advertised = c.address, c.listener.Addr().String(), c.address
	c.lease = firstLease(c.cfg.Lease, c.lease, c.known.Lease)
	c.known.Lease, cfg.Lease = c.lease, lease.Shortest+lease.Margin
	cfg.Network = &replica.Network{
		Name: c.id.String(), Address: c.address, Dial: c.identity.DialServer, Join: c.known.Servers,
	}
	s.control, err = replica.Open(ctx, cfg)
	// A single other server is not a quorum and could not add this one again.
	if errors.Is(err, replica.ErrDamaged) && len(c.known.Servers) > 1 {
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

// prepareDirectory joins the cluster if the node is becoming a server for the first time.
func (c *cluster) prepareDirectory(ctx context.Context, control string) error {
	switch {
	case exists(c.path(authorityName)) && c.known.Listen != "":
		return nil
	case exists(c.path(authorityName)):
		c.known.Servers = replica.Peers(control)
		return nil
	case len(replica.Peers(control)) > 0:
		return fmt.Errorf(
			"the directory belongs to one of several servers, but lacks the file %q: copy it from another server",
			authorityName,
		)
	case len(c.cfg.Servers) > 0:
		return c.formCluster(ctx, control)
	case c.cfg.Join == nil:
		c.known = addresses{} // This is a new cluster.
		return nil
	case c.cfg.Join.Token == "" && c.cfg.ServerSecret != "":
		return c.keepTrying(ctx, func() error { return c.acceptInvitation(ctx, c.askServers(ctx, c.given()), control) })
	}
	token, err := authority.ParseToken(c.cfg.Join.Token)
	if err != nil {
		return err
	}
	if err := c.keepTrying(ctx, func() error { return c.join(ctx, c.given(), credential{token: token}) }); err != nil {
		return err
	}
	return c.enlist(ctx, token, control)
}

// identify reads or creates the cluster's certificate authority, and issues the node a server certificate.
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
			return errors.New("the directory belongs to a server of another cluster: join in an empty directory")
		}
	}
	if c.exitToken, err = newExitToken(s.authority, c.id, c.ref.GetEpoch()); err != nil {
		return err
	}
	c.identity, err = c.serverIdentity(s.authority)
	return err
}

// serverIdentity creates a key, and a server certificate for it.
func (c *cluster) serverIdentity(a *authority.Authority) (*transport.Identity, error) {
	key, request, err := newRequest()
	if err != nil {
		return nil, err
	}
	certificate, err := c.issue(a, request, c.id, true)
	if err != nil {
		return nil, err
	}
	return transport.NewIdentity(c.id, key, certificate, a.Certificate())
}

// rejoinAdvice is appended to the errors of a server whose directory can no longer be used.
const rejoinAdvice = "to be a server of the cluster, join with --control in an empty directory"

// refuseCopy rejects a copied directory before it can do harm. It detects a copy of a running server's directory, and a
// copy that was made while the server was the only one.
func (c *cluster) refuseCopy(ctx context.Context, control string) error {
	if c.runsAt(ctx, c.id, c.known.Advertised) {
		return fmt.Errorf("server %v is already running at %s, and this directory is a copy of its directory: %s",
			c.id, c.known.Advertised, rejoinAdvice)
	}
	if c.cfg.Join == nil || len(c.known.Servers) > 0 || len(replica.Peers(control)) > 0 {
		return nil
	}
	for _, address := range c.given() {
		if nc, err := c.identity.DialControl(ctx, address); err == nil {
			return errors.Join(fmt.Errorf("the directory is outdated and does not know the server at %s: %s", address,
				rejoinAdvice), nc.Close())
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
	nc, err := c.identity.Dial(ctx, node, address, kernel.ProtocolState)
	if err == nil {
		_ = nc.Close() // The handshake was enough.
	}
	return err == nil
}

// setAside moves the local control plane data away, so that the server can receive it from the other servers.
func (c *cluster) setAside(control, why string) error {
	to, err := replica.SetAside(control)
	if err == nil {
		c.log.Warn("moved the local control plane data aside; it will be copied from the other servers", "reason",
			why, "directory", to)
	}
	return err
}

// Register adds the services of a server.
func (s *server) Register(r grpc.ServiceRegistrar) {
	s.control.Register(r)
	mobulav1.RegisterClusterServiceServer(r, s)
	clusterv1.RegisterAccessServiceServer(r, s)
}

// start waits a limited time for the server to become ready in its cluster, and reports whether it did.
func (s *server) start(ctx context.Context) (hasLeader bool, err error) {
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
		c.log.Warn("this server waits for a majority of the others; its node starts meanwhile",
			"servers", c.known.Servers)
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
	s.tokenValid = err == nil
	return true, nil
}

// watch sends the result of the server's start to ready, and stops the node if the server fails later.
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

// advise adds advice to the error of a failed server.
func advise(err error) error {
	for _, final := range []error{
		replica.ErrRemoved, replica.ErrOldDirectory, replica.ErrDuplicate, replica.ErrOtherCluster,
	} {
		if errors.Is(err, final) {
			return fmt.Errorf("%w; %s", err, rejoinAdvice)
		}
	}
	return err
}

// awaitKnown waits until every node has sent a heartbeat, whose response names this server. Once this server reports
// that it is ready, the cluster must survive the loss of another server.
func (s *server) awaitKnown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 3*heartbeat.Interval)
	defer cancel()
	for began := time.Now(); ctx.Err() == nil; time.Sleep(heartbeat.Interval / 20) {
		waited := time.Since(began)
		got, err := s.cluster.records.GetLoads(ctx, new(mobulav1.GetLoadsRequest))
		behind := func(l *mobulav1.NodeLoad) bool { return time.Duration(l.GetAgeNs()) > waited }
		if err == nil && len(got.GetLoads()) > 0 && !slices.ContainsFunc(got.GetLoads(), behind) {
			return
		}
	}
}

// canLeave returns an error if the cluster cannot continue without this server.
func (s *server) canLeave(ctx context.Context) error {
	got, err := serversv1.NewServersServiceClient(s.cluster.control).ListServers(ctx, new(serversv1.ListServersRequest))
	if err != nil {
		return errors.New(status.Convert(err).Message())
	}
	all, others := len(got.GetServers()), 0
	for _, other := range got.GetServers() {
		if r := other.GetRecord(); other.GetReachable() &&
			r.GetStatus() == mobulav1.ServerStatus_SERVER_STATUS_VOTING && r.GetAddress() != s.cluster.address {
			others++
		}
	}
	switch {
	case all < 2:
		return errors.New(`this node is the only server of its cluster and cannot leave it: "mobula down" stops both`)
	case others <= all/2:
		return fmt.Errorf(
			`without this server %d of %d would answer, which is not a majority: see "mobula controlplane servers"`,
			others, all,
		)
	}
	return nil
}

// Probe implements clusterv1.AccessServiceServer.
func (s *server) Probe(ctx context.Context, r *clusterv1.ProbeRequest) (_ *clusterv1.ProbeResponse, err error) {
	answer := &clusterv1.ProbeResponse{
		Led: s.control.HasLeader(), Servers: s.control.Addresses(), LeaseNs: s.cluster.lease.Nanoseconds(),
	}
	if node, ok := transport.Caller(ctx); ok && r.GetEpoch() > 0 {
		answer.ExitToken, err = newExitToken(s.authority, node, r.GetEpoch())
	}
	return answer, err
}

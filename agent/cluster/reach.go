package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/agent/transport"
	clusterv1 "github.com/mobula-dev/mobula/gen/mobula/cluster/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

const (
	// dialBackTimeout limits a call of DialBack. The server's own attempt fails after at most 15 seconds.
	dialBackTimeout = 20 * time.Second
	// addressMax is the longest address that the control plane stores, in bytes.
	addressMax = 256
)

// DialBack implements clusterv1.AccessServiceServer.
func (s *server) DialBack(ctx context.Context, r *clusterv1.DialBackRequest) (*clusterv1.DialBackResponse, error) {
	if _, _, err := net.SplitHostPort(r.GetAddress()); err != nil || len(r.GetAddress()) > addressMax {
		return nil, status.Errorf(codes.InvalidArgument, "%.100q is not HOST:PORT", r.GetAddress())
	}
	node, _ := transport.Caller(ctx)
	answer := new(clusterv1.DialBackResponse)
	if nc, err := s.cluster.identity.Dial(ctx, node, r.GetAddress(), kernel.ProtocolState); err != nil {
		answer.Failure = err.Error()
	} else {
		_ = nc.Close() // The handshake was enough.
	}
	return answer, nil
}

// listenAndCheck opens the port of a node that has just received its certificate, and has the server connect to it. The
// node has not registered yet, so a failure leaves no record in the cluster.
//
// If the user has chosen the address to advertise, a failure is only a warning. A load balancer or a DNS record may
// lead to a node only after that node is ready. It is also only a warning for a node that rejoins with a single
// attempt, and would otherwise exit.
func listenAndCheck(ctx context.Context, c *cluster) (err error) {
	if c.listener == nil {
		if err := c.listen(ctx, cmp.Or(c.cfg.Listen, hostOf(c.via.String()))); err != nil {
			return err
		}
	}
	tcp, ok := c.listener.(*net.TCPListener)
	if !ok || len(c.cfg.Servers) > 0 { // The port of an initial server is in use until that server has a cluster.
		return nil
	}
	protocols, ignore := []string{kernel.ProtocolState}, func(*transport.Conn) {}
	port := &lentPort{
		tcp, transport.Serve(lentListener{tcp}, c.identity, protocols, ignore, slog.New(slog.DiscardHandler)),
	}
	defer func() { err = errors.Join(err, port.Close()) }()
	conn, err := c.connect(c.firstServer)
	if err != nil {
		return err
	}
	defer conn.Close() //nolint:errcheck // its calls are answered
	access := clusterv1.NewAccessServiceClient(conn)
	if c.cfg.Advertise == "" && (!c.cfg.Rejoining || c.cfg.JoinTimeout != 0) {
		if err := c.keepTrying(ctx, func() error { return askToDialBack(ctx, c, access) }); err != nil {
			return err
		}
	} else if err := askToDialBack(ctx, c, access); err != nil {
		c.warn("This node gets no work while " + err.Error() + ".")
	}
	warnOfLoopback(ctx, c, access)
	return nil
}

// askToDialBack returns an error if the server says that it cannot reach this node. A server that cannot check does not
// prevent a join.
func askToDialBack(ctx context.Context, c *cluster, access clusterv1.AccessServiceClient) error {
	ctx, cancel := context.WithTimeout(ctx, dialBackTimeout)
	defer cancel()
	answer, err := access.DialBack(ctx, &clusterv1.DialBackRequest{Address: c.address})
	if err != nil {
		c.log.Info("the server has not checked that this node can be reached", "address", c.address, "error", err)
	}
	if answer.GetFailure() == "" {
		return nil
	}
	return fmt.Errorf("the server at %s cannot reach this node at %s (%s). Open that TCP port, "+
		"or choose another address with --listen or "+
		"--advertise (--node-ip-address for ray start)", c.firstServer, c.address, answer.GetFailure())
}

// warnOfLoopback warns a node that has a loopback address in a cluster that expects other machines. The check by a
// server on the same machine does not find that.
func warnOfLoopback(ctx context.Context, c *cluster, access clusterv1.AccessServiceClient) {
	if !isLoopback(c.address) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	if answer, err := access.Probe(ctx, new(clusterv1.ProbeRequest)); err == nil &&
		!slices.ContainsFunc(answer.GetServers(), isLoopback) {
		c.warn(fmt.Sprintf("This node advertises %s, which other machines cannot reach. If the cluster has any, "+
			"choose another address.", c.address))
	}
}

func isLoopback(address string) bool {
	ip, err := netip.ParseAddr(hostOf(address))
	return err == nil && ip.IsLoopback() || strings.EqualFold(hostOf(address), "localhost")
}

// ownNameOnLoopback returns the loopback address to which a host resolves if it is this machine's name, as on Debian.
// Otherwise it returns "".
func ownNameOnLoopback(host string) string {
	own, err := os.Hostname()
	if err != nil || !isOwnName(host, own) {
		return ""
	}
	if at, err := net.ResolveTCPAddr("tcp", net.JoinHostPort(host, "0")); err == nil && at.IP.IsLoopback() {
		return at.IP.String()
	}
	return ""
}

// isOwnName reports whether a host is a machine's name, with or without its domain. "localhost" always means loopback.
func isOwnName(host, own string) bool {
	_, notIP := netip.ParseAddr(host)
	host, _, _ = strings.Cut(strings.ToLower(host), ".")
	own, _, _ = strings.Cut(strings.ToLower(own), ".")
	return notIP != nil && host == own && host != "localhost"
}

// listenAsServer opens the port of a server. Without an address from the user, it uses its previous one. If the machine
// no longer has that address, it uses the one from which it reaches another server.
func listenAsServer(ctx context.Context, c *cluster) error {
	previous := hostOf(c.known.Listen)
	err := c.listen(ctx, cmp.Or(c.cfg.Listen, previous))
	if !errors.Is(err, syscall.EADDRNOTAVAIL) {
		return err
	}
	gone := fmt.Errorf("%w; if the machine's address has changed, name the new one with --listen", err)
	if c.cfg.Listen != "" {
		return gone
	}
	return c.keepTrying(ctx, func() error {
		if c.listen(ctx, previous) == nil { // The machine may have been booting.
			return nil
		}
		for _, address := range slices.Concat(c.known.Servers, c.given()) {
			if nc, err := c.identity.DialControl(ctx, address); err == nil {
				c.via = nc.LocalAddr()
				_ = nc.Close() // The handshake was enough.
				c.warn(fmt.Sprintf("This machine no longer has the address %s, so the server moves to %s.", previous,
					hostOf(c.via.String())))
				return c.listen(ctx, hostOf(c.via.String()))
			}
		}
		return gone
	})
}

// warn keeps a warning for the user who starts the node. It is called only during Open.
func (c *cluster) warn(text string) {
	if !slices.Contains(c.warnings, text) {
		c.log.Warn("check the node's address", "warning", text)
		c.warnings = append(c.warnings, text)
	}
}

// Warnings implements agent.Cluster.
func (c *cluster) Warnings() []string { return c.warnings }

package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mobula-dev/mobula/agent/authority"
	"github.com/mobula-dev/mobula/agent/transport"
)

// The initial servers of a cluster all run the same command, with the same list of addresses. An empty directory does
// not tell a server whether the cluster is new or its own disk is. So it asks the others, and answers their questions
// meanwhile:
//
//   - If any of them has a cluster, the server joins that cluster.
//   - If it is the first in the list, and every other server says that it has no cluster, it creates one.
//   - Otherwise it asks again. A server that does not answer may have the cluster's only data.
//
// See docs/adr/0027-initial-servers.md.

// errOtherList says that two initial servers disagree about the list. Each could then be the first in its own list.
var errOtherList = errors.New("all initial servers need the same list, in the same order")

// initialServer describes an initial server that has no cluster.
type initialServer struct {
	// Address is the address that the server advertises, and Servers is its list.
	Address string   `json:"address"`
	Servers []string `json:"servers"`
}

// formCluster prepares the empty directory of an initial server. It returns when the server has joined a cluster, or
// may create one.
func (c *cluster) formCluster(ctx context.Context, control string) (err error) {
	if err := c.listen(ctx, c.cfg.Listen); err != nil {
		return err
	}
	self, err := newInitialServer(c.address, c.cfg.Servers)
	if err != nil {
		return err
	}
	var joining atomic.Bool
	port, err := c.serveWithoutCluster(func(context.Context) invitation {
		if joining.Load() {
			return invitation{Problem: "it is joining a cluster"}
		}
		return invitation{NoCluster: self}
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, port.Close()) }()
	c.log.Info("the directory is empty: asking the other initial servers for their cluster", "listen",
		c.listener.Addr().String())
	return c.keepTrying(ctx, func() error {
		joining.Store(false)
		answers := c.askServers(ctx, self.others())
		switch create, err := self.mayCreate(answers); {
		case err != nil:
			return err
		case create:
			c.log.Info("no initial server has a cluster: creating one")
			c.known = addresses{}
			return nil
		}
		joining.Store(slices.ContainsFunc(answers, func(a answer) bool { return a.Token != "" }))
		return c.acceptInvitation(ctx, answers, control)
	})
}

// newInitialServer checks that a list has an address exactly once, and no other address twice.
func newInitialServer(address string, list []string) (*initialServer, error) {
	self := &initialServer{Address: address}
	for _, text := range list {
		server := withPort(strings.TrimSpace(text))
		if hostOf(server) == "" || slices.Contains(self.Servers, server) {
			return nil, fmt.Errorf("the address %q of an initial server is empty or is given twice", text)
		}
		self.Servers = append(self.Servers, server)
	}
	if !slices.Contains(self.Servers, address) {
		return nil, fmt.Errorf(
			"this node advertises %s, which is not one of the initial servers (%s): set --advertise", address,
			strings.Join(self.Servers, ", "),
		)
	}
	return self, nil
}

func (s *initialServer) others() []string {
	return slices.DeleteFunc(slices.Clone(s.Servers), func(address string) bool { return address == s.Address })
}

// mayCreate reports whether the server may create a cluster, given the answers of all other initial servers.
func (s *initialServer) mayCreate(answers []answer) (bool, error) {
	create := s.Address == s.Servers[0]
	for _, a := range answers {
		switch other := a.NoCluster; {
		case other == nil || other.Address != a.address:
			// An outdated DNS record can lead to another server of the list.
			create = false
		case !slices.Equal(other.Servers, s.Servers):
			return false, fmt.Errorf("the server at %s has the list %s: %w", a.address,
				strings.Join(other.Servers, ","), errOtherList)
		}
	}
	return create, nil
}

// serveWithoutCluster answers other initial servers until the returned port is closed, which leaves the node's listener
// open. The port has a certificate that nobody trusts. It disconnects members, which then try again.
func (c *cluster) serveWithoutCluster(invite func(context.Context) invitation) (*lentPort, error) {
	temporary, err := authority.New(time.Now())
	if err != nil {
		return nil, err
	}
	identity, err := c.serverIdentity(temporary)
	if err != nil {
		return nil, err
	}
	tcp, ok := c.listener.(*net.TCPListener)
	if !ok {
		return nil, fmt.Errorf("%v is not a TCP address", c.listener.Addr())
	}
	protocols := []string{transport.ProtocolServerSecret, transport.ProtocolSecret}
	return &lentPort{tcp, transport.Serve(lentListener{tcp}, identity, protocols, func(nc *transport.Conn) {
		if nc.Protocol == transport.ProtocolServerSecret {
			c.answerServer(nc, invite)
		}
	}, c.log)}, nil
}

// lentPort is a port on a listener that outlives it.
type lentPort struct {
	listener *net.TCPListener
	port     *transport.Port
}

// Close closes the port's connections, and makes the listener usable again.
func (p *lentPort) Close() error {
	return errors.Join(p.port.Close(), p.listener.SetDeadline(time.Time{}))
}

// lentListener is a listener whose Close only stops Accept.
type lentListener struct{ *net.TCPListener }

// Accept implements net.Listener.
func (l lentListener) Accept() (net.Conn, error) {
	nc, err := l.TCPListener.Accept()
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = net.ErrClosed
	}
	return nc, err
}

// Close implements net.Listener.
func (l lentListener) Close() error { return l.SetDeadline(time.Unix(1, 0)) }

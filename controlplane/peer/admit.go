package peer

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mobula-dev/mobula/controlplane/state"
	peerv1 "github.com/mobula-dev/mobula/gen/mobula/peer/v1"
)

var errNotStarted = errors.New("the server has not joined a cluster yet")

// hello returns the message that identifies this server.
func (m *Mesh) hello() (*peerv1.Hello, error) {
	m.mu.Lock()
	cluster := m.cluster
	m.mu.Unlock()
	if cluster == "" {
		return nil, errNotStarted
	}
	return &peerv1.Hello{
		Protocol: protocol,
		Cluster:  cluster,
		Server:   m.cfg.Server,
		Process:  m.process,
		Address:  m.cfg.Address,
		Logged:   m.cfg.Logged(),
	}, nil
}

// check rejects a peer that is not a server of this cluster.
func (m *Mesh) check(mine, theirs *peerv1.Hello) error {
	switch {
	case theirs.GetProtocol() != protocol:
		return fmt.Errorf("one server speaks version %d of the protocol between servers, the other version %d",
			protocol, theirs.GetProtocol())
	case len(theirs.GetServer()) > state.MaxName || len(theirs.GetAddress()) > state.MaxName ||
		theirs.GetProcess() == 0:
		return errors.New("malformed hello")
	case m.cfg.Removed(theirs.GetServer()):
		// This comes before the cluster check, because a recovered cluster has a new id.
		return ErrRemoved
	case theirs.GetCluster() != mine.GetCluster():
		return ErrOtherCluster
	case theirs.GetServer() == mine.GetServer() && theirs.GetProcess() == m.process:
		return errors.New("the server has reached itself")
	case theirs.GetServer() == mine.GetServer():
		return fmt.Errorf("%w (it runs at %s)", ErrDuplicate, mine.GetAddress())
	}
	return nil
}

// checkDuplicate rejects a new process of a server while another process of that server still answers at the old
// address.
func (m *Mesh) checkDuplicate(ctx context.Context, theirs *peerv1.Hello) error {
	address := ""
	m.mu.Lock()
	if r := m.remotes[theirs.GetServer()]; r != nil && r.process != theirs.GetProcess() {
		address = r.Address
	}
	m.mu.Unlock()
	if address == "" {
		return nil
	}
	if there, err := m.Probe(ctx, address); err == nil && there.GetServer() == theirs.GetServer() &&
		there.GetProcess() != theirs.GetProcess() {
		return fmt.Errorf("%w (it runs at %s)", ErrDuplicate, address)
	}
	return nil
}

// admit accepts a process as the current process of its server, unless its log lacks entries that the server once had.
func (m *Mesh) admit(theirs *peerv1.Hello) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.enter(theirs.GetServer())
	if r == nil {
		return fmt.Errorf("the limit of %d known servers is reached", maxKnown)
	}
	logged := make([]uint64, len(r.Committed))
	copy(logged, theirs.GetLogged())
	for shard, had := range r.Committed {
		// The hello of a known process may be older than its last health report.
		if logged[shard] < had && r.process != theirs.GetProcess() {
			return fmt.Errorf("%w (the log of shard %d ends at entry %d, and has reached %d)", ErrOldDirectory,
				shard, logged[shard], had)
		}
	}
	r.process, r.Address = theirs.GetProcess(), theirs.GetAddress()
	r.own, r.heard = r.Address, time.Now()
	return nil
}

// speaksFor reports whether a process is still the admitted process of its server. If it is, its own address replaces a
// suggested one.
func (m *Mesh) speaksFor(server string, process uint64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.remotes[server]
	if r == nil || r.process != process {
		return false
	}
	if r.suggested {
		r.Address, r.suggested = r.own, false
	}
	r.heard = time.Now()
	return true
}

// Probe asks which server is at an address. It works before Start.
func (m *Mesh) Probe(ctx context.Context, address string) (*peerv1.Hello, error) {
	ctx, cancel := context.WithTimeout(ctx, m.cfg.Timeout)
	defer cancel()
	c, theirs, err := m.greet(ctx, address, &peerv1.Hello{Protocol: protocol})
	if err != nil {
		return nil, err
	}
	c.drop()
	return theirs, nil
}

// greet connects to an address and exchanges hellos.
func (m *Mesh) greet(ctx context.Context, address string, mine *peerv1.Hello) (*conn, *peerv1.Hello, error) {
	nc, err := m.cfg.Dial(ctx, address)
	if err != nil {
		return nil, nil, err
	}
	c, theirs := newConn(nc), new(peerv1.Hello)
	err = m.during(ctx, c, func() error {
		if err := c.send(mine); err != nil {
			return err
		}
		if err := c.receive(theirs, maxHello); err != nil || theirs.GetRefusal() == nil {
			return err
		}
		return errorOf(theirs.GetRefusal())
	})
	c.process = theirs.GetProcess()
	return c, theirs, err
}

// connect opens a connection to a server. Each side must admit the other.
func (m *Mesh) connect(ctx context.Context, server, address string) (*conn, error) {
	mine, err := m.hello()
	if err != nil {
		return nil, err
	}
	c, theirs, err := m.greet(ctx, address, mine)
	if errors.Is(err, ErrRemoved) || errors.Is(err, ErrOldDirectory) || errors.Is(err, ErrDuplicate) {
		m.cfg.Refused(fmt.Errorf("refused by the server at %s: %w", address, err))
	}
	if err != nil {
		return nil, err
	}
	if theirs.GetServer() != server {
		err = errors.New("another server is there now")
	} else if err = m.check(mine, theirs); err == nil {
		err = m.admit(theirs)
	}
	if err != nil {
		c.drop()
		return nil, err
	}
	return c, nil
}

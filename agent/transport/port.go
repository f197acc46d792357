// Package transport provides the connections between the nodes of a cluster. Each node has one TCP port, which speaks
// TLS 1.3 from the first byte, and both sides present certificates from the cluster. The protocol that the handshake
// negotiates (ALPN) says what a connection is for.
package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/mobula-dev/mobula/agent/authority"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/peercred"
	"github.com/mobula-dev/mobula/internal/takeover/guard"
	"github.com/mobula-dev/mobula/internal/tlsbatch"
)

// ProtocolGRPC is the protocol name of gRPC, which servers offer.
const ProtocolGRPC = "h2"

// ProtocolServers is the protocol that only the servers of the control plane use with each other.
const ProtocolServers = "mobula-servers"

// ProtocolExit is the protocol in which a node's guard process tells a server that the node has exited.
const ProtocolExit = guard.NoticeProtocol

const (
	// handshakeTimeout limits the handshake between two nodes, and allows for an overloaded machine. handshakesMax
	// limits the concurrent handshakes of incoming connections. Further connections wait.
	handshakeTimeout = 15 * time.Second
	handshakesMax    = 128
	// connectionsMax bounds the connections that are open; more are closed at once.
	connectionsMax = 16 << 10
	// anonymousMax limits the connections without a certificate, and anonymousTimeout how long each stays open, so that
	// they cannot crowd out the nodes.
	anonymousMax, anonymousTimeout = 1024, 30 * time.Second
	// refuseTimeout limits the time spent on telling a client that does not speak TLS what this port is.
	refuseTimeout = time.Second
)

// Conn is an incoming connection from another node, or from a machine that wants to join.
type Conn struct {
	net.Conn
	// Node is the peer. The zero id means a peer without a certificate, which may only join.
	Node id.Node
	// Protocol is the negotiated protocol.
	Protocol string
	// OtherVersion is set if the peer's certificate has another protocol version. The handler must then refuse the
	// peer.
	OtherVersion *VersionError

	beneath   net.Conn // the connection below TLS
	hasSecret bool     // set by AcceptSecret
	port      *Port
	once      sync.Once
}

// NetConn returns the connection below TLS, like tls.Conn.NetConn. For a same-host connection it is the connection
// itself.
func (c *Conn) NetConn() net.Conn { return c.beneath }

// Close closes the connection.
func (c *Conn) Close() error {
	c.once.Do(func() { c.port.left(c) })
	return c.Conn.Close()
}

// Port accepts connections from other nodes.
type Port struct {
	listener net.Listener
	config   *tls.Config
	identity *Identity
	log      *slog.Logger
	handle   func(*Conn)
	slots    chan struct{}
	serving  sync.WaitGroup

	mu     sync.Mutex // guards everything below
	closed bool
	open   map[net.Conn]struct{} // connections in the handshake, and Conns
	nodes  map[id.Node]int       // the number of connections from each node
}

// Serve accepts connections for the given protocols. It calls handle for each on a new goroutine, and then closes the
// connection.
func Serve(l net.Listener, i *Identity, protocols []string, handle func(*Conn), log *slog.Logger) *Port {
	p := &Port{
		listener: l,
		config:   i.server(protocols),
		identity: i,
		log:      log,
		handle:   handle,
		slots:    make(chan struct{}, handshakesMax),
		open:     make(map[net.Conn]struct{}),
		nodes:    make(map[id.Node]int),
	}
	p.serving.Go(p.accept)
	return p
}

// accept accepts connections until the listener is closed.
func (p *Port) accept() {
	retry := backoff.New(5*time.Millisecond, time.Second)
	for {
		nc, err := p.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // This is temporary, such as running out of descriptors.
			p.log.Warn("cannot accept a connection from another node", "error", err)
			time.Sleep(retry.Next())
			continue
		}
		retry.Reset()
		if !p.enter(nc) {
			_ = nc.Close() // nothing was sent
			continue
		}
		p.slots <- struct{}{}
		p.serving.Go(func() { p.serve(nc) })
	}
}

// enter records a connection so that Close can close it. It reports whether the connection is within the limit.
func (p *Port) enter(nc net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || len(p.open) >= connectionsMax {
		return false
	}
	p.open[nc] = struct{}{}
	return true
}

// left forgets a connection that was closed.
func (p *Port) left(c *Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.open, c)
	if p.nodes[c.Node]--; p.nodes[c.Node] <= 0 {
		delete(p.nodes, c.Node)
	}
}

// Connected reports whether a node has a connection to this one.
func (p *Port) Connected(node id.Node) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.nodes[node] > 0
}

// serve performs the handshake and calls the handler.
func (p *Port) serve(nc net.Conn) {
	c, err := p.handshake(nc)
	<-p.slots
	p.mu.Lock()
	delete(p.open, nc)
	anonymous := err == nil && c.Node == (id.Node{})
	if anonymous && p.nodes[c.Node] >= anonymousMax {
		err = errors.New("too many peers without a certificate are connected")
	}
	ended := p.closed
	if err == nil && !ended {
		p.open[c] = struct{}{}
		p.nodes[c.Node]++
	}
	p.mu.Unlock()
	if err != nil || ended {
		if err != nil {
			p.log.Info("a connection was refused", "from", nc.RemoteAddr(), "error", err)
		}
		_ = nc.Close() // the handshake's error is the one that matters
		return
	}
	if anonymous {
		defer time.AfterFunc(anonymousTimeout, func() { _ = nc.Close() }).Stop() // its handler notices
	}
	p.handle(c)
	_ = c.Close() // the handler has dealt with any error
}

// handshake authenticates the peer and negotiates the protocol.
func (p *Port) handshake(nc net.Conn) (*Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), handshakeTimeout)
	defer cancel()
	_, near := nc.(*net.UnixConn)
	if near {
		if err := peercred.Check(nc, p.identity.user); err != nil {
			return nil, err
		}
	} else {
		if err := tune(nc); err != nil {
			return nil, err
		}
		nc = tlsbatch.Beneath(nc)
	}
	tc := tls.Server(nc, p.config)
	if err := tc.HandshakeContext(ctx); err != nil {
		if plain, ok := errors.AsType[tls.RecordHeaderError](err); ok && plain.Conn != nil {
			refusePlain(plain.Conn)
		}
		return nil, err
	}
	state := tc.ConnectionState()
	c := &Conn{Conn: tc, beneath: nc, Protocol: strings.TrimSuffix(state.NegotiatedProtocol, bare), port: p}
	switch {
	case c.Protocol == "":
		return nil, errors.New("the peer did not choose a protocol")
	case len(state.PeerCertificates) > 0:
		if c.Protocol == ProtocolServers && state.PeerCertificates[0].VerifyHostname(authority.Control) != nil {
			return nil, errors.New("the peer is not a server of the control plane")
		}
		c.OtherVersion = p.identity.versionError(state.PeerCertificates[0])
		var err error
		if c.Node, err = authority.NodeOf(state.PeerCertificates[0]); err == nil && near {
			c.Conn = nc
			err = dropTLS(nc)
		}
		return c, err
	case c.Protocol != ProtocolGRPC && c.Protocol != ProtocolSecret && c.Protocol != ProtocolServerSecret &&
		c.Protocol != ProtocolExit:
		return nil, errors.New("the peer has no certificate from the cluster")
	}
	return c, nil
}

// plainText is the reply to a client that does not speak TLS. It is readable both in a browser and in a terminal.
const plainText = "HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n" +
	"This is a port for the nodes of a Mobula cluster. It speaks TLS only; " +
	"a machine joins with: mobula join ADDRESS --token TOKEN\n"

// refusePlain says in plain text what this port is.
func refusePlain(nc net.Conn) {
	if nc.SetDeadline(time.Now().Add(refuseTimeout)) != nil {
		return
	}
	if _, err := io.WriteString(nc, plainText); err != nil {
		return
	}
	if tcp, ok := nc.(*net.TCPConn); ok && tcp.CloseWrite() == nil {
		// Closing with unread input would reset the connection and discard the reply.
		_, _ = io.CopyN(io.Discard, nc, 64<<10)
	}
}

// Close closes all connections and waits for their handlers.
func (p *Port) Close() error {
	p.mu.Lock()
	p.closed = true
	var open []net.Conn
	for nc := range p.open {
		open = append(open, nc)
	}
	p.mu.Unlock()
	err := closed(p.listener.Close())
	for _, nc := range open {
		if c, ok := nc.(*Conn); ok {
			nc = c.NetConn() // Skip the TLS close notification, which could block on a full buffer.
		}
		_ = nc.Close() // the connection is closed even if this fails
	}
	p.serving.Wait()
	return err
}

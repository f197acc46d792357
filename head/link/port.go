// Package link carries what the nodes of a cluster say to each other. Each node has one port of TCP, on which TLS 1.3 is spoken from the first byte
// and both sides have certificates of the cluster. The protocol that is chosen with the handshake (ALPN) says what the connection is for.
package link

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

	"github.com/mobula-dev/mobula/head/authority"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/records"
)

// ProtocolGRPC is the protocol of gRPC, which the head speaks.
const ProtocolGRPC = "h2"

// ProtocolServers is what the servers of the control plane speak with each other, and nobody else.
const ProtocolServers = "mobula-servers"

const (
	// handshakeTimeout bounds the handshake of who connects, and handshakesMax how many are under way; more wait.
	handshakeTimeout = 5 * time.Second
	handshakesMax    = 128
	// connectionsMax bounds the connections that are open; more are closed at once.
	connectionsMax = 16 << 10
	// strangersMax bounds those of them that have no certificate, and strangerTimeout how long each stays: they cannot crowd the nodes out.
	strangersMax, strangerTimeout = 1024, 30 * time.Second
	// refuseTimeout bounds telling somebody who speaks no TLS what this port is.
	refuseTimeout = time.Second
)

// Conn is a connection of another node, or of somebody who wants to become one.
type Conn struct {
	net.Conn
	// Node is who is at the other end; zero is somebody without a certificate, who may only join.
	Node id.Node
	// Protocol is what it wants to speak.
	Protocol string

	beneath net.Conn // what TLS is on
	port    *Port
	once    sync.Once
}

// NetConn returns the connection beneath TLS, as that of package tls does; between neighbours it is the same.
func (c *Conn) NetConn() net.Conn { return c.beneath }

// Close ends the connection.
func (c *Conn) Close() error {
	c.once.Do(func() { c.port.left(c) })
	return c.Conn.Close()
}

// Port accepts connections of other nodes.
type Port struct {
	listener net.Listener
	config   *tls.Config
	log      *slog.Logger
	handle   func(*Conn)
	slots    chan struct{}
	serving  sync.WaitGroup

	mu     sync.Mutex // guards everything below
	closed bool
	open   map[net.Conn]struct{} // those that are being shaken hands with, and Conns
	nodes  map[id.Node]int       // how many connections a node has
}

// Serve accepts connections that speak one of some protocols; each is handled on a goroutine of its own, and closed after that.
func Serve(l net.Listener, i *Identity, protocols []string, handle func(*Conn), log *slog.Logger) *Port {
	p := &Port{
		listener: l, config: i.server(protocols), log: log, handle: handle, slots: make(chan struct{}, handshakesMax),
		open: make(map[net.Conn]struct{}), nodes: make(map[id.Node]int),
	}
	p.serving.Go(p.accept)
	return p
}

// accept takes connections until the listener is closed.
func (p *Port) accept() {
	pause := 5 * time.Millisecond
	for {
		nc, err := p.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // no descriptors are left, for instance: that passes
			p.log.Warn("a connection of another node was not accepted", "error", err)
			time.Sleep(pause)
			pause = min(2*pause, time.Second)
			continue
		}
		pause = 5 * time.Millisecond
		if !p.enter(nc) {
			_ = nc.Close() // nothing was said
			continue
		}
		p.slots <- struct{}{}
		p.serving.Go(func() { p.serve(nc) })
	}
}

// enter notes a connection, so that Close ends it, and reports whether there is room for it.
func (p *Port) enter(nc net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || len(p.open) >= connectionsMax {
		return false
	}
	p.open[nc] = struct{}{}
	return true
}

// left forgets a connection.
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

// serve shakes hands and has the connection handled.
func (p *Port) serve(nc net.Conn) {
	c, err := p.handshake(nc)
	<-p.slots
	p.mu.Lock()
	delete(p.open, nc)
	stranger := err == nil && c.Node == (id.Node{})
	if stranger && p.nodes[c.Node] >= strangersMax {
		err = errors.New("too many without a certificate are connected")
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
		_ = nc.Close() // it is of no use
		return
	}
	if stranger {
		defer time.AfterFunc(strangerTimeout, func() { _ = nc.Close() }).Stop() // its handler notices
	}
	p.handle(c)
	_ = c.Close() // its end was handled
}

// handshake finds out who is there and what for.
func (p *Port) handshake(nc net.Conn) (*Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), handshakeTimeout)
	defer cancel()
	_, near := nc.(*net.UnixConn)
	if !near {
		if err := tune(nc); err != nil {
			return nil, err
		}
		nc = records.Beneath(nc)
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
		return nil, errors.New("it does not say which protocol it wants")
	case len(state.PeerCertificates) > 0:
		if c.Protocol == ProtocolServers && state.PeerCertificates[0].VerifyHostname(authority.Control) != nil {
			return nil, errors.New("it is no server of the control plane")
		}
		var err error
		if c.Node, err = authority.NodeOf(state.PeerCertificates[0]); err == nil && near {
			c.Conn = nc
			err = undress(nc)
		}
		return c, err
	case c.Protocol != ProtocolGRPC:
		return nil, errors.New("it has no certificate of the cluster")
	}
	return c, nil
}

// plainText is what somebody reads who speaks no TLS, whether he does it with HTTP or by hand.
const plainText = "HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n" +
	"This is a port for the nodes of a Mobula cluster. It speaks TLS only; a machine joins with: mobula join ADDRESS --token TOKEN\n"

// refusePlain says in plain text what this port is.
func refusePlain(nc net.Conn) {
	if nc.SetDeadline(time.Now().Add(refuseTimeout)) != nil {
		return
	}
	if _, err := io.WriteString(nc, plainText); err != nil {
		return
	}
	if tcp, ok := nc.(*net.TCPConn); ok && tcp.CloseWrite() == nil {
		_, _ = io.CopyN(io.Discard, nc, 64<<10) // what is left unread would have the system take the text back
	}
}

// Close ends all connections and waits until they are handled.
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
			nc = c.NetConn() // without a farewell, for which the other side may have no room
		}
		_ = nc.Close() // it ends either way
	}
	p.serving.Wait()
	return err
}

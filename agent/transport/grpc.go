package transport

import (
	"context"
	"crypto/tls"
	"net"
	"sync"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/mobula-dev/mobula/internal/id"
)

// Queue is a net.Listener for the gRPC connections that a Port has accepted.
type Queue struct {
	address net.Addr
	waiting chan *queued
	closed  chan struct{}
	once    sync.Once
}

// queued is a connection whose handler waits until it is closed.
type queued struct {
	*Conn
	done chan struct{}
	once sync.Once
}

// Close closes the connection and releases its handler.
func (c *queued) Close() error {
	defer c.once.Do(func() { close(c.done) })
	return c.Conn.Close()
}

// NewQueue returns a queue without connections.
func NewQueue(address net.Addr) *Queue {
	return &Queue{address: address, waiting: make(chan *queued), closed: make(chan struct{})}
}

// Put passes a connection to Accept, and returns when the connection or the queue is closed.
func (q *Queue) Put(c *Conn) {
	next := &queued{Conn: c, done: make(chan struct{})}
	select {
	case q.waiting <- next:
		<-next.done
	case <-q.closed:
	}
}

// Accept implements net.Listener.
func (q *Queue) Accept() (net.Conn, error) {
	select {
	case c := <-q.waiting:
		return c, nil
	case <-q.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (q *Queue) Close() error {
	q.once.Do(func() { close(q.closed) })
	return nil
}

// Addr implements net.Listener.
func (q *Queue) Addr() net.Addr { return q.address }

// Credentials are gRPC transport credentials for connections on which this package has already completed the TLS
// handshake.
type Credentials struct{}

// info identifies the peer to gRPC and to handlers.
type info struct {
	credentials.CommonAuthInfo
	node         id.Node
	hasSecret    bool
	otherVersion *VersionError
}

// AuthType implements credentials.AuthInfo.
func (info) AuthType() string { return "tls" }

func infoOf(node id.Node) info {
	return info{SecurityLevel: credentials.PrivacyAndIntegrity, node: node}
}

// ClientHandshake implements credentials.TransportCredentials.
func (Credentials) ClientHandshake(_ context.Context, _ string, nc net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if _, ok := nc.(*tls.Conn); !ok {
		return nil, nil, errForeignConn
	}
	return nc, infoOf(id.Node{}), nil
}

// ServerHandshake implements credentials.TransportCredentials.
func (Credentials) ServerHandshake(nc net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c, ok := nc.(*queued)
	if !ok {
		return nil, nil, errForeignConn
	}
	i := infoOf(c.Node)
	i.hasSecret, i.otherVersion = c.hasSecret, c.OtherVersion
	return nc, i, nil
}

// Info implements credentials.TransportCredentials.
func (Credentials) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

// Clone implements credentials.TransportCredentials.
func (s Credentials) Clone() credentials.TransportCredentials { return s }

// OverrideServerName implements credentials.TransportCredentials.
func (Credentials) OverrideServerName(string) error { return nil }

// Caller returns the node that made a call, or the zero id for a caller without a certificate. ok is false if the call
// did not arrive through a Port.
func Caller(ctx context.Context) (node id.Node, ok bool) {
	p, _ := peer.FromContext(ctx)
	if p == nil {
		return node, false
	}
	i, ok := p.AuthInfo.(info)
	return i.node, ok
}

// HasSecret reports whether the caller has proved that it has the cluster's shared secret.
func HasSecret(ctx context.Context) bool {
	p, _ := peer.FromContext(ctx)
	if p == nil {
		return false
	}
	i, ok := p.AuthInfo.(info)
	return ok && i.hasSecret
}

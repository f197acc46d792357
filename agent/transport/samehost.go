package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/mobula-dev/mobula/agent/authority"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/peercred"
	"github.com/mobula-dev/mobula/internal/platform"
)

// Nodes on the same host can connect through an abstract Unix socket, which has no file and disappears with its
// process. Both nodes present their certificates as usual. After the handshake nothing is encrypted, because encryption
// is most of the cost of transferring a large object.
//
// Any user of the machine can connect to such a socket, or take a name that is free. The handshake does not protect the
// bytes that follow it, so a process that relays the handshake could read and change them. Therefore each end first
// checks that the other end runs as the same user. If it does not, the connection is closed, and the caller uses TLS
// over TCP.

// bare is the suffix of the protocol names on such connections. A TCP port does not offer these names, so a relayed
// handshake cannot get a plaintext connection from it.
const bare = "-bare"

// sameHostSocket returns the name of a node's socket. The leading @ makes it an abstract socket.
func sameHostSocket(node id.Node) string { return "@mobula-" + node.String() }

// ListenSameHost listens for other nodes on this host. Pass the listener to Serve, with BareProtocols.
func (i *Identity) ListenSameHost(ctx context.Context) (net.Listener, error) {
	if !platform.Linux {
		return nil, errNotSameHost // Only Linux has abstract sockets.
	}
	l, err := new(net.ListenConfig).Listen(ctx, "unix", sameHostSocket(i.node))
	if err != nil {
		return nil, fmt.Errorf("listen for nodes on this machine: %w", err)
	}
	return l, nil
}

// BareProtocols returns the names that protocols have on a same-host connection. Conn.Protocol still holds the usual
// name.
func BareProtocols(protocols ...string) []string {
	all := make([]string, len(protocols))
	for i, p := range protocols {
		all[i] = p + bare
	}
	return all
}

// errNotSameHost says that a node is not on this host, or does not accept same-host connections.
var errNotSameHost = errors.New("the node is not on this machine")

// DialSameHost connects to a node if it is on this host and runs as the same user.
func (i *Identity) DialSameHost(ctx context.Context, node id.Node, protocol string) (net.Conn, error) {
	if !platform.Linux {
		return nil, errNotSameHost
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	nc, err := new(net.Dialer).DialContext(ctx, "unix", sameHostSocket(node))
	if err != nil {
		return nil, errors.Join(errNotSameHost, err)
	}
	if err := i.handshakeSameHost(ctx, nc, node, protocol); err != nil {
		return nil, errors.Join(fmt.Errorf("connect to node %v on this machine: %w", node, err), nc.Close())
	}
	return nc, nil
}

// handshakeSameHost performs the TLS handshake and waits for the peer's confirmation. Until the peer confirms, its TLS
// layer would consume any bytes that were sent.
func (i *Identity) handshakeSameHost(ctx context.Context, nc net.Conn, node id.Node, protocol string) error {
	if err := peercred.Check(nc, i.user); err != nil {
		return err
	}
	if err := tls.Client(nc, i.client(authority.NameOf(node), protocol+bare)).HandshakeContext(ctx); err != nil {
		return err
	}
	if deadline, ok := ctx.Deadline(); ok {
		if err := nc.SetReadDeadline(deadline); err != nil {
			return err
		}
	}
	if _, err := io.ReadFull(nc, make([]byte, 1)); err != nil {
		return err
	}
	return nc.SetReadDeadline(time.Time{})
}

// dropTLS tells a same-host peer that the handshake is complete, and that the connection now carries plaintext.
func dropTLS(nc net.Conn) error {
	_, err := nc.Write([]byte{1})
	return err
}

package transport

import (
	"context"
	"crypto/x509"
	"fmt"

	"google.golang.org/grpc/peer"

	"github.com/mobula-dev/mobula/agent/authority"
)

// A node keeps its certificate while the servers restart, and a server issues its own. So a node can return to a
// cluster without joining it, and both ends of every connection compare the protocol versions in their certificates.

// VersionError says that a peer has another version of the protocol between nodes.
type VersionError struct {
	// Own and Peer are the two versions.
	Own, Peer int
}

// Error names both versions.
func (e *VersionError) Error() string {
	return fmt.Sprintf("it uses version %d of the protocol between nodes, and this node version %d", e.Peer, e.Own)
}

// versionError returns nil if the certificate of a peer has the protocol version of this node.
func (i *Identity) versionError(other *x509.Certificate) *VersionError {
	e := VersionError{Own: authority.ProtocolOf(i.current.Load().tls.Leaf), Peer: authority.ProtocolOf(other)}
	if e.Own == e.Peer {
		return nil
	}
	return &e
}

// CallerVersion returns Conn.OtherVersion of the connection on which a call has arrived.
func CallerVersion(ctx context.Context) *VersionError {
	p, _ := peer.FromContext(ctx)
	if p == nil {
		return nil
	}
	i, _ := p.AuthInfo.(info)
	return i.otherVersion
}

package kernel

import (
	"context"
	"errors"
	"net"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

// Network reaches other nodes.
type Network interface {
	// Dial connects to a node and checks its identity by its certificate. protocol is one of the constants
	// below.
	Dial(ctx context.Context, node id.Node, address, protocol string) (net.Conn, error)
}

// The protocols between nodes, by their names in TLS protocol negotiation (ALPN).
const (
	// ProtocolSession carries the channels of all jobs, with their tasks, outcomes and holds.
	ProtocolSession = "mobula-session"
	// ProtocolBulk carries the bytes of values.
	ProtocolBulk = "mobula-bulk"
	// ProtocolFiles carries the Location frames with which a node learns where to read a job's program or directory.
	ProtocolFiles = "mobula-files"
	// ProtocolState carries the gRPC calls with which nodes query each other's state. See stateapi.Server.
	ProtocolState = "mobula-state"
)

// SuspectsMax limits the peers that are probed at a time, and so the capacity of Shared.DialFailures. A further peer is
// probed when a connection to it fails after a place is free.
const SuspectsMax = 30

// DialPeer connects to another node, and tells peers.Prober of a failure. It is called without the lock.
func DialPeer(ctx context.Context, sh *Shared, node id.Node, address, protocol string) (net.Conn, error) {
	if sh.Config.Network == nil {
		return nil, errors.New("this node is not in a cluster, so it cannot connect to other nodes")
	}
	if LeaseIsOver(sh) {
		return nil, ErrLeaseOver
	}
	nc, err := sh.Config.Network.Dial(ctx, node, address, protocol)
	if err == nil && LeaseIsOver(sh) {
		return nil, errors.Join(ErrLeaseOver, nc.Close())
	}
	if err != nil && !errors.Is(ctx.Err(), context.Canceled) {
		select {
		case sh.DialFailures <- node:
		default: // The next failure tells it.
		}
	}
	return nc, err
}

// TransferClient returns a client that pulls bytes from another node.
func (sh *Shared) TransferClient(node id.Node, address string) *transfer.Client {
	return NewTransferClient(sh, node, address, transfer.Config{})
}

// NewTransferClient is Shared.TransferClient with a configuration.
func NewTransferClient(sh *Shared, node id.Node, address string, cfg transfer.Config) *transfer.Client {
	return transfer.NewClient(sh.Ctx, func(ctx context.Context) (net.Conn, error) {
		return DialPeer(ctx, sh, node, address, ProtocolBulk)
	}, cfg)
}

// StateDialer returns the function that connects to the state API of a peer, or nil if the node is not in a cluster.
func (sh *Shared) StateDialer() stateapi.Dialer {
	if sh.Config.Network == nil {
		return nil
	}
	return func(ctx context.Context, node id.Node, address string) (net.Conn, error) {
		return DialPeer(ctx, sh, node, address, ProtocolState)
	}
}

package service

import (
	"context"
	"errors"
	"fmt"
	"net"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

const (
	// suspectsMax limits the peers that are probed at a time. A further peer is probed when a connection to it fails
	// after a place is free.
	suspectsMax = 30
	// suspectChecks is for how many intervals between checks the probes of a peer must fail. A peer that restarts is
	// back or dead by then.
	suspectChecks = 2
)

// dialPeer connects to another node, and tells reachabilityProber of a failure. It is called without the lock.
func dialPeer(ctx context.Context, sh *shared, node id.Node, address, protocol string) (net.Conn, error) {
	if leaseIsOver(sh) {
		return nil, errLeaseOver
	}
	nc, err := sh.cfg.Network.Dial(ctx, node, address, protocol)
	if err == nil && leaseIsOver(sh) {
		return nil, errors.Join(errLeaseOver, nc.Close())
	}
	if err != nil && !errors.Is(ctx.Err(), context.Canceled) {
		select {
		case sh.dialFailures <- node:
		default: // The next failure tells it.
		}
	}
	return nc, err
}

// reachabilityProber finds the peers that are alive, but to which this node cannot connect. After a connection has
// failed, it probes that peer until the peer answers or is dead. It only reports, and never changes where work runs.
//
// Invariant: each suspect has one goroutine, and only that goroutine reports and resolves its problem. The methods run
// without the lock.
type reachabilityProber struct {
	*shared
	loop     *eventLoop
	problems *problemBoard
	peers    *peerLinks

	suspects map[id.Node]bool // needs the lock
}

// run starts the probes until the node closes.
func (rp *reachabilityProber) run() {
	for {
		select {
		case <-rp.ctx.Done():
			return
		case node := <-rp.dialFailures:
			rp.loop.locked(func() {
				if !rp.suspects[node] && len(rp.suspects) < suspectsMax {
					rp.suspects[node] = rp.loop.goBackground(func() { rp.follow(node) })
				}
			})
		}
	}
}

// follow probes a peer until it answers or is dead.
func (rp *reachabilityProber) follow(node id.Node) {
	const kind = mobulav1.EventKind_EVENT_KIND_PEER_UNREACHABLE
	for began := rp.clock(); everyCheck(rp.shared); {
		failure, over := rp.probe(node)
		if over {
			break
		}
		if failure != "" && (rp.clock()-began)/suspectChecks >= int64(rp.limits.waitCheck) {
			rp.loop.locked(func() {
				rp.problems.report(&mobulav1.NodeProblem{Kind: kind, PeerId: node[:], Message: failure})
			})
		}
	}
	rp.loop.locked(func() {
		delete(rp.suspects, node)
		rp.problems.resolve(kind, node[:])
	})
}

// probe connects to a peer's current address. Without an answer from the control plane, it returns no failure, because
// the peer may be dead.
func (rp *reachabilityProber) probe(node id.Node) (failure string, over bool) {
	ctx, cancel := context.WithTimeout(rp.ctx, dialTimeout)
	defer cancel()
	record, err := rp.peers.liveNode(ctx, node)
	if err != nil {
		_, dead := errors.AsType[*noNodeError](err)
		return "", dead
	}
	nc, err := rp.cfg.Network.Dial(ctx, node, record.GetAddress(), ProtocolState)
	if err != nil {
		return fmt.Sprintf("cannot reach node %v on %s at %s (%v).", node, record.GetHostname(), record.GetAddress(),
			err), rp.ctx.Err() != nil
	}
	_ = nc.Close() // The handshake was enough.
	return "", true
}

package peers

import (
	"context"
	"errors"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// suspectChecks is for how many intervals between checks the probes of a peer must fail. A peer that restarts is
// back or dead by then.
const suspectChecks = 2

// Prober finds the peers that are alive, but to which this node cannot connect. After a connection has
// failed, it probes that peer until the peer answers or is dead. It only reports, and never changes where work runs.
//
// Invariant: each suspect has one goroutine, and only that goroutine reports and resolves its problem. The methods run
// without the lock.
type Prober struct {
	*kernel.Shared
	problems *kernel.ProblemBoard
	links    *Links

	suspects map[id.Node]bool // needs the lock
}

// Run starts the probes until the node closes.
func (pr *Prober) Run() {
	for {
		select {
		case <-pr.Ctx.Done():
			return
		case node := <-pr.DialFailures:
			pr.Loop.Locked(func() {
				if !pr.suspects[node] && len(pr.suspects) < kernel.SuspectsMax {
					pr.suspects[node] = pr.Loop.GoBackground(func() { pr.follow(node) })
				}
			})
		}
	}
}

// follow probes a peer until it answers or is dead.
func (pr *Prober) follow(node id.Node) {
	const kind = mobulav1.EventKind_EVENT_KIND_PEER_UNREACHABLE
	for began := pr.Clock(); kernel.EveryCheck(pr.Shared); {
		failure, over := pr.probe(node)
		if over {
			break
		}
		if failure != "" && (pr.Clock()-began)/suspectChecks >= int64(pr.Limits.WaitCheck) {
			pr.Loop.Locked(func() {
				pr.problems.Report(&mobulav1.NodeProblem{Kind: kind, PeerId: node[:], Message: failure})
			})
		}
	}
	pr.Loop.Locked(func() {
		delete(pr.suspects, node)
		pr.problems.Resolve(kind, node[:])
	})
}

// probe connects to a peer's current address. Without an answer from the control plane, it returns no failure, because
// the peer may be dead.
func (pr *Prober) probe(node id.Node) (failure string, over bool) {
	ctx, cancel := context.WithTimeout(pr.Ctx, DialTimeout)
	defer cancel()
	record, err := pr.links.LiveNode(ctx, node)
	if err != nil {
		_, dead := errors.AsType[*kernel.NoNodeError](err)
		return "", dead
	}
	nc, err := pr.Config.Network.Dial(ctx, node, record.GetAddress(), kernel.ProtocolState)
	if err != nil {
		return fmt.Sprintf("cannot reach node %v on %s at %s (%v).", node, record.GetHostname(), record.GetAddress(),
			err), pr.Ctx.Err() != nil
	}
	_ = nc.Close() // The handshake was enough.
	return "", true
}

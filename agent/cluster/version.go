package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/mobula-dev/mobula/agent/transport"
	"github.com/mobula-dev/mobula/controlplane/peer"
)

// Nodes with different protocol versions never share a cluster. The node that arrives later is refused, with the steps
// of an upgrade:
//
//   - A node that joins is refused by the server.
//   - A member that has kept running while its servers were replaced is refused at its next heartbeat.
//   - A server that starts with its stored directory checks the other servers before it opens its data.
//   - A server of version 1 has no such check. It is refused when it contacts the other servers.
//
// See docs/adr/0048-one-version-per-cluster.md.

// upgradeSteps ends each error about another protocol version.
const upgradeSteps = `nodes of these versions cannot share a cluster. To upgrade it, run "mobula backup FILE", stop all its nodes, ` +
	`install the new version on every machine, and start the nodes again with their directories, the servers first`

// withUpgradeSteps replaces the advice with which a server of protocol version 1 refuses a join. It leaves other
// messages unchanged.
func withUpgradeSteps(message string) string {
	if versions, ok := strings.CutSuffix(message, ": run the same mobula on both"); ok {
		return versions + ": " + upgradeSteps
	}
	return message
}

// describeVersions returns the message for a peer that this node refuses. The peer shows it, so "this node" is the
// peer.
func (c *cluster) describeVersions(e *transport.VersionError) string {
	return fmt.Sprintf("the node at %s uses version %d of the protocol between nodes (mobula %s), "+
		"and this node version %d: %s",
		c.address, e.Own, c.cfg.Build, e.Peer, upgradeSteps)
}

// refuseOtherVersion serves a connection from a node with another protocol version.
func (c *cluster) refuseOtherVersion(nc *transport.Conn) {
	c.log.Debug("a node of another version was refused", "node", nc.Node, "reason", nc.OtherVersion)
	switch nc.Protocol {
	case transport.ProtocolServers:
		peer.Refuse(nc, c.describeVersions(nc.OtherVersion))
	case transport.ProtocolGRPC:
		c.server.rpc.queue.Put(nc) // The method caller refuses each call.
	}
}

// checkServerVersions returns an error if one of the other servers is running with another protocol version.
func (c *cluster) checkServerVersions(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	results := make([]error, len(c.known.Servers))
	var dialing sync.WaitGroup
	for i, address := range c.known.Servers {
		dialing.Go(func() {
			nc, err := c.identity.DialControl(ctx, address)
			if results[i] = err; err == nil {
				_ = nc.Close() // The handshake was enough.
			}
		})
	}
	dialing.Wait()
	for _, err := range results {
		if _, other := errors.AsType[*transport.VersionError](err); other {
			return fmt.Errorf("%w: %s", err, upgradeSteps)
		}
	}
	return nil
}

package cluster

import (
	"fmt"
	"strings"

	"github.com/mobula-dev/mobula/nodemanager/node/service"
)

// Leftovers describes what the node still has of any job. It is empty if nothing is left. The simulator calls it.
func (n *Node) Leftovers() string {
	n.Loop.Lock()
	defer n.Loop.Unlock()
	return strings.Join(Leftovers(n.parts), "; ")
}

// Leftovers is service.Leftovers for a node and its cluster. It needs the node's lock.
func Leftovers(c *Components) []string {
	left := service.Leftovers(c.Components)
	add := func(count int, what string) {
		if count != 0 {
			left = append(left, fmt.Sprintf("%d %s are left", count, what))
		}
	}
	add(c.Remote.Locations.Leftovers(), "tracked values and downloads")
	add(c.Distribution.Traffic.Leftovers(), "records of busy nodes")
	add(c.Remote.Lenders.Leftovers(), "holds at lenders")
	add(c.Remote.Keeper.Leftovers(), "closed links with holds")
	add(c.Recovery.Renewer.Leftovers(), "renewals")
	add(c.Recovery.Handover.Leftovers(), "releases of actors")
	add(c.Recovery.Deaths.Leftovers(), "dropped actors")
	add(c.Forwarding.Router.Leftovers(), "routes")
	add(c.Forwarding.Specs.Leftovers(), "kept specs")
	add(c.Forwarding.Committer.Leftovers(), "results that wait for their owner")
	return left
}

package mobula

import (
	"cmp"
	"context"
	"fmt"
	"os"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
	"github.com/mobula-dev/mobula/internal/registry"
)

// chooseAddress returns the address of the node to join. An empty result means that the program starts its own node.
//
// A user who also runs Ray may have set RAY_ADDRESS for a cluster of Ray. So if only that variable names a cluster, and this machine has no node
// of it, the program starts its own node and prints a warning.
func chooseAddress(ctx context.Context, c *initConfig) string {
	address, ours, rays := c.address, os.Getenv("MOBULA_ADDRESS"), os.Getenv("RAY_ADDRESS")
	switch {
	case address == registry.Auto:
		address = cmp.Or(ours, rays, address)
	case c.hasAddress:
	case ours != "" || !registry.NeedsLookup(rays):
		address = cmp.Or(ours, rays)
	default:
		node, err := registry.Find(ctx, rays)
		if err != nil && !c.quiet {
			core.Warn(fmt.Sprintf("this program starts its own node, because RAY_ADDRESS names no Mobula node on this machine: %v", err))
		}
		address = node.Dir
	}
	if address == "local" {
		return ""
	}
	return address
}

package mobula

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/relay"
	"github.com/mobula-dev/mobula/internal/registry"
)

// chooseNode decides which node the program uses, and starts a relay if that node is on another machine.
//
// If only RAY_ADDRESS says "ray://", the server may be Ray's own. The rule of chooseAddress then applies, unless a gateway has refused the token.
func (c *initConfig) chooseNode(ctx context.Context) (err error) {
	mayBeRays := !c.hasAddress && os.Getenv("MOBULA_ADDRESS") == ""
	if c.address = chooseAddress(ctx, c); !relay.IsRemote(c.address) {
		return nil
	}
	c.relay, err = relay.Start(ctx, c.address)
	e, failed := errors.AsType[*core.Error](err)
	if !failed || !mayBeRays || !strings.HasPrefix(c.address, "ray://") || e.Value.GetKind() == mobulav1.ErrorKind_ERROR_KIND_PERMISSION_DENIED {
		return err
	}
	if !c.quiet {
		core.Warn("this program starts its own node, because RAY_ADDRESS names no Mobula cluster that it can reach: " + e.Value.GetMessage())
	}
	c.address = ""
	return nil
}

// closeRelay stops the relay, if there is one.
func (c *initConfig) closeRelay() {
	if c.relay != nil {
		c.relay.Close()
	}
}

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
	case ours != "" || relay.IsRemote(rays) || !registry.NeedsLookup(rays):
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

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

// startRelay starts a relay if the node is on another machine.
//
// If only RAY_ADDRESS says "ray://", the server may be Ray's own. The rule of chooseAddress then applies, unless a
// gateway has refused the token.
func (c *initConfig) startRelay(ctx context.Context, failover bool) (err error) {
	mayBeRays := !c.hasAddress && os.Getenv("MOBULA_ADDRESS") == ""
	if !relay.IsRemote(c.address) {
		return nil
	}
	c.relay, err = relay.Start(ctx, c.address, failover)
	e, failed := errors.AsType[*core.Error](err)
	if !failed || !mayBeRays || !strings.HasPrefix(c.address, "ray://") ||
		e.Value.GetKind() == mobulav1.ErrorKind_ERROR_KIND_PERMISSION_DENIED {
		return err
	}
	if !c.quiet {
		core.Warn("this program starts its own node, because RAY_ADDRESS names no Mobula cluster that it can reach: " +
			e.Value.GetMessage())
	}
	c.address = ""
	return nil
}

// splitAddresses returns the addresses in a comma-separated list. An empty text gives one empty address.
func splitAddresses(text string) ([]string, error) {
	if !registry.IsList(text) {
		return []string{text}, nil
	}
	addresses := strings.Split(text, ",")
	for i := range addresses {
		addresses[i] = strings.TrimSpace(addresses[i])
		if a := addresses[i]; a == "" || a == "local" || a == registry.Auto ||
			relay.IsRemote(a) != relay.IsRemote(addresses[0]) {
			return nil, errors.New("in a list of addresses, either each names a node on this machine, " +
				"or each begins with mobula://, mobulas:// or ray://")
		}
	}
	return addresses, nil
}

// closeRelay stops the relay, if there is one.
func (c *initConfig) closeRelay() {
	if c.relay != nil {
		c.relay.Close()
	}
}

// chooseAddress returns the address of the node to join. An empty result means that the program starts its own node.
//
// A user who also runs Ray may have set RAY_ADDRESS for a cluster of Ray. So if only that variable names a cluster, and
// this machine has no node of it, the program starts its own node and prints a warning.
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
			core.Warn(fmt.Sprintf(
				"this program starts its own node, because RAY_ADDRESS names no Mobula node on this machine: %v", err,
			))
		}
		address = node.Dir
	}
	if address == "local" {
		return ""
	}
	return address
}

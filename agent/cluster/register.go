package cluster

import (
	"cmp"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/mobula-dev/mobula/agent/transport"
)

// register records the addresses by which programs on this machine find the node.
func (c *cluster) register() {
	servers := slices.Clone(c.control.Voters())
	if c.server != nil {
		servers = append(servers, c.address)
	}
	// The user may know the cluster by a name that no server advertises, such as that of a Kubernetes service.
	if c.cfg.Join != nil {
		for text := range strings.SplitSeq(c.cfg.Join.Address, ",") {
			if place, err := transport.ParseListenAddress(text); err == nil {
				servers = append(servers,
					net.JoinHostPort(place.Host, strconv.Itoa(int(cmp.Or(place.First, transport.DefaultPort)))))
			}
		}
	}
	if err := c.registration.SetAddresses([]string{c.address, c.listener.Addr().String()}, servers); err != nil {
		c.log.Warn("programs may not find this node by the address of a new server", "error", err)
	}
}

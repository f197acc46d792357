package cluster

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
)

// oneMachine is the limit of the portable back end. It cannot tell how long the machine was suspended, and it does not
// find all processes of a lost node. So their work could continue after the cluster has moved it to another machine.
const oneMachine = "a node serves one machine on macOS, and with the portable back end"

// checkOneMachine refuses a comma-separated list of servers if one of them is on another machine. It connects to none
// of them.
func checkOneMachine(ctx context.Context, servers string) error {
	own, _ := net.InterfaceAddrs() // Without them, only loopback addresses are accepted.
	isOwn := func(a net.IPAddr) bool {
		return a.IP.IsLoopback() || a.IP.IsUnspecified() || slices.ContainsFunc(own, func(b net.Addr) bool {
			network, ok := b.(*net.IPNet)
			return ok && network.IP.Equal(a.IP)
		})
	}
	for server := range strings.SplitSeq(servers, ",") {
		found, err := net.DefaultResolver.LookupIPAddr(ctx, hostOf(strings.TrimSpace(server)))
		if err == nil && !slices.ContainsFunc(found, isOwn) { // Joining reports a name that does not resolve.
			return fmt.Errorf(
				`%s is another machine, but %s: connect programs to that cluster with "mobula://HOST" instead`, server,
				oneMachine,
			)
		}
	}
	return nil
}

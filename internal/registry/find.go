package registry

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Auto is the address that stands for the only cluster of which this machine has a node.
const Auto = "auto"

// lookupTimeout bounds the resolution of one host name.
const lookupTimeout = 5 * time.Second

// errNoNode means that there is no node for Auto.
var errNoNode = errors.New("could not find any running Mobula node of this user on this machine: start one with " +
	"`mobula up`, `mobula join` " +
	"or `mobula ray start`, or give the directory of a node in place of \"auto\"")

// Node is a node that Find has found.
type Node struct {
	// Dir is the node's directory.
	Dir string
	// Indirect says that the node does not listen at the address. The address belongs to a server of the node's
	// cluster, or is another address of this machine.
	Indirect bool
}

// NeedsLookup reports whether an address must be passed to Find: "auto", HOST:PORT, or a URL, which Find refuses. Any
// other address is a path, and so is the name of an existing file.
func NeedsLookup(address string) bool {
	if _, err := os.Stat(address); err == nil || strings.HasPrefix(address, "unix:") {
		return false
	}
	_, port, err := net.SplitHostPort(address)
	_, notNumber := strconv.ParseUint(port, 10, 16)
	return address == Auto || strings.Contains(address, "://") ||
		err == nil && notNumber == nil && !strings.Contains(address, "/")
}

// Find returns this machine's long-running node for an address that NeedsLookup accepts. Its errors tell the user what
// to do.
func Find(ctx context.Context, address string) (Node, error) {
	if strings.Contains(address, "://") {
		return Node{}, fmt.Errorf("the address %s does not name a node on this machine. "+
			"Use the HOST:PORT of the cluster's head, or %q, on a "+
			"machine of the cluster. From another machine, a driver connects with mobula://, mobulas:// or ray://, "+
			"and mobula submit with http:// or https://",
			address, Auto)
	}
	if address != Auto {
		return match(ctx, append(runningNodes(ctx), runningIn(ctx, unlistedName)...), address)
	}
	if nodes := nodesOfThisJob(ctx); len(nodes) > 0 {
		return only(nodes)
	}
	if dir, err := DefaultDir(); err == nil && listens(ctx, dir) {
		return Node{Dir: dir}, nil
	}
	return only(withoutOtherJobs(runningNodes(ctx)))
}

// FindImplicit returns the node that a user means by giving no address: the default node, or else a node of "ray
// start". Unlike Auto, it never means a node whose directory the user has chosen. For both, the nodes of the caller's
// Slurm job come first.
func FindImplicit(ctx context.Context) (_ Node, found bool, _ error) {
	if dir, err := DefaultDir(); err == nil && listens(ctx, dir) && len(nodesOfThisJob(ctx)) == 0 {
		return Node{Dir: dir}, true, nil
	}
	nodes := rayStartNodes(ctx)
	if len(nodes) == 0 {
		return Node{}, false, nil
	}
	node, err := only(nodes)
	return node, err == nil, err
}

// runningNodes returns the user's long-running nodes on this machine, the oldest first.
func runningNodes(ctx context.Context) []*entry { return runningIn(ctx, "") }

// runningIn returns the running nodes that have an entry in this folder of any registry directory, the oldest first.
func runningIn(ctx context.Context, folder string) []*entry {
	var nodes []*entry
	for _, place := range places() {
		running, _ := read(ctx, place, folder)
		nodes = append(nodes, running...)
	}
	slices.SortFunc(nodes, func(a, b *entry) int { return a.Started.Compare(b.Started) })
	return nodes
}

// only returns the oldest node, if all nodes belong to its cluster.
func only(nodes []*entry) (Node, error) {
	if len(nodes) == 0 {
		return Node{}, errNoNode
	}
	first := slices.Concat(nodes[0].Own, nodes[0].Servers)
	for _, other := range nodes[1:] {
		if !slices.ContainsFunc(other.Servers, func(server string) bool { return slices.Contains(first, server) }) {
			return Node{}, fmt.Errorf("the address %q is ambiguous, because this machine has nodes of several "+
				"clusters: give the address or the "+
				"directory of one of them%s", Auto, describe(nodes))
		}
	}
	return Node{Dir: nodes[0].Dir}, nil
}

// match returns the node that has an address, or else a node whose cluster has a server there.
func match(ctx context.Context, nodes []*entry, address string) (Node, error) {
	host, port, _ := net.SplitHostPort(address) // NeedsLookup has checked it.
	ips := resolve(ctx, host)
	same := func(other string) bool {
		h, p, _ := net.SplitHostPort(other) // A malformed address yields no port, so it does not match.
		return p == port && (strings.EqualFold(h, host) || overlap(ips, resolve(ctx, h)))
	}
	if i := slices.IndexFunc(nodes, func(e *entry) bool { return slices.ContainsFunc(e.Own, same) }); i >= 0 {
		return Node{Dir: nodes[i].Dir}, nil
	}
	if i := slices.IndexFunc(nodes, func(e *entry) bool { return slices.ContainsFunc(e.Servers, same) }); i >= 0 {
		return Node{Dir: nodes[i].Dir, Indirect: true}, nil
	}
	// Scripts use localhost:6380 or the machine's name, regardless of the address on which the node listens.
	hasPort := func(own string) bool { return strings.HasSuffix(own, ":"+port) }
	if i := slices.IndexFunc(nodes, func(e *entry) bool { return slices.ContainsFunc(e.Own, hasPort) }); i >= 0 &&
		IsLocal(ips) {
		return Node{Dir: nodes[i].Dir, Indirect: !slices.ContainsFunc(nodes[i].Own, isWildcard)}, nil
	}
	return Node{}, fmt.Errorf("no Mobula node runs at %s: start one with `mobula up` and `--listen %[1]s`, or, "+
		"if that cluster runs on other "+
		"machines, add this one with `mobula join %[1]s --token TOKEN`. "+
		"A program on a machine without a node can also connect to "+
		"the dashboard's port, with the address mobula://HOST%s", address, describe(nodes))
}

// isWildcard reports whether a listener's HOST:PORT stands for all addresses of the machine.
func isWildcard(address string) bool {
	at, err := netip.ParseAddrPort(address)
	return err == nil && at.Addr().IsUnspecified()
}

// describe lists nodes at the end of an error message.
func describe(nodes []*entry) string {
	if len(nodes) == 0 {
		return ""
	}
	var b strings.Builder
	b.WriteString(". These nodes run here:")
	for _, e := range nodes {
		b.WriteString("\n  " + e.Dir)
		if len(e.Servers) > 0 {
			b.WriteString(", in the cluster at " + e.Servers[0])
		}
		if e.Driver > 0 {
			b.WriteString(", started by process " + strconv.Itoa(e.Driver))
		}
	}
	return b.String()
}

// resolve returns the IP addresses of a host. A name that cannot be resolved has none, and matches only the same name.
func resolve(ctx context.Context, host string) []netip.Addr {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	ips, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for i, ip := range ips {
		ips[i] = ip.Unmap()
	}
	return ips
}

func overlap(a, b []netip.Addr) bool {
	return slices.ContainsFunc(a, func(ip netip.Addr) bool { return slices.Contains(b, ip) })
}

// IsLocal reports whether one of the addresses is this machine's.
func IsLocal(ips []netip.Addr) bool {
	var local []netip.Addr
	addresses, _ := net.InterfaceAddrs() // If this fails, only loopback addresses count.
	for _, a := range addresses {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil {
			local = append(local, prefix.Addr())
		}
	}
	return slices.ContainsFunc(ips, netip.Addr.IsLoopback) || overlap(ips, local)
}

package raynode

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mobula-dev/mobula/internal/registry"
)

// DefaultPort is the port of a head, as in Ray.
const DefaultPort = 6379

// allAddresses is the host that stands for every address of this machine, of both IP versions.
const allAddresses = "0.0.0.0"

// lookupTimeout bounds the resolution of one host name.
const lookupTimeout = 10 * time.Second

// HeadAddress is the address of a head.
type HeadAddress struct {
	// Host is a name or an IP address.
	Host string
	// Port is the port for nodes.
	Port int
}

// ParseHeadAddress parses "HOST" or "HOST:PORT".
func ParseHeadAddress(text string) (HeadAddress, error) {
	host, port, err := net.SplitHostPort(text)
	if err != nil {
		host, port = strings.Trim(text, "[]"), strconv.Itoa(DefaultPort)
	}
	number, err := strconv.ParseUint(port, 10, 16)
	_, notIP := netip.ParseAddr(host)
	if err != nil || host == "" || notIP != nil && strings.ContainsAny(host, ":/, ") {
		return HeadAddress{}, fmt.Errorf("%q is not the address of a head, such as 10.0.0.1:%d", text, DefaultPort)
	}
	return HeadAddress{Host: host, Port: int(number)}, nil
}

// String returns "HOST:PORT".
func (a HeadAddress) String() string { return net.JoinHostPort(a.Host, strconv.Itoa(a.Port)) }

// IsThisNode reports whether this process is the one of several alike that must start the head. In a Slurm job that is
// the process on the first node. Otherwise it is the process on the machine that has the address.
func (a HeadAddress) IsThisNode(ctx context.Context) (bool, error) {
	index := os.Getenv("SLURM_NODEID")
	if index != "" && index != "0" {
		return false, nil
	}
	ips, _ := resolve(ctx, a.Host) // The name of another machine may not resolve before its head has started.
	local := registry.IsLocal(ips)
	if index == "0" && !local {
		return false, fmt.Errorf(
			"the head runs on the first node of a Slurm job, but %s is not an address of that node", a.Host,
		)
	}
	return local, nil
}

// Binding says where a node listens, and which address it gives to others.
type Binding struct {
	// Host is the IP address to listen on.
	Host string
	// Advertise is the node's IP address. If it is empty, the node finds one itself.
	Advertise string
}

// Bind returns the binding of a node whose IP address or name is given, or is empty. A node with a loopback address
// listens only there. Any other node listens on all addresses, because probes call it at localhost, and its own address
// may be that of a NAT.
func Bind(ctx context.Context, host string) (Binding, error) {
	if host = strings.Trim(host, "[]"); host == "" {
		return Binding{Host: allAddresses}, nil
	}
	ips, err := resolve(ctx, host)
	if err != nil {
		return Binding{}, fmt.Errorf("find the node's IP address: %w", err)
	}
	ip := ips[max(0, slices.IndexFunc(ips, netip.Addr.Is4))]
	_, notIP := netip.ParseAddr(host)
	switch {
	case ip.IsLoopback() && (notIP == nil || strings.EqualFold(host, "localhost")):
		return Binding{Host: ip.String(), Advertise: ip.String()}, nil
	case ip.IsLoopback() || ip.IsUnspecified(): // Debian resolves a machine's own name to 127.0.1.1.
		return Binding{Host: allAddresses}, nil
	default:
		return Binding{Host: allAddresses, Advertise: ip.String()}, nil
	}
}

// At returns the address to listen on, with a port.
func (b Binding) At(port int) string { return net.JoinHostPort(b.Host, strconv.Itoa(port)) }

// resolve returns at least one IP address of a host, or an error.
func resolve(ctx context.Context, host string) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for i, ip := range ips {
		ips[i] = ip.Unmap()
	}
	return ips, err
}

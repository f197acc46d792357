package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// DefaultPort is the port on which a node listens if no port is given and this one is free.
const DefaultPort = 6380

// ListenAddress is a host and a range of ports on which a node may listen.
type ListenAddress struct {
	// Host is a name or an address of this machine; empty is all addresses.
	Host string
	// First and Last bound the port. If both are zero, the node uses DefaultPort if it is free, and any free port
	// otherwise.
	First, Last uint16
	// AnyPort leaves DefaultPort alone: if First is zero, the system picks a free port.
	AnyPort bool
}

// ParseListenAddress parses "HOST", "HOST:PORT" or "HOST:FIRST-LAST". An IPv6 address must be in brackets if a port
// follows.
func ParseListenAddress(text string) (ListenAddress, error) {
	host, ports, err := split(text)
	if err != nil {
		return ListenAddress{}, err
	}
	p := ListenAddress{Host: host}
	if ports == "" {
		return p, nil
	}
	first, last, isRange := strings.Cut(ports, "-")
	if !isRange {
		last = first
	}
	low, errLow := strconv.ParseUint(first, 10, 16)
	high, errHigh := strconv.ParseUint(last, 10, 16)
	if errLow != nil || errHigh != nil || low == 0 || low > high {
		return ListenAddress{}, fmt.Errorf("%q: want a port from 1 to 65535, or a range such as 7000-7010", ports)
	}
	p.First, p.Last = uint16(low), uint16(high)
	return p, nil
}

// split separates the host from the port or port range.
func split(text string) (host, port string, err error) {
	text = strings.TrimSpace(text)
	if text == "" {
		return "", "", errors.New("the address is empty")
	}
	if _, err := netip.ParseAddr(text); err == nil { // An IPv6 address contains colons.
		return text, "", nil
	}
	if inner, ok := strings.CutPrefix(text, "["); ok && strings.HasSuffix(inner, "]") {
		return strings.TrimSuffix(inner, "]"), "", nil
	}
	if !strings.Contains(text, ":") {
		return text, "", nil
	}
	host, port, err = net.SplitHostPort(text)
	if err == nil && port == "" {
		err = errors.New("no port follows the colon")
	}
	if err != nil {
		return "", "", fmt.Errorf("%q is not an address such as 10.0.0.1:%d: %w", text, DefaultPort, err)
	}
	return host, port, nil
}

// Listen opens the first free port in the range. It tries prefer first, if that is in the range and is not 0.
func (p ListenAddress) Listen(ctx context.Context, prefer uint16) (net.Listener, error) {
	ports := []int{DefaultPort, 0}
	if p.AnyPort {
		ports = ports[1:]
	}
	if p.First != 0 {
		ports = ports[:0]
		for port := int(p.First); port <= int(p.Last); port++ {
			ports = append(ports, port)
		}
	}
	if prefer != 0 && (p.First == 0 || p.First <= prefer && prefer <= p.Last) {
		ports = append([]int{int(prefer)}, ports...)
	}
	for _, port := range ports {
		l, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(p.Host, strconv.Itoa(port)))
		if err == nil || !errors.Is(err, syscall.EADDRINUSE) {
			return l, err
		}
	}
	if p.First == p.Last {
		return nil, &PortTakenError{Host: p.host(), Port: int(p.First)}
	}
	return nil, fmt.Errorf("all ports of %s from %d to %d are taken", p.host(), p.First, p.Last)
}

// PortTakenError says that another socket has the one port on which a node may listen.
type PortTakenError struct {
	// Host describes the address.
	Host string
	// Port is the port.
	Port int
}

// Error suggests a range.
func (e *PortTakenError) Error() string {
	return fmt.Sprintf("port %d of %s is taken: name another one, or a range such as %d-%d", e.Port, e.Host, e.Port,
		min(e.Port+10, 65535))
}

func (p ListenAddress) host() string {
	if p.Host == "" {
		return "this machine"
	}
	return p.Host
}

// Advertised returns the address that other nodes should dial to reach a node that listens on at. wanted is the user's
// choice, "HOST" or "HOST:PORT", or empty. via is the local address of a connection to the cluster, or nil.
func Advertised(at net.Addr, wanted string, via net.Addr) (string, error) {
	listening, ok := at.(*net.TCPAddr)
	if !ok {
		return "", fmt.Errorf("%v is not a TCP address", at)
	}
	port := strconv.Itoa(listening.Port)
	if wanted != "" {
		host, given, err := split(wanted)
		if err != nil {
			return "", err
		}
		if given != "" {
			if n, err := strconv.ParseUint(given, 10, 16); err != nil || n == 0 {
				return "", fmt.Errorf("%q is not a port from 1 to 65535", given)
			}
			port = given
		}
		if ip, err := netip.ParseAddr(host); host == "" || err == nil && ip.IsUnspecified() {
			return "", fmt.Errorf("%q is not an address that other nodes can dial", wanted)
		}
		return net.JoinHostPort(host, port), nil
	}
	if !listening.IP.IsUnspecified() {
		return net.JoinHostPort(listening.IP.String(), port), nil
	}
	// A node that listens on all addresses expects other machines, even if it has joined over loopback.
	if near, ok := via.(*net.TCPAddr); ok && !near.IP.IsLoopback() {
		return net.JoinHostPort(near.IP.String(), port), nil
	}
	interfaces, err := listInterfaces()
	if err != nil {
		return "", fmt.Errorf("find the addresses of this machine: %w", err)
	}
	return net.JoinHostPort(reachable(defaultSources(), interfaces), port), nil
}

// networkInterface is a network interface of this machine.
type networkInterface struct {
	flags     net.Flags
	addresses []net.IP
}

// listInterfaces returns the network interfaces in the system's order.
func listInterfaces() ([]networkInterface, error) {
	all, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	interfaces := make([]networkInterface, len(all))
	for i := range all {
		interfaces[i].flags = all[i].Flags
		addresses, _ := all[i].Addrs() // An interface that was removed meanwhile has no addresses.
		for _, a := range addresses {
			if n, ok := a.(*net.IPNet); ok {
				interfaces[i].addresses = append(interfaces[i].addresses, n.IP)
			}
		}
	}
	return interfaces, nil
}

// defaultSources returns the source addresses of the default routes, IPv4 first. It sends no packet: connecting a UDP
// socket only looks up the route. The destinations are reserved for documentation, so only a default route leads to
// them.
func defaultSources() []net.IP {
	var sources []net.IP
	for _, destination := range []string{"192.0.2.1", "2001:db8::1"} {
		conn, err := net.DialUDP("udp", nil, &net.UDPAddr{IP: net.ParseIP(destination), Port: 9})
		if err != nil {
			continue // There is no such route.
		}
		if local, ok := conn.LocalAddr().(*net.UDPAddr); ok {
			sources = append(sources, local.IP)
		}
		_ = conn.Close() // Nothing was written.
	}
	return sources
}

// reachable returns the address that other machines can most likely reach. That is the source address of a default
// route. Without such a route it is the first address of an interface that is up and is not loopback. Interfaces with a
// carrier come first, and IPv4 before IPv6.
func reachable(sources []net.IP, interfaces []networkInterface) string {
	candidates := slices.Clone(sources)
	for _, wanted := range []net.Flags{net.FlagUp | net.FlagRunning, net.FlagUp} {
		var four, six []net.IP
		for _, i := range interfaces {
			for _, ip := range i.addresses {
				switch {
				case i.flags&wanted != wanted || i.flags&net.FlagLoopback != 0:
				case ip.To4() != nil:
					four = append(four, ip)
				default:
					six = append(six, ip)
				}
			}
		}
		candidates = slices.Concat(candidates, four, six)
	}
	if i := slices.IndexFunc(candidates, net.IP.IsGlobalUnicast); i >= 0 {
		return candidates[i].String()
	}
	return "127.0.0.1"
}

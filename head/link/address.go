package link

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"syscall"
)

// DefaultPort is where a node listens if that is free and no port is named.
const DefaultPort = 6380

// Place is where a node may listen: a host, and a port of a range.
type Place struct {
	// Host is a name or an address of this machine; empty is all addresses.
	Host string
	// First and Last bound the port. Both zero: DefaultPort if it is free, else any.
	First, Last uint16
}

// ParsePlace reads "HOST", "HOST:PORT" or "HOST:FIRST-LAST"; an address of IPv6 stands in brackets where a port follows.
func ParsePlace(text string) (Place, error) {
	host, ports, err := split(text)
	if err != nil {
		return Place{}, err
	}
	p := Place{Host: host}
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
		return Place{}, fmt.Errorf("%q: want a port from 1 to 65535, or a range such as 7000-7010", ports)
	}
	p.First, p.Last = uint16(low), uint16(high)
	return p, nil
}

// split takes the host and what stands for the port apart.
func split(text string) (host, port string, err error) {
	text = strings.TrimSpace(text)
	if text == "" {
		return "", "", errors.New("the address is empty")
	}
	if _, err := netip.ParseAddr(text); err == nil { // an address of IPv6 has colons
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
		return "", "", fmt.Errorf("%q is no address such as 10.0.0.1:%d: %w", text, DefaultPort, err)
	}
	return host, port, nil
}

// Listen opens the first port of the place that is free; before all others prefer, if the place has it and it is not 0.
func (p Place) Listen(ctx context.Context, prefer uint16) (net.Listener, error) {
	ports := []int{DefaultPort, 0}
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
		return nil, fmt.Errorf("port %d of %s is taken: name another one, or a range such as %d-%d", p.First, p.host(), p.First, min(int(p.First)+10, 65535))
	}
	return nil, fmt.Errorf("all ports of %s from %d to %d are taken", p.host(), p.First, p.Last)
}

func (p Place) host() string {
	if p.Host == "" {
		return "this machine"
	}
	return p.Host
}

// Advertised returns the address by which others reach a node that listens at an address. wanted is "HOST" or "HOST:PORT" as the user says, or
// empty; via is this machine's end of a connection to the cluster, or nil.
func Advertised(at net.Addr, wanted string, via net.Addr) (string, error) {
	listening, ok := at.(*net.TCPAddr)
	if !ok {
		return "", fmt.Errorf("%v is no address of TCP", at)
	}
	port := strconv.Itoa(listening.Port)
	if wanted != "" {
		host, given, err := split(wanted)
		if err != nil {
			return "", err
		}
		if given != "" {
			if n, err := strconv.ParseUint(given, 10, 16); err != nil || n == 0 {
				return "", fmt.Errorf("%q is no port from 1 to 65535", given)
			}
			port = given
		}
		if ip, err := netip.ParseAddr(host); host == "" || err == nil && ip.IsUnspecified() {
			return "", fmt.Errorf("%q is no address by which others reach this node", wanted)
		}
		return net.JoinHostPort(host, port), nil
	}
	if !listening.IP.IsUnspecified() {
		return net.JoinHostPort(listening.IP.String(), port), nil
	}
	if near, ok := via.(*net.TCPAddr); ok {
		return net.JoinHostPort(near.IP.String(), port), nil
	}
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		return "", fmt.Errorf("find the addresses of this machine: %w", err)
	}
	return net.JoinHostPort(reachable(addresses), port), nil
}

// reachable returns the first address that other machines may know, those of IPv4 before those of IPv6.
func reachable(addresses []net.Addr) string {
	for _, four := range []bool{true, false} {
		for _, a := range addresses {
			if n, ok := a.(*net.IPNet); ok && n.IP.IsGlobalUnicast() && (n.IP.To4() != nil) == four {
				return n.IP.String()
			}
		}
	}
	return "127.0.0.1"
}

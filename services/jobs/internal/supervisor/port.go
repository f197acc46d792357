package supervisor

import (
	"net"
	"net/netip"
	"net/url"

	"github.com/mobula-dev/mobula/internal/registry"
)

// Port says where the owner's HTTP port can be reached. The zero value cannot be reached.
type Port struct {
	// URL is the port's address on the owner's machine.
	URL string
	// OwnerIP is the address at which other nodes reach the owner.
	OwnerIP string
	// AllAddresses says that the port listens at OwnerIP too.
	AllAddresses bool
}

// urlHere returns the port's address for a process on this machine. It is empty if the port listens only on the
// loopback address of another machine.
func (p Port) urlHere() string {
	u, err := url.Parse(p.URL)
	if err != nil || p.URL == "" {
		return ""
	}
	host, _ := netip.ParseAddr(u.Hostname()) // A name gives the zero value, which is no loopback address.
	owner, _ := netip.ParseAddr(p.OwnerIP)
	switch {
	case !host.IsLoopback() && u.Hostname() != "localhost", registry.IsLocal([]netip.Addr{owner}):
		return p.URL
	case p.AllAddresses && p.OwnerIP != "":
		u.Host = net.JoinHostPort(p.OwnerIP, u.Port())
		return u.String()
	default:
		return ""
	}
}

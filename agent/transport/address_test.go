package transport

import (
	"net"
	"testing"
)

func TestAddressIsOneThatOtherMachinesCanReach(t *testing.T) {
	t.Parallel()
	ips := func(texts ...string) (out []net.IP) {
		for _, text := range texts {
			out = append(out, net.ParseIP(text))
		}
		return out
	}
	const running = net.FlagUp | net.FlagRunning
	var (
		wsl       = networkInterface{running | net.FlagLoopback, ips("127.0.0.1", "10.255.255.254")}
		down      = networkInterface{0, ips("10.1.0.1")}
		unplugged = networkInterface{net.FlagUp, ips("172.17.0.1")}
		six       = networkInterface{running, ips("fe80::1", "2001:db8::5")}
		four      = networkInterface{running, ips("169.254.0.1", "10.0.0.5")}
	)
	for name, c := range map[string]struct {
		sources    []net.IP
		interfaces []networkInterface
		want       string
	}{
		"the default route decides":        {ips("10.9.0.1", "2001:db8::5"), []networkInterface{wsl, four}, "10.9.0.1"},
		"a default route of IPv6":          {ips("2001:db8::5"), []networkInterface{four, six}, "2001:db8::5"},
		"a route from a link-local one":    {ips("fe80::1"), []networkInterface{six, four}, "10.0.0.5"},
		"no default route":                 {nil, []networkInterface{wsl, down, unplugged, six, four}, "10.0.0.5"},
		"only IPv6":                        {nil, []networkInterface{wsl, unplugged, six}, "2001:db8::5"},
		"an interface without a carrier":   {nil, []networkInterface{wsl, down, unplugged}, "172.17.0.1"},
		"no interface that others can use": {nil, []networkInterface{wsl, down}, "127.0.0.1"},
	} {
		if got := reachable(c.sources, c.interfaces); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

package serve

import (
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
)

// trustedProxies are the peers whose X-Forwarded-For and X-Forwarded-Proto headers are believed. The rules are those of
// uvicorn.
type trustedProxies struct {
	all      bool
	networks []netip.Prefix
	names    []string // entries that are not addresses, which match only the same text
}

// trustedFromEnvironment reads FORWARDED_ALLOW_IPS. Without that variable, only the loopback addresses are trusted.
func trustedFromEnvironment() trustedProxies {
	list, ok := os.LookupEnv("FORWARDED_ALLOW_IPS")
	if !ok {
		list = "127.0.0.1,::1"
	}
	return parseTrusted(list)
}

// parseTrusted parses "*", or addresses and networks with commas between them.
func parseTrusted(list string) trustedProxies {
	t := trustedProxies{all: list == "*"}
	for entry := range strings.SplitSeq(list, ",") {
		entry = strings.TrimSpace(entry)
		if address, err := netip.ParseAddr(entry); err == nil {
			t.networks = append(t.networks, netip.PrefixFrom(address, address.BitLen()))
		} else if network, err := netip.ParsePrefix(entry); err == nil && network == network.Masked() {
			t.networks = append(t.networks, network)
		} else if entry != "" {
			t.names = append(t.names, entry)
		}
	}
	return t
}

func (t trustedProxies) contains(host string) bool {
	if t.all {
		return true
	}
	address, err := netip.ParseAddr(host)
	if err != nil {
		return slices.Contains(t.names, host)
	}
	return slices.ContainsFunc(t.networks, func(network netip.Prefix) bool { return network.Contains(address) })
}

// origin returns the address of a request's client as host:port, and reports whether the client uses TLS.
func (t trustedProxies) origin(r *http.Request) (client string, secure bool) {
	client, secure = r.RemoteAddr, r.TLS != nil
	protocols, hops := r.Header["X-Forwarded-Proto"], r.Header["X-Forwarded-For"]
	if len(protocols)+len(hops) == 0 {
		return client, secure
	}
	if peer, _ := splitHop(r.RemoteAddr); !t.contains(peer) {
		return client, secure
	}
	if len(protocols) > 0 {
		switch protocols[len(protocols)-1] {
		case "https", "wss":
			secure = true
		case "http", "ws":
			secure = false
		}
	}
	// Each proxy appends the address of its peer. Entries before the last untrusted one come from the client, and may
	// be forged.
	var host string
	var port int
	for _, hop := range slices.Backward(strings.Split(strings.Join(hops, ","), ",")) {
		if host, port = splitHop(strings.TrimSpace(hop)); !t.contains(host) {
			break
		}
	}
	if host != "" {
		client = net.JoinHostPort(host, strconv.Itoa(port))
	}
	return client, secure
}

// splitHop splits an address whose port is optional. The port is 0 if it is missing.
func splitHop(hop string) (host string, port int) {
	if host, digits, err := net.SplitHostPort(hop); err == nil {
		if port, err := strconv.Atoi(digits); err == nil {
			return host, port
		}
	}
	if strings.HasPrefix(hop, "[") && strings.HasSuffix(hop, "]") {
		return hop[1 : len(hop)-1], 0
	}
	return hop, 0
}

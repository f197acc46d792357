package relay

import (
	"strings"
	"testing"
)

func TestAddresses(t *testing.T) {
	t.Parallel()
	for address, want := range map[string]string{
		"mobula://head":                  "http://head:8265",
		"mobulas://head":                 "https://head:8265",
		"ray://head":                     "http://head:10001",
		"ray://[::1]:7/":                 "http://[::1]:7",
		"mobulas://example.com:443/a/b/": "https://example.com:443/a/b",
		"mobula://":                      "",
		"mobula://head:0":                "",
		"mobula://head:65536":            "",
		"mobula://head:port":             "",
		"http://head:8265":               "",
		"head:8265":                      "",
		"mobula://user:hidden@head":      "",
		"mobula://head?token=hidden":     "",
	} {
		got, err := parseAddress(address)
		if (err == nil) != (want != "") || err == nil && got.String() != want ||
			err != nil && strings.Contains(err.Error(), "hidden") {
			t.Errorf("%s: got %v and %v, want %q", address, got, err, want)
		}
	}
}

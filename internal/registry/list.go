package registry

import (
	"fmt"
	"os"
	"strings"
)

// IsList reports whether an address is a list of addresses. The name of an existing directory may also contain a comma.
func IsList(address string) bool {
	if !strings.Contains(address, ",") {
		return false
	}
	// The socket is missing while the node is down.
	_, err := os.Stat(strings.TrimSuffix(strings.TrimPrefix(address, "unix:"), "/node.sock"))
	return err != nil
}

// RefuseList returns an error if an address is a list of addresses. A command such as "down" must not choose among
// several nodes.
func RefuseList(address string) error {
	if IsList(address) {
		return fmt.Errorf("%s is a list of addresses, which only programs accept: name one node with --address",
			address)
	}
	return nil
}

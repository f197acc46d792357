package httpport

import (
	"fmt"
	"os"
	"strings"
)

// RefuseList returns an error if an address is a service's list of addresses. A command such as "down" must not choose among several nodes.
func RefuseList(address string) error {
	path := strings.TrimSuffix(strings.TrimPrefix(address, "unix:"), "/node.sock") // The socket is missing while the node is down.
	if _, err := os.Stat(path); err != nil && strings.Contains(address, ",") {
		return fmt.Errorf("%s is a list of addresses, which only programs accept: name one node with --address", address)
	}
	return nil
}

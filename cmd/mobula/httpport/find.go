package httpport

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/internal/raytoken"
	"github.com/mobula-dev/mobula/internal/registry"
)

// AddressHelp describes the flag whose value Find takes.
const AddressHelp = "the dashboard's URL, or a cluster's host:port, or a node's directory (default: this " +
	"machine's cluster)"

// Find returns the access to the HTTP port that an address names. If the address is empty, Find uses the first of the
// variables that is set, then MOBULA_ADDRESS and RAY_ADDRESS, and otherwise this machine's cluster.
//
// A URL is used with Ray's token and MOBULA_CA_FILE. Any other address means a node on this machine, whose directory is
// returned too. If that node has no HTTP port, the error is httproute.ErrNotServed.
func Find(ctx context.Context, address string, variables ...string) (_ httproute.Access, nodeDir string, _ error) {
	for _, name := range append(variables, "MOBULA_ADDRESS", "RAY_ADDRESS") {
		address = cmp.Or(address, os.Getenv(name))
	}
	address = cmp.Or(address, registry.Auto)
	if err := registry.RefuseList(address); err != nil {
		return httproute.Access{}, "", err
	}
	switch {
	case strings.HasPrefix(address, "http://"), strings.HasPrefix(address, "https://"):
		token, err := raytoken.ForClient()
		access := httproute.Access{URL: strings.TrimRight(address, "/"), Token: token}
		if file := os.Getenv("MOBULA_CA_FILE"); err == nil && file != "" && strings.HasPrefix(address, "https://") {
			if access.Authorities, err = httproute.ReadAuthorities(file); err != nil {
				err = fmt.Errorf("read the certificates in MOBULA_CA_FILE: %w", err)
			}
		}
		return access, "", err
	case registry.NeedsLookup(address):
		node, err := registry.Find(ctx, address)
		if err != nil {
			return httproute.Access{}, "", err
		}
		nodeDir = node.Dir
	default:
		nodeDir = strings.TrimPrefix(address, "unix:")
		if info, err := os.Stat(nodeDir); err == nil && !info.IsDir() { // It is the node's socket.
			nodeDir = filepath.Dir(nodeDir)
		}
	}
	access, err := httproute.ReadAccess(nodeDir)
	return access, nodeDir, err
}

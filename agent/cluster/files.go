package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/mobula-dev/mobula/agent/authority"
	"github.com/mobula-dev/mobula/agent/internal/file"
)

// The files that a cluster adds to a node's directory. The package comment describes them.
const (
	authorityName = "authority"
	joinTokenName = "join-token"
	addressesName = "addresses"
)

// addresses is saved so that, after a restart, the node finds its cluster and other nodes find the node.
type addresses struct {
	// Listen is the address on which a server listened, and Advertised the address that it gave to other nodes.
	Listen     string `json:"listen,omitempty"`
	Advertised string `json:"advertised,omitempty"`
	// Servers are the addresses of the cluster's servers, except this node.
	Servers []string `json:"servers,omitempty"`
	// Joined is the address at which a member was told to join.
	Joined string `json:"joined,omitempty"`
	// Lease is the lease that a server had.
	Lease time.Duration `json:"lease_ns,omitempty"`
}

func readAddresses(dir string) (a addresses, err error) {
	path := filepath.Join(dir, addressesName)
	text, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return a, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &a)
	}
	if err != nil {
		return a, fmt.Errorf("read %s: %w; the file may be removed", path, err)
	}
	return a, nil
}

func (a addresses) write(dir string) error {
	text, err := json.Marshal(a)
	if err != nil {
		return err
	}
	return file.Replace(filepath.Join(dir, addressesName), append(text, '\n'), true)
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// readAuthority reads the certificate authority from a file. If the file does not exist, it creates both.
func readAuthority(path string) (*authority.Authority, error) {
	text, err := os.ReadFile(path)
	if err == nil {
		a, err := authority.Unmarshal(text)
		if err != nil {
			return nil, fmt.Errorf(
				"read the cluster's certificate authority from %s: %w; removing the file starts a new cluster", path,
				err,
			)
		}
		return a, nil
	}
	if !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	a, err := authority.New(time.Now())
	if err != nil {
		return nil, err
	}
	if text, err = a.Marshal(); err != nil {
		return nil, err
	}
	return a, file.Replace(path, text, true)
}

// readJoinToken reads the first join token from a file. It creates a new token if the file is missing or belongs to
// another authority.
func readJoinToken(path string, a *authority.Authority) (authority.Token, error) {
	known := authority.FingerprintOf(a.Certificate())
	text, err := os.ReadFile(path)
	if err == nil {
		if token, err := authority.ParseToken(string(text)); err == nil && token.Authority == known {
			return token, nil
		}
	} else if !errors.Is(err, os.ErrNotExist) {
		return authority.Token{}, err
	}
	token := authority.Token{Secret: authority.NewSecret(), Authority: known}
	return token, file.Replace(path, []byte(token.String()+"\n"), true)
}

package httproute

import (
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// AccessFile is the file in a node's directory that has its Access. Only the node's user can read it, and it exists
// only while the port is served.
const AccessFile = "http-api.json"

// ErrNotServed says that a node serves no HTTP API.
var ErrNotServed = errors.New("the node serves no HTTP API")

// Access is what a program of the node's user needs to call the node's HTTP API.
type Access struct {
	// URL is the port's address on this machine, without a final slash.
	URL string `json:"url"`
	// Token has the role Write, and is valid until the node stops. It admits no node to the cluster.
	Token string `json:"token"`
	// Certificate is the port's certificate in DER, if the port serves HTTPS.
	Certificate []byte `json:"certificate,omitempty"`
	// DriverPort is the further port for remote drivers, or 0 if there is none.
	DriverPort int `json:"driver_port,omitempty"`
	// Authorities are trusted instead of the system's, if there is no Certificate. They come from the client's
	// environment, and may be nil.
	Authorities *x509.CertPool `json:"-"`
}

// ReadAccess returns the access to the node in a directory. It fails with ErrNotServed if there is none.
func ReadAccess(nodeDir string) (Access, error) {
	var a Access
	text, err := os.ReadFile(filepath.Join(nodeDir, AccessFile))
	if errors.Is(err, fs.ErrNotExist) {
		return a, ErrNotServed
	}
	if err == nil {
		err = json.Unmarshal(text, &a)
	}
	if err != nil {
		return a, fmt.Errorf("read the address of the HTTP API: %w", err)
	}
	return a, nil
}

// ReadAuthorities returns the certificates in a PEM file.
func ReadAuthorities(file string) (*x509.CertPool, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s has no certificate in PEM", file)
	}
	return pool, nil
}

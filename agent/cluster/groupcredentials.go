package cluster

import (
	"time"

	"github.com/mobula-dev/mobula/agent/authority"
)

// GroupCredentials returns a new self-signed certificate and its private key as PEM blocks. A group of workers uses
// them to secure its own connections.
func GroupCredentials() ([]byte, error) { return authority.SelfSigned(time.Now()) }

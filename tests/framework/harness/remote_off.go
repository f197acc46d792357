//go:build !remote

package harness

import "github.com/mobula-dev/mobula/agent"

const remoteBuild = false

// addGateway does nothing, so that the usual tests do not link the HTTP services into every node and worker.
func addGateway(*agent.Config) {}

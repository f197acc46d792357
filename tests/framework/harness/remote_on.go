//go:build remote

package harness

import (
	"os"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/services/dashboard"
	"github.com/mobula-dev/mobula/services/gateway"
	"github.com/mobula-dev/mobula/services/httpapi"
)

const remoteBuild = true

// addGateway makes a node serve its HTTP port, as "mobula up" does. A driver cannot tell a killed node from a network
// that is down, so the grace period is shortened to less than WaitLimit.
func addGateway(cfg *agent.Config) {
	_ = os.Setenv("MOBULA_RECONNECT_GRACE_SECONDS", "10") // It fails only for an invalid name.
	workDir, _ := os.Getwd()                              // Without one, workers start in a scratch directory.
	cfg.Dashboard.Serve = true
	cfg.OpenDashboard = new(httpapi.Config).Opener(dashboard.OpenBehind,
		[]httproute.Open{gateway.Config{WorkDir: workDir}.Open})
}

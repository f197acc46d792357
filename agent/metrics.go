package agent

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
)

// metricsName is the directory in which programs publish their metrics while metrics are served.
const metricsName = "metrics"

// openMetrics serves metrics if a port is configured. It runs before the state is served, because programs cache the
// port of each node.
func (a *Agent) openMetrics(state *stateapi.Server) error {
	dir := filepath.Join(a.cfg.Dir, metricsName)
	switch {
	case a.cfg.MetricsPort == nil:
		return os.RemoveAll(dir) // A previous epoch may have left it.
	case a.cfg.Metrics == nil:
		return errors.New("a metrics port was given, but this program cannot serve metrics")
	}
	var err error
	a.metrics, err = a.cfg.Metrics(*a.cfg.MetricsPort, dir, state, a.log)
	if server, ok := a.metrics.(interface{ Port() int }); ok {
		state.SetMetricsPort(server.Port())
	}
	return err
}

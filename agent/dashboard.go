package agent

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/mobula-dev/mobula/internal/dashboardconfig"
)

// embeddedDashboard is the argument of EmbedDashboard.
var embeddedDashboard dashboardconfig.Open

// EmbedDashboard lets the nodes that this program spawns serve the dashboard and record jobs. Call it from an init
// function, because a spawned node never reaches main.
func EmbedDashboard(open dashboardconfig.Open) { embeddedDashboard = open }

// openDashboard starts the dashboard if the configuration asks for it. The dashboard calls the node's API like any
// other tool of the user.
func (a *Agent) openDashboard() error {
	err := os.Remove(filepath.Join(a.cfg.Dir, dashboardconfig.AccessFile)) // A previous epoch may have left it.
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return err
	case !a.cfg.Dashboard.Wanted():
		return nil
	case a.cfg.OpenDashboard == nil:
		return errors.New("a dashboard was requested, but this program cannot serve one")
	}
	if a.dashboardConn, err = connect(socketOf(a.cfg.Dir), a.dir.token); err != nil {
		return err
	}
	a.dashboard, err = a.cfg.OpenDashboard(a.cfg.Dashboard, dashboardconfig.Node{
		Dir: a.cfg.Dir, Conn: a.dashboardConn, Version: a.cfg.Build, Logger: a.log,
		Ref: a.refOf(), Control: a.records, CreateLog: func(name string) io.WriteCloser { return a.logs.Create(name) },
		StartTool: a.startTool,
	})
	return err
}

func (a *Agent) startTool(cmd *exec.Cmd) (wait func() error, err error) {
	tools := a.tools.Load()
	if tools == nil {
		return nil, errors.New("the node is still starting")
	}
	return (*tools).StartTool(cmd)
}

// closeDashboard stops the dashboard, which needs the node's API until then.
func (a *Agent) closeDashboard() error {
	var err error
	if a.dashboard != nil {
		err = a.dashboard.Close()
	}
	if a.dashboardConn != nil {
		err = errors.Join(err, a.dashboardConn.Close())
	}
	return err
}

// Package dashboard serves the web pages that show a cluster, records its jobs, and writes reports.
// docs/clusters/dashboard.md describes it for users.
//
// The pages are a static application, built from the folder web. They call the node's RPCs as JSON through this
// package, which adds a login and computes nothing about the cluster itself. A record holds the answers to the same
// RPCs for one job, and a report is the application with a record inside.
package dashboard

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/mobula-dev/mobula/internal/dashboardconfig"
	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/services/dashboard/internal/record"
)

// nodeDashboard is the dashboard of a node.
type nodeDashboard struct {
	accessPath string
	server     *Server          // nil if no pages are served
	recorder   *record.Recorder // nil if no jobs are recorded
}

// Open starts the dashboard of a node, as the settings ask for it. It implements dashboardconfig.Open.
func Open(settings dashboardconfig.Settings, node dashboardconfig.Node) (io.Closer, error) {
	return openNode(httproute.Front{}, settings, node)
}

func openNode(
	front httproute.Front, settings dashboardconfig.Settings, node dashboardconfig.Node,
) (_ io.Closer, err error) {
	if settings.HistoryDir != "" {
		if settings.HistoryDir, err = filepath.Abs(settings.HistoryDir); err != nil {
			return nil, fmt.Errorf("find the history directory: %w", err)
		}
	}
	d := &nodeDashboard{accessPath: filepath.Join(node.Dir, dashboardconfig.AccessFile)}
	if err := d.open(front, settings, node); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

func (d *nodeDashboard) open(
	front httproute.Front, settings dashboardconfig.Settings, node dashboardconfig.Node,
) (err error) {
	jobs := NodeJobs(node.Conn, settings.HistoryDir, node.Version)
	if settings.HistoryDir != "" {
		if d.recorder, err = record.Start(*jobs.live, jobs.history, node.Logger); err != nil {
			return err
		}
	}
	if !settings.Serve {
		return nil
	}
	d.server, err = serve(front, settings, jobs, node.Version, node.Logger)
	if _, unusable := errors.AsType[*listenError](err); unusable && !front.FixedPort && settings.Host == "" &&
		settings.Port == dashboardconfig.DefaultPort {
		// Nobody asked for this address. A sandbox without a network can still run a node.
		node.Logger.Warn("the dashboard is off", "error", err)
		return nil
	}
	if err != nil {
		return err
	}
	access := d.server.Access()
	access.HistoryDir, access.Announcement = settings.HistoryDir, access.announcement(node.Dir)
	node.Logger.Info("the dashboard is served", "url", access.URL)
	return access.write(d.accessPath)
}

// Close stops serving, and writes the final records.
func (d *nodeDashboard) Close() error {
	var err error
	if d.server != nil {
		err = errors.Join(os.RemoveAll(d.accessPath), d.server.Close())
	}
	if d.recorder != nil {
		d.recorder.Close()
	}
	return err
}

// ServeHistory serves the records in settings.HistoryDir, without a cluster.
func ServeHistory(settings dashboardconfig.Settings, version string, log *slog.Logger) (*Server, error) {
	jobs := RecordedJobs(settings.HistoryDir)
	if _, err := jobs.history.List(); err != nil {
		return nil, fmt.Errorf("read the history directory: %w", err)
	}
	return serve(httproute.Front{}, settings, jobs, version, log)
}

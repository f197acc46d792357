//go:build !mobula_thin

// Package dashboard gives the node that mobula.Init starts a dashboard, and a record of its job.
//
//	ctx, stop, err := mobula.Init(ctx, dashboard.Serve(), dashboard.Record("history"))
//
// It is a package of its own because it adds an HTTP server and the pages to a program. A program that uses a node of
// "mobula up" does not need it: that node has its own dashboard, and Init only warns about these options.
package dashboard

import (
	"context"
	"errors"
	"path/filepath"
	"strings"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
	"github.com/mobula-dev/mobula/internal/dashboardconfig"
	service "github.com/mobula-dev/mobula/services/dashboard"
)

//nolint:gochecknoinits // A node is this program, taken over before main. Only programs that import this package shall carry the code.
func init() { agent.EmbedDashboard(service.Open) }

// Serve serves the dashboard at 127.0.0.1:8265, as ServeAt does.
func Serve() mobula.InitOption { return ServeAt("", dashboardconfig.DefaultPort) }

// ServeAt serves the dashboard at an address, until the session is closed. An empty host is 127.0.0.1. If the port is
// taken or 0, the node uses a free port. Init prints a link that logs a browser in, to the writer of mobula.WithOutput.
func ServeAt(host string, port int) mobula.InitOption {
	return option[mobula.InitOption](func(s *dashboardconfig.Settings) { s.Serve, s.Host, s.Port = true, host, port })
}

// Record makes the node keep a record of the job in a directory, which it creates if necessary. "mobula dashboard DIR"
// shows the records there, and "mobula report --history-dir DIR" writes one as an HTML file. With an empty dir, nothing
// is recorded.
func Record(dir string) mobula.InitOption {
	return option[mobula.InitOption](func(s *dashboardconfig.Settings) { s.HistoryDir = dir })
}

// configuration is the part of Init's configuration that this package changes.
type configuration interface {
	ChangeDashboard(change func(*dashboardconfig.Settings), announce func(nodeDir string) string)
}

// option returns an option of Init. It is generic because package mobula does not export the type that its options
// change.
func option[Option ~func(C), C configuration](change func(*dashboardconfig.Settings)) Option {
	return func(c C) { c.ChangeDashboard(change, announce) }
}

func announce(nodeDir string) string {
	access, _ := service.ReadAccess(nodeDir) // A node that only records has nothing to announce.
	return access.Announcement
}

// Link returns a new link that logs one browser in to the dashboard of the session's node. Anyone with the link can
// stop the node's work.
func Link(ctx context.Context) (string, error) {
	rt, _ := core.From(ctx)
	if rt == nil {
		return "", errors.New("there is no session: call mobula.Init first")
	}
	if rt.Session.Remote() != nil {
		return "", errors.New("a remote driver cannot create a link: run \"mobula dashboard\" on the node's machine")
	}
	access, err := service.ReadAccess(filepath.Dir(strings.TrimPrefix(rt.Session.Welcome().GetAddress(), "unix:")))
	if err != nil {
		return "", err
	}
	return access.Link(false), nil
}

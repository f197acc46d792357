package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/cmd/mobula/httpport"
	"github.com/mobula-dev/mobula/internal/dashboardconfig"
	"github.com/mobula-dev/mobula/services/dashboard"
	"github.com/mobula-dev/mobula/services/httpapi"
)

const dashboardHelp = `Open the dashboard of a running node in a browser. The command prints a link with a login code that
works once, within a day. On a machine without a browser, forward the port and open the link
elsewhere.

With DIR, the command needs no cluster. It serves the job records in that history directory until
Ctrl-C. "mobula up --history-dir" writes such records.

  mobula dashboard
  mobula dashboard --read-only --no-browser
  mobula dashboard ~/mobula-history`

// dashboardOptions are the flags that say where a dashboard is served.
type dashboardOptions struct {
	dashboardconfig.Settings
	off bool // --no-dashboard
	api httpapi.Config
}

// listenFlags are the flags that addressFlags adds.
var listenFlags = []string{"dashboard-host", "dashboard-port", "dashboard-allow-host"}

func (o *dashboardOptions) addressFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&o.Host, "dashboard-host", "",
		"`address` to serve the dashboard on; 0.0.0.0 lets other machines log in, over plain HTTP (default: 127.0.0.1)")
	f.IntVar(&o.Port, "dashboard-port", dashboardconfig.DefaultPort,
		"`port` of the dashboard; if it is taken or 0, a free port is used")
	f.StringArrayVar(&o.AllowedHosts, "dashboard-allow-host", nil,
		"further host `name` by which browsers reach the dashboard, such as that of a proxy; may be repeated")
}

// nodeFlags adds the flags of up and join.
func (o *dashboardOptions) nodeFlags(cmd *cobra.Command) {
	o.addressFlags(cmd)
	httpport.TLSFlags(cmd, &o.api)
	cmd.Flags().StringVar(&o.HealthAddress, "health-address", "",
		"`host:port` on which to answer health probes, without authentication (default: only on the dashboard's port)")
	cmd.Flags().StringVar(&o.HistoryDir, "history-dir", "",
		"`directory` in which each job of the cluster leaves a record, "+
			"for the dashboard and for reports (default: no records)")
}

func (o *dashboardOptions) check() error {
	if o.Port < 0 || o.Port > 65535 {
		return fmt.Errorf("--dashboard-port %d: want a port from 0 to 65535", o.Port)
	}
	for _, name := range o.AllowedHosts {
		if name == "" || strings.ContainsAny(name, "/*, ") {
			return fmt.Errorf("--dashboard-allow-host %q: want one host name, such as mobula.example.com", name)
		}
	}
	return nil
}

// apply adds the flags to the configuration of a node. A node that joins serves a dashboard only if a flag says where.
func (o *dashboardOptions) apply(cmd *cobra.Command, cfg *agent.Config) error {
	if o.off && given(cmd, listenFlags...) {
		return errors.New("--no-dashboard cannot be combined with the other --dashboard flags")
	}
	if given(cmd, "health-address") {
		colon := strings.LastIndex(o.HealthAddress, ":")
		if _, err := strconv.ParseUint(o.HealthAddress[colon+1:], 10, 16); err != nil || colon < 0 {
			return fmt.Errorf("--health-address %q: want host:port, such as 0.0.0.0:%d", o.HealthAddress,
				httpapi.DefaultHealthPort)
		}
	}
	if cfg.SharedSecret != nil {
		o.api.ClusterToken = cfg.SharedSecret.Value
	}
	cfg.Dashboard, cfg.OpenDashboard = o.Settings, httpport.Opener(&o.api)
	cfg.Dashboard.Serve = !o.off && (cfg.Join == nil || given(cmd, listenFlags...))
	if err := errors.Join(o.check(), httpport.CheckTLS(&o.api, cfg.Dashboard.Serve)); err != nil || o.HistoryDir == "" {
		return err
	}
	var err error
	// A detached node changes its working directory, and may then restart.
	cfg.Dashboard.HistoryDir, err = filepath.Abs(o.HistoryDir)
	return err
}

// dashboardCommand holds the flags of "mobula dashboard".
type dashboardCommand struct {
	target                     target
	history                    dashboardOptions
	noBrowser, readOnly, token bool
}

func newDashboard() *cobra.Command {
	var c dashboardCommand
	cmd := &cobra.Command{
		Use:   "dashboard [DIR]",
		Short: "Open the dashboard of a cluster, or of a history directory",
		Long:  dashboardHelp,
		Args:  cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := c.check(cmd, args); err != nil {
				return &usageError{err: err, command: cmd.CommandPath()}
			}
			if len(args) == 1 {
				return c.serveHistory(cmd, args[0])
			}
			return c.target.ask(cmd, func(_ context.Context, node *agent.Client) error {
				return c.openNode(cmd, node.Dir())
			})
		},
	}
	c.target.flags(cmd)
	c.history.addressFlags(cmd)
	f := cmd.Flags()
	f.BoolVar(&c.noBrowser, "no-browser", false, "only print the link")
	f.BoolVar(&c.readOnly, "read-only", false,
		"log in as a user who cannot stop jobs, cancel tasks, kill actors or drain nodes")
	f.BoolVar(&c.token, "token", false, "print a bearer token for scripts instead of a link")
	return cmd
}

func (c *dashboardCommand) check(cmd *cobra.Command, args []string) error {
	switch {
	case len(args) == 1 && given(cmd, "address", "token"):
		return errors.New("--address and --token are for a running node, and cannot be combined with DIR")
	case len(args) == 0 && given(cmd, listenFlags...):
		return errors.New(`the --dashboard flags need DIR; a running node got them from "mobula up"`)
	default:
		return c.history.check()
	}
}

// openNode logs the user in to the dashboard of the node in a directory.
func (c *dashboardCommand) openNode(cmd *cobra.Command, dir string) error {
	access, err := dashboard.ReadAccess(dir)
	switch {
	case errors.Is(err, dashboard.ErrNotServed):
		return fmt.Errorf("%w\n"+
			`Run this command on the machine of "mobula up", or start this node with --dashboard-port`, err)
	case err != nil:
		return err
	case c.token && c.readOnly:
		_, err = fmt.Fprintln(cmd.OutOrStdout(), access.ReadToken)
	case c.token:
		_, err = fmt.Fprintln(cmd.OutOrStdout(), access.Token)
	default:
		err = c.show(cmd, access, dir)
	}
	return err
}

// serveHistory serves the records in a directory until a signal arrives.
func (c *dashboardCommand) serveHistory(cmd *cobra.Command, dir string) error {
	if _, running, _ := agent.Holder(dir); running {
		return fmt.Errorf("%s is the directory of a node, not a history directory: use --address %s", dir, quote(dir))
	}
	ctx, cancel := context.WithCancel(cmd.Context())
	defer cancel()
	defer agent.OnSignal(func(os.Signal) { cancel() })()
	private, err := os.MkdirTemp("", "mobula-dashboard-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(private) //nolint:errcheck // it holds only a link that is no longer valid
	c.history.HistoryDir = dir
	server, err := dashboard.ServeHistory(c.history.Settings, buildVersion(),
		slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil)))
	if err != nil {
		return err
	}
	for _, note := range append(server.Access().Notes, "Serving the records in "+dir+". Stop with Ctrl-C.") {
		cmd.PrintErrln(note)
	}
	if err = c.show(cmd, server.Access(), private); err == nil {
		<-ctx.Done()
	}
	return errors.Join(err, server.Close())
}

// show prints a link, and opens another in a browser if there is one. privateDir is a directory that only this user can
// read.
func (c *dashboardCommand) show(cmd *cobra.Command, access dashboard.Access, privateDir string) error {
	if _, err := fmt.Fprintln(cmd.OutOrStdout(), access.Link(c.readOnly)); err != nil || c.noBrowser {
		return err
	}
	if err := openBrowser(access.Link(c.readOnly), privateDir); err != nil {
		cmd.PrintErrf("Open the link in a browser. None was started: %v.\n", err)
	}
	return nil
}

// openBrowser starts the user's browser on a link. Other users can read the arguments of a process, so the browser gets
// a private file that redirects to the link.
func openBrowser(link, privateDir string) error {
	program := os.Getenv("BROWSER")
	switch {
	case program != "":
	case runtime.GOOS == "darwin":
		program = "open"
	case os.Getenv("DISPLAY") != "" || os.Getenv("WAYLAND_DISPLAY") != "":
		program = "xdg-open"
	default:
		return errors.New("there is no display, and BROWSER is not set")
	}
	page, err := filepath.Abs(filepath.Join(privateDir, "dashboard-login.html"))
	if err != nil {
		return err
	}
	if err := os.WriteFile(page, dashboard.RedirectPage(link), 0o600); err != nil {
		return err
	}
	browser := exec.Command(program, page) // not CommandContext: the browser outlives this command
	browser.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := browser.Start(); err != nil {
		return err
	}
	return browser.Process.Release()
}

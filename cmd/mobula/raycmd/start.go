package raycmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/agent/raynode"
	"github.com/mobula-dev/mobula/cmd/mobula/leaseflags"
	"github.com/mobula-dev/mobula/cmd/mobula/termination"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/internal/raytoken"
	"github.com/mobula-dev/mobula/services/dashboard"
	"github.com/mobula-dev/mobula/services/httpapi"
)

const startHelp = `Start the head of a new cluster, or a member that joins one. The command returns when the node is
usable, and leaves it running until "ray stop". With --block, the node runs in the foreground.

Members prove to the head that they have its token, from RAY_AUTH_TOKEN, RAY_AUTH_TOKEN_PATH or
~/.ray/auth_token. A head that finds no token creates that file. RAY_AUTH_MODE=disabled turns
authentication off.

A member waits for a head that is not up yet. If it loses its head, it stops its work, and joins
again when a head answers at the same address. Ray's other flags are accepted.

  mobula ray start --head --num-cpus 8
  RAY_AUTH_TOKEN=… mobula ray start --address 10.0.0.1:6379 --resources '{"disk": 2}'`

// dirVariable passes the node's directory to the process in the background.
const dirVariable = "MOBULA_RAY_START_DIR"

// startCommand holds the flags of "ray start".
type startCommand struct {
	nodeFlags
	head, block   bool
	address       string
	port          uint16
	rejoinTimeout time.Duration
}

func newStart(program Program) *cobra.Command {
	var c startCommand
	cmd := &cobra.Command{
		Use: "start", Short: "Start a head or a member on this machine", Long: startHelp, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return c.run(cmd, program) },
	}
	f := cmd.Flags()
	f.BoolVar(&c.head, "head", false, "start the head of a new cluster")
	f.Uint16Var(&c.port, "port", raynode.DefaultPort,
		"`port` on which the head listens for other nodes; 0 picks a free port")
	f.StringVar(&c.address, "address", "",
		"`host:port` of the head to join, or auto for the cluster of this machine's node")
	f.BoolVar(&c.block, "block", false,
		"run the node in the foreground; the exit status is 0 after a stop, and 1 after a failure")
	leaseflags.AddRejoinTimeout(cmd)
	c.register(cmd)
	return cmd
}

func (c *startCommand) run(cmd *cobra.Command, program Program) (err error) {
	if c.head == (c.address != "") {
		return usage(cmd, errors.New("give either --head, or --address with the address of a head"))
	}
	if _, err := leaseflags.Lease(cmd, c.head); err != nil {
		return usage(cmd, err)
	}
	if c.rejoinTimeout, err = leaseflags.RejoinTimeout(cmd); err != nil {
		return usage(cmd, err)
	}
	l, err := newLaunch(cmd, program, &c.nodeFlags, c.ip)
	if err != nil {
		return err
	}
	if c.head {
		err = l.asHead(int(c.port))
	} else {
		err = c.prepareMember(l)
	}
	switch {
	case err != nil:
		return err
	case c.block || l.inBackground():
		return l.run(cmd.Context())
	default:
		return l.detach()
	}
}

func (c *startCommand) prepareMember(l *launch) error {
	ctx, cancel := context.WithTimeout(l.cmd.Context(), callTimeout)
	defer cancel()
	head, err := raynode.FindHead(ctx, c.address)
	if err != nil {
		return err
	}
	if l.cmd.Flags().Changed("port") {
		l.note("--port does nothing: it is the head's port.")
	}
	return l.asMember(head, c.rejoinTimeout)
}

// launch is the start of one node, in this process or in the background.
type launch struct {
	cmd     *cobra.Command
	program Program
	flags   *nodeFlags
	binding raynode.Binding
	cfg     raynode.Config
	secret  raynode.Secret // of a head
	storage string         // the directory of a head that keeps its state, or empty
	// report is set in the process in the background. It sends the banner to the process that the user started.
	report func(banner string) error
}

// newLaunch validates the flags. ip is the node's address or name, and may be empty.
func newLaunch(cmd *cobra.Command, program Program, flags *nodeFlags, ip string) (_ *launch, err error) {
	l := &launch{cmd: cmd, program: program, flags: flags, report: program.Detached()}
	if l.binding, err = raynode.Bind(cmd.Context(), ip); err != nil {
		return nil, err
	}
	if l.cfg.Node, err = flags.config(cmd, l.binding); err != nil {
		return nil, usage(cmd, err)
	}
	if l.cfg.DrainTimeout, err = termination.DrainTimeout(cmd); err != nil {
		return nil, usage(cmd, err)
	}
	// All nodes of symmetric-run have the flags of the head.
	if l.cfg.Node.Lease, err = leaseflags.Lease(cmd, true); err != nil {
		return nil, usage(cmd, err)
	}
	l.cfg.Node.Build, l.cfg.Password, l.cfg.JoinTimeout = program.Version, flags.usablePassword(), flags.joinTimeout
	for _, note := range append(flags.notes(cmd), applyVariables(&l.cfg.Node)...) {
		l.note(note)
	}
	return l, nil
}

func (l *launch) inBackground() bool { return l.report != nil }

// note tells the user something, unless the process that the user started has done so.
func (l *launch) note(sentence string) {
	if !l.inBackground() {
		l.cmd.PrintErrln(sentence)
	}
}

// asHead makes the node a head. Port 0 picks a free port.
func (l *launch) asHead(port int) (err error) {
	if l.storage, err = raynode.HeadStorage(); err != nil {
		return err
	}
	if l.secret, err = raynode.HeadSecret(l.cfg.Password); err != nil {
		return err
	}
	if l.secret.Created {
		l.note("Created an authentication token in " + l.secret.Source + ".")
	}
	if l.secret.Disabled {
		l.note("Warning: " + httpapi.DisabledWarning)
	}
	l.cfg.Node.SharedSecret = &l.secret.SharedSecret
	if port != 0 {
		l.cfg.Node.Listen = l.binding.At(port)
	}
	return l.flags.http.apply(l)
}

// asMember makes the node a member.
func (l *launch) asMember(head raynode.HeadAddress, rejoinTimeout time.Duration) error {
	if head.Port == 0 {
		return usage(l.cmd, fmt.Errorf("--address %v: the port of a head cannot be 0", head))
	}
	disabled, err := raytoken.Disabled()
	if err != nil {
		return err
	}
	if disabled {
		l.note("Warning: " + httpapi.DisabledWarning)
	}
	l.cfg.Node.Join, l.cfg.RejoinTimeout = &agent.Join{Address: head.String()}, rejoinTimeout
	if l.flags.memberPort != 0 {
		l.cfg.Node.Listen = l.binding.At(int(l.flags.memberPort))
	}
	return l.flags.http.apply(l)
}

// prepareDir gives the node its directory.
func (l *launch) prepareDir() (err error) {
	node := &l.cfg.Node
	switch {
	case l.storage != "":
		node.Dir, node.Persistent = l.storage, true
		node.DataDir, err = raynode.OpenStorage(l.storage, l.flags.tempDir)
	case l.inBackground():
		node.Dir = os.Getenv(dirVariable)
	default:
		node.Dir, err = raynode.NewDir(l.flags.tempDir)
	}
	return err
}

// removeDir removes the directory of a node that did not start. Scripts repeat a start until it succeeds, so nothing
// may pile up.
func (l *launch) removeDir() error {
	if l.storage != "" {
		return nil
	}
	return os.RemoveAll(l.cfg.Node.Dir)
}

// detach starts the node in the background, and returns when it is ready.
func (l *launch) detach() (err error) {
	// The wait happens here, because a process in the background must be ready within a minute.
	if join := l.cfg.Node.Join; join != nil {
		waiting := func() {
			l.note(fmt.Sprintf("Waiting up to %v for the head at %s.", l.cfg.JoinTimeout, join.Address))
		}
		if err := raynode.AwaitHead(l.cmd.Context(), join.Address, l.cfg.JoinTimeout, waiting); err != nil {
			return err
		}
	}
	if err := l.prepareDir(); err != nil {
		return err
	}
	if err = os.Setenv(dirVariable, l.cfg.Node.Dir); err == nil {
		err = l.program.Detach(l.cmd, l.cfg.Node.Dir)
	}
	if err != nil { // The error has the end of the log.
		err = errors.Join(err, l.removeDir())
	}
	return errors.Join(err, os.Unsetenv(dirVariable))
}

// run runs the node in this process until it stops.
func (l *launch) run(ctx context.Context) (err error) {
	if err := errors.Join(l.prepareDir(), os.Unsetenv(dirVariable)); err != nil {
		return err
	}
	report := l.report
	if !l.inBackground() {
		report = func(banner string) error {
			_, err := io.WriteString(l.cmd.OutOrStdout(), banner)
			return err
		}
	}
	started := false
	l.cfg.Ready = func(node *agent.Agent) error {
		banner, err := l.banner(ctx, node)
		if err != nil {
			return err
		}
		started = true
		return report(node.Warnings() + banner)
	}
	if err = raynode.Run(ctx, l.cfg); !started && !l.inBackground() {
		return errors.Join(err, l.removeDir())
	}
	return err
}

// banner tells the user how to use the node. Scripts search it for Ray's lines "Local node IP", "Ray runtime started"
// and "ray start --address".
func (l *launch) banner(ctx context.Context, node *agent.Agent) (string, error) {
	c, err := agent.Dial(ctx, node.Address())
	if err != nil {
		return "", err
	}
	status, err := c.GetStatus(ctx, new(mobulav1.GetStatusRequest))
	if err := errors.Join(err, c.Close()); err != nil {
		return "", err
	}
	text := fmt.Sprintf("Local node IP: %s\n\nRay runtime started. It is Mobula %s, in process %d, "+
		"with its files in %s\n\n",
		raynode.Label(status.GetNode(), addressLabel), l.program.Version, os.Getpid(), l.cfg.Node.Dir)
	if head := node.JoinInfo(); head != nil {
		text += fmt.Sprintf("To add another node to this cluster, run\n  ray start --address='%s'\n", head.Address)
		if !l.secret.Disabled {
			text += "That node needs the secret from " + l.secret.Source + ". " + passOn(l.secret) + "\n"
		}
	}
	if access, err := dashboard.ReadAccess(l.cfg.Node.Dir); err == nil {
		lines := []string{"To log in to the dashboard at " + access.URL + ", run", "  mobula dashboard --address auto"}
		text += strings.Join(append(lines, access.Notes...), "\n") + "\n"
	}
	if access, err := httproute.ReadAccess(l.cfg.Node.Dir); err == nil {
		text += "To connect a program to this cluster through its HTTP port, use the address\n  mobula" +
			strings.TrimPrefix(access.URL, "http") + "\n"
		if access.DriverPort != 0 {
			text += fmt.Sprintf("Port %d serves such programs too.\n", access.DriverPort)
		} else {
			text += "The port for ray:// addresses is taken: choose another with --" + driverPortFlag + ".\n"
		}
	}
	return text + "To stop this machine's nodes, run\n  ray stop\n", nil
}

// passOn says how another node gets the head's secret.
func passOn(secret raynode.Secret) string {
	if secret.Source == raynode.PasswordSource {
		return "Pass the same flag there."
	}
	return `Unless it has the same home directory or environment, set RAY_AUTH_TOKEN there to what "ray get-auth-token" prints here.`
}

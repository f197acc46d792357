package rayapi

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/raytoken"
	"github.com/mobula-dev/mobula/internal/workdir"
)

const (
	// stopGrace is how long a program may take to clean up after SIGTERM.
	stopGrace = 5 * time.Second
	// errorOutputMax is how much of the end of a program's error output is kept for a message.
	errorOutputMax = 2 << 10
)

// pythonLauncher starts the program mobula.ray._serve_routes. The docstring of mobula.serve._rest has the protocol.
type pythonLauncher struct {
	python  string // the interpreter
	nodeDir string
	workDir string // applications are imported from here
	control mobulav1.ControlPlaneServiceClient

	startTool func(*exec.Cmd) (wait func() error, err error) // see dashboardconfig.Node
}

// program is a running Python program. Only one goroutine at a time may call ask.
type program struct {
	cmd     *exec.Cmd
	cancel  context.CancelFunc
	input   io.WriteCloser
	answers *bufio.Reader
	errors  lastBytes
	wait    func() // waits until the program has exited; it may be repeated
}

// refusedError is the error with which a program has answered.
type refusedError struct{ message string }

// Error returns the message.
func (e *refusedError) Error() string { return e.message }

// start starts a command of the program. The program is stopped when ctx is canceled, and its owner must call finish in
// any case.
func (l pythonLauncher) start(ctx context.Context, command string) (*program, error) {
	libraries, err := runningServe(ctx, l.control)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	p := &program{
		cmd:    exec.CommandContext(ctx, l.python, "-m", "mobula.ray._serve_routes", command, "unix:"+l.nodeDir),
		cancel: cancel,
	}
	if p.cmd.Dir = l.workDir; !workdir.Usable(l.workDir) {
		p.cmd.Dir = workdir.ScratchPath(l.nodeDir, "serve")
		_ = os.MkdirAll(p.cmd.Dir, 0o700) // Starting the program reports the error.
	}
	// Replicas inherit the environment of this driver, and must not get the cluster's secret.
	p.cmd.Env = slices.DeleteFunc(p.cmd.Environ(), func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		return name == raytoken.Variable || name == raytoken.PathVariable
	})
	if libraries != "" { // Otherwise the Python environment decides which Serve starts.
		p.cmd.Env = append(p.cmd.Env, "MOBULA_RAY_LIBRARIES="+libraries)
	}
	if binary, err := os.Executable(); err == nil && os.Getenv("MOBULA_BINARY") == "" {
		p.cmd.Env = append(p.cmd.Env, "MOBULA_BINARY="+binary) // for the proxies
	}
	p.cmd.Stderr, p.cmd.WaitDelay = &p.errors, stopGrace
	p.cmd.Cancel = func() error { return p.cmd.Process.Signal(syscall.SIGTERM) }
	input, inputErr := p.cmd.StdinPipe()
	output, outputErr := p.cmd.StdoutPipe()
	err = errors.Join(inputErr, outputErr)
	var wait func() error
	if err == nil {
		wait, err = l.startTool(p.cmd)
	}
	if err != nil {
		cancel()
		return nil, errorf(http.StatusServiceUnavailable, "Serve needs Python: %v. %s", err, pythonAdvice)
	}
	p.input, p.answers = input, bufio.NewReader(output)
	p.wait = sync.OnceFunc(func() { _ = wait() }) // Its answers say whether it has succeeded.
	return p, nil
}

const pythonAdvice = "Start the node with MOBULA_PYTHON set to a Python that has the mobula package."

// ask sends a line and decodes the answer into a value, unless the value is nil. If ctx is canceled first, the program
// is stopped.
func (p *program) ask(ctx context.Context, line []byte, into any) error {
	defer context.AfterFunc(ctx, p.cancel)()
	_, _ = p.input.Write(append(line, '\n')) // If the program has exited, reading fails too.
	answer, err := p.answers.ReadBytes('\n')
	if err != nil {
		p.finish()
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return errorf(http.StatusServiceUnavailable,
			"Serve's Python program has exited (%v). %s Its last output was:\n%s",
			p.cmd.ProcessState, pythonAdvice, strings.ToValidUTF8(string(p.errors), "?"))
	}
	var failure struct {
		Error string `json:"error"`
	}
	if err := json.Unmarshal(answer, &failure); err != nil {
		return errorf(http.StatusServiceUnavailable, "Serve's Python program has answered %.200q. %s",
			answer, pythonAdvice)
	}
	switch {
	case failure.Error != "":
		return &refusedError{failure.Error}
	case into == nil:
		return nil
	default:
		return json.Unmarshal(answer, into)
	}
}

// finish lets the program exit by itself, so that its job counts as succeeded. It stops a program that takes too long,
// and may be repeated.
func (p *program) finish() {
	defer time.AfterFunc(stopGrace, p.cancel).Stop()
	_ = p.input.Close() // It may be closed already.
	p.wait()
	p.cancel()
}

// lastBytes keeps the end of what is written to it.
type lastBytes []byte

// Write implements io.Writer.
func (b *lastBytes) Write(p []byte) (int, error) {
	*b = append(*b, p...)
	*b = (*b)[max(0, len(*b)-errorOutputMax):]
	return len(p), nil
}

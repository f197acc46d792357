// Package relay starts the process that connects a remote driver to its cluster. That process is "mobula relay", so a
// user's program links no code for HTTP or WebSockets. To the driver, the relay's directory looks like that of a node;
// see docs/internals/protocol/remote-drivers.md.
package relay

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/cause"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
)

const (
	// envBinary names the mobula program, if it is not on PATH.
	envBinary = "MOBULA_BINARY"
	// startTimeout bounds the wait for the relay's first line. The relay itself gives up connecting after 30 seconds.
	startTimeout = 2 * time.Minute
	// exitTimeout is how long Close waits. A relay whose connection is down stays longer, to deliver the driver's last
	// frames.
	exitTimeout = 2 * time.Second
	// lineMax is the longest first line in bytes.
	lineMax = 64 << 10

	installHint = "run \"make build\" in a clone of Mobula's repository, and put bin/mobula on PATH or name it in " +
		envBinary
)

// IsRemote reports whether an address is that of a cluster's gateway.
func IsRemote(address string) bool {
	scheme, _, ok := strings.Cut(address, "://")
	return ok && (scheme == "mobula" || scheme == "mobulas" || scheme == "ray")
}

// Info is what a relay reports when it has connected.
type Info struct {
	// Dir is the relay's directory.
	Dir string `json:"dir"`
	// OS and Arch are the GOOS and the GOARCH of the node.
	OS   string `json:"os"`
	Arch string `json:"arch"`
}

// Process is a running relay, which serves one session. It exits when that session closes, or when this process exits.
type Process struct {
	Info

	stdin  io.Closer
	exited chan struct{}
}

// Start starts a relay, and waits until it has connected. Unless ctx is done first, the error is a *core.Error.
// With failover, the relay gives up a broken connection within seconds.
func Start(ctx context.Context, address string, failover bool) (*Process, error) {
	program, err := exec.LookPath(cmp.Or(os.Getenv(envBinary), "mobula"))
	if err != nil {
		return nil, failure(mobulav1.ErrorKind_ERROR_KIND_NOT_FOUND, installHint,
			"a remote driver needs the mobula program: %v", err)
	}
	cmd := exec.Command(program, "relay", address) //nolint:noctx // The relay outlives ctx.
	if failover {
		cmd.Env = append(os.Environ(), "MOBULA_RELAY_FAILOVER=1")
	}
	p := &Process{exited: make(chan struct{})}
	stdout, err := cmd.StdoutPipe()
	if err == nil {
		p.stdin, err = cmd.StdinPipe()
	}
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, failure(mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, installHint, "start the relay: %v", err)
	}
	first := make(chan []byte, 1)
	go func() { // It finishes when the relay exits.
		defer close(p.exited)
		// An incomplete line is not valid JSON.
		line, _ := bufio.NewReader(io.LimitReader(stdout, lineMax)).ReadBytes('\n')
		first <- line
		_ = cmd.Wait() // The line or the session reports why the relay has exited.
	}()
	select {
	case line := <-first:
		err = p.parse(line, program)
	case <-time.After(startTimeout):
		err = failure(mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, installHint, "%s relay did not answer within %v",
			program, startTimeout)
	case <-ctx.Done():
		err = fmt.Errorf("connect to %s: %w", address, cause.Of(ctx))
	}
	if err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

// parse reads the relay's first line.
func (p *Process) parse(line []byte, program string) error {
	var report struct {
		Info
		Error struct {
			Kind    string `json:"kind"`
			Message string `json:"message"`
			Hint    string `json:"hint"`
		} `json:"error"`
	}
	err := json.Unmarshal(line, &report)
	switch e := report.Error; {
	case e.Message != "":
		kind := mobulav1.ErrorKind(mobulav1.ErrorKind_value["ERROR_KIND_"+e.Kind])
		return failure(cmp.Or(kind, mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE), e.Hint, "%s", e.Message)
	case err != nil || report.Dir == "":
		return failure(mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, installHint,
			"%s started no relay: it may be an older version of the mobula program", program)
	}
	p.Info = report.Info
	return nil
}

// Close tells the relay to exit, and briefly waits for that. It may be called more than once.
func (p *Process) Close() {
	_ = p.stdin.Close() // It is closed already if the relay has exited.
	select {
	case <-p.exited:
	case <-time.After(exitTimeout):
	}
}

func failure(kind mobulav1.ErrorKind, hint, format string, args ...any) error {
	return &core.Error{
		Value: &mobulav1.ErrorValue{
			Kind:      kind,
			Message:   fmt.Sprintf(format, args...),
			Hint:      hint,
			Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		},
	}
}

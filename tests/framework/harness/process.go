package harness

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/agent/cluster"
	"github.com/mobula-dev/mobula/tests/framework/fixture"
)

// Process is a child of a test that runs a program.
type Process struct {
	cmd   *exec.Cmd
	stdin io.Closer
	lines chan string
	ended chan struct{} // closed when it was waited for

	mu     sync.Mutex // guards stderr
	stderr bytes.Buffer
}

// StartDriver runs the named program of Main as a child, with variables added to its environment. It ends with the test
// at the latest.
func StartDriver(t *testing.T, program, input string, env ...string) *Process {
	t.Helper()
	cmd := exec.Command(executable)
	cmd.Env = childEnv(os.Getenv(envMark), append(env, envProgram+"="+program, envInput+"="+input)...)
	p := &Process{cmd: cmd, lines: make(chan string, 1024), ended: make(chan struct{})}
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	p.stdin = stdin
	stdout, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stdout, cmd.Stderr = w, (*stderr)(p)
	cmd.WaitDelay = WaitLimit / 2 // What it left behind may still write to its standard error.
	err = cmd.Start()
	_ = w.Close() // the child has its own
	if err != nil {
		t.Fatal(err)
	}
	read := make(chan struct{})
	go func() {
		defer close(read)
		for s := bufio.NewScanner(stdout); s.Scan(); {
			p.lines <- s.Text()
		}
	}()
	go func() {
		defer close(p.ended)
		_ = cmd.Wait() // its outcome is in ProcessState
	}()
	t.Cleanup(func() {
		p.Signal(t, syscall.SIGKILL)
		p.Wait(t)
		_ = stdout.Close() // whoever inherited the other end may hold it open
		<-read
		p.mu.Lock()
		defer p.mu.Unlock()
		t.Logf("standard error of program %s:\n%s", program, p.stderr.Bytes())
	})
	return p
}

// stderr collects what a process says.
type stderr Process

// Write implements io.Writer.
func (s *stderr) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stderr.Write(b)
}

// Stderr is what the process has written to its standard error.
func (p *Process) Stderr() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stderr.String()
}

// Said checks that the process has complained in those words, and takes the lines away that have them: what is left
// over is a failure of the test.
func (p *Process) Said(t *testing.T, words string) {
	t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	var rest []byte
	for line := range bytes.Lines(p.stderr.Bytes()) {
		if !bytes.Contains(line, []byte(words)) {
			rest = append(rest, line...)
		}
	}
	if len(rest) == p.stderr.Len() {
		t.Errorf("process %d does not say %q:\n%s", p.PID(), words, rest)
	}
	p.stderr.Reset()
	_, _ = p.stderr.Write(rest) // never fails
}

// PID is the process's id.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Line waits for the next line that the program printed.
func (p *Process) Line(t *testing.T) string {
	t.Helper()
	timer := time.NewTimer(WaitLimit)
	defer timer.Stop()
	select {
	case line := <-p.lines:
		return line
	case <-timer.C:
		t.Fatalf("process %d printed nothing within %v", p.PID(), WaitLimit)
	case <-p.ended:
		select {
		case line := <-p.lines:
			return line
		case <-time.After(WaitLimit): // its last line may still be on its way
			p.mu.Lock()
			defer p.mu.Unlock()
			t.Fatalf("process %d ended (%v) and printed nothing more; standard error:\n%s", p.PID(),
				p.cmd.ProcessState, p.stderr.Bytes())
		}
	}
	return ""
}

// Signal sends the process a signal; one that has ended gets none.
func (p *Process) Signal(t *testing.T, s syscall.Signal) {
	t.Helper()
	select {
	case <-p.ended:
		return
	default:
	}
	if err := p.cmd.Process.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		t.Fatalf("signal process %d: %v", p.PID(), err)
	}
}

// Finish closes the program's standard input, which asks it to end.
func (p *Process) Finish() { _ = p.stdin.Close() } // closing twice is harmless

// Wait waits until the process has ended and returns how.
func (p *Process) Wait(t *testing.T) *os.ProcessState {
	t.Helper()
	timer := time.NewTimer(WaitLimit)
	defer timer.Stop()
	select {
	case <-p.ended:
	case <-timer.C:
		t.Fatalf("process %d has not ended within %v", p.PID(), WaitLimit)
	}
	return p.cmd.ProcessState
}

// Node is a node in a process of its own.
type Node struct {
	*Process
	// Address is what drivers connect to.
	Address string
	// Dir is the node's directory.
	Dir string
	// Join is what other nodes need to join its cluster, as Config.Join; nil unless it is a head that listens.
	Join *agent.Join
}

// StartNode starts a node that ends with the test. cfg.Dir is chosen when it is empty. With cfg.Listen others can join
// it, and with the Join of such a node in cfg it joins that one.
func StartNode(t *testing.T, cfg agent.Config) *Node {
	t.Helper()
	if cfg.Dir == "" {
		cfg.Dir = fixture.Dir(t)
	}
	p := startNode(t, cfg)
	n := &Node{Process: p, Dir: cfg.Dir}
	var says greeting
	if line := p.Line(t); json.Unmarshal([]byte(line), &says) != nil {
		t.Fatalf("the node says %q", line)
	}
	n.Address, n.Join = says.Address, says.Join
	t.Cleanup(func() { // after the sessions that the test has opened since
		if Alive(p.PID()) && !t.Failed() {
			// An earlier session is still open, and releases only the refs that are collected.
			CheckEmpty(t, n.Address, runtime.GC)
		}
	})
	return n
}

// RefusedNode starts a node in a directory that it must refuse, and returns what it says on its standard error.
func RefusedNode(t *testing.T, cfg agent.Config) string {
	t.Helper()
	p := startNode(t, cfg)
	if state := p.Wait(t); state.Success() {
		t.Errorf("the node ended with %v, want a failure", state)
	}
	return p.Stderr()
}

// startNode starts the process of a node.
func startNode(t *testing.T, cfg agent.Config) *Process {
	t.Helper()
	if cfg.CPUs == 0 {
		cfg.CPUs = 2
	}
	input, err := json.Marshal(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return StartDriver(t, nodeProgram, string(input))
}

// greeting is the line that a node prints when it serves.
type greeting struct {
	Address string
	Join    *agent.Join
}

// serveNode is the program of StartNode: a node until its input ends, it is interrupted, or it has lost its cluster.
func serveNode(_ context.Context, input string, out io.Writer) error {
	var cfg agent.Config
	if err := json.Unmarshal([]byte(input), &cfg); err != nil {
		return fmt.Errorf("read the node's configuration: %w", err)
	}
	cfg.Logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	cfg.Cluster = cluster.Open
	addGateway(&cfg)
	if cfg.Persistent {
		cfg.Alone = cluster.OpenAlone
	}
	lost := make(chan error, 1)
	cfg.Lost = func(err error) { lost <- err }
	h, err := agent.Open(context.Background(), cfg)
	if err != nil {
		return err
	}
	if err := json.NewEncoder(out).Encode(greeting{Address: h.Address(), Join: h.JoinInfo()}); err != nil {
		return errors.Join(fmt.Errorf("say the node's address: %w", err), h.Close())
	}
	interrupted := make(chan os.Signal, 1)
	signal.Notify(interrupted, syscall.SIGTERM, syscall.SIGINT)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, _ = io.Copy(io.Discard, os.Stdin) // its end is what counts
	}()
	select {
	case <-interrupted:
	case <-ended:
	case err := <-lost:
		return errors.Join(fmt.Errorf("the node has lost its cluster: %w", err), h.Close())
	}
	return h.Close()
}

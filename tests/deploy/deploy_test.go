// Package deploy tests the files in deploy/systemd and deploy/prometheus against real nodes.
//
// The tests that need Prometheus or systemd-analyze are skipped without -tools. "make deploy-test" unpacks those
// programs, and sets the flag.
package deploy

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/tests/framework/fixture"
)

var tools = flag.String("tools", "", "directory with Debian's unpacked packages of Prometheus and systemd")

// waitLimit is far above what anything takes.
const waitLimit = 2 * time.Minute

// smallNode are the flags that keep a node small, and on a free port of loopback.
const smallNode = "--cpus 1 --gpus 0 --store-bytes 64MiB --dashboard-port 0 --metrics-host 127.0.0.1 --metrics-port 0"

// anyPort lets a node bind the first free port of a wide range, because --listen does not take port 0.
const anyPort = "127.0.0.1:20000-29999"

// binary is the path of the mobula program.
var binary string

func TestMain(m *testing.M) {
	scratch, err := os.MkdirTemp("", "mobula-deploy-")
	if err == nil {
		binary, _, err = fixture.Binary(scratch)
	}
	code := 1
	if err = errors.Join(err, fixture.ShortenLeaseOfLongTests()); err == nil {
		code = fixture.Isolated(m.Run)
	}
	if err := errors.Join(err, os.RemoveAll(scratch)); err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

// tool returns the path of a program from -tools, or skips the test.
func tool(t *testing.T, name string) string {
	t.Helper()
	if *tools == "" {
		t.Skip("it needs Prometheus and systemd-analyze: run make deploy-test")
	}
	return filepath.Join(*tools, "usr", "bin", name)
}

// newHome returns a directory whose path is short enough for a node's sockets.
func newHome(t *testing.T) string {
	t.Helper()
	home, err := fixture.NodeDir()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(home) })
	return home
}

// environment returns the variables of a process that has nothing but a home directory.
func environment(home string) []string {
	return []string{
		"HOME=" + home, "TMPDIR=" + home, "PATH=/usr/bin:/bin",
		fixture.LeaseVariable + "=" + os.Getenv(fixture.LeaseVariable),
	}
}

// run runs a command to its end, and returns both of its outputs.
func run(t *testing.T, env []string, args ...string) (string, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = env
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func must(t *testing.T, env []string, args ...string) string {
	t.Helper()
	out, err := run(t, env, args...)
	if err != nil {
		t.Fatalf("%v: %v\n%s", args, err, out)
	}
	return out
}

// process is a server that runs beside a test, and is stopped when the test ends.
type process struct {
	cmd     *exec.Cmd
	logPath string // has its standard error
	wait    func() error
}

func start(t *testing.T, env []string, args ...string) *process {
	t.Helper()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close() //nolint:errcheck // only the process writes to it
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Env, cmd.Stderr, cmd.WaitDelay = env, log, waitLimit
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGINT) }
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	p := &process{cmd: cmd, logPath: log.Name(), wait: sync.OnceValue(cmd.Wait)}
	t.Cleanup(func() {
		if err := p.wait(); t.Failed() {
			t.Logf("%v: %v\n%s", args, err, readFile(t, p.logPath))
		}
	})
	return p
}

func readFile(t *testing.T, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o644)); err != nil {
		t.Fatal(err)
	}
}

// get returns a page of a server on loopback.
func get(url string) (string, error) {
	client := http.Client{Timeout: waitLimit, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get(url)
	if err != nil {
		return "", err
	}
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", url, response.Status, body)
	}
	return string(body), errors.Join(err, response.Body.Close())
}

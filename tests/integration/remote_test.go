package integration

import (
	"bytes"
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/framework/cutproxy"
	"github.com/mobula-dev/mobula/tests/framework/fixture"
	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/framework/wait"
	"github.com/mobula-dev/mobula/tests/integration/work"
)

// up runs "mobula up" until the test ends, and sets the variables that a remote driver needs. It returns a proxy to the
// node's gateway.
func up(t *testing.T) *cutproxy.Proxy {
	t.Helper()
	program, _, err := fixture.Binary(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	node := fixture.NewNode(t, program, "up", "--dashboard-port=0", "--cpus=2", "--spill-bytes=64MiB")
	home := filepath.Dir(node.Dir)
	node.Host = ""
	node.Env = []string{
		"XDG_STATE_HOME=" + home, "XDG_RUNTIME_DIR=" + home, "TMPDIR=" + home, "RAY_AUTH_TOKEN=",
		"OTEL_SECRET=of the node",
	}
	node.Start()
	t.Cleanup(func() {
		down := exec.Command(program, "down", "--address", node.Dir)
		down.Env = append(os.Environ(), node.Env...)
		if out, err := down.CombinedOutput(); err != nil {
			t.Errorf("mobula down: %v\n%s", err, out)
		}
	})
	hostPort, token := harness.Gateway(t, node.Dir)
	proxy, err := cutproxy.Start(cutproxy.Config{Target: hostPort})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = proxy.Close() })
	harness.Setenv(t, "MOBULA_BINARY", program)
	harness.Setenv(t, "RAY_AUTH_TOKEN", token)
	return proxy
}

func TestRemoteDriver(t *testing.T) {
	t.Parallel()
	harness.SkipIfRemote(t, "it is a remote driver already")
	harness.Alone(t, func() {
		proxy := up(t)
		address, files := "mobula://"+proxy.Address(), t.TempDir()
		harness.Setenv(t, "MOBULA_ADDRESS", address)
		harness.Setenv(t, "OTEL_SECRET", "of the laptop")
		if err := os.WriteFile(filepath.Join(files, "data"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		var out output
		ctx, stop, err := mobula.Init(t.Context(), mobula.WithOutput(&out), mobula.WithWorkerEnv("COLOUR", "blue"),
			mobula.WithWorkingDir(files))
		if err != nil {
			t.Fatal(err)
		}
		defer stop()

		seen := harness.Get(t, work.LookRemote(ctx, []string{"OTEL_SECRET", "COLOUR"}))
		if _, err := os.Stat(filepath.Join(seen.Dir, "data")); err != nil || seen.Dir == files ||
			seen.Env["OTEL_SECRET"] != "of the node" || seen.Env["COLOUR"] != "blue" {
			t.Errorf("a worker has %+v (%v), want a copy of the directory, the node's variables and the option's",
				seen, err)
		}
		harness.Get(t, work.PrintRemote(ctx, 1, 3))
		wait.Until(t, "the worker's output arrives", func() bool { return out.has("out 0 xxx") })
		if items, err := read(ctx, work.NewReelRemote(ctx).TurnRemote(ctx, 2)); err != nil || len(items) != 2 {
			t.Errorf("an actor's stream has %v, %v", items, err)
		}
		if nodes, err := mobula.ListNodes(ctx); err != nil || len(nodes) != 1 || mobula.NodeAddress(ctx) != address {
			t.Errorf("the nodes at %s are %v, %v", mobula.NodeAddress(ctx), nodes, err)
		}
		checkLargeValues(ctx, t, proxy)
		checkRefusals(t, address)
	})
}

// checkLargeValues sends values in both directions, also while the connection is down.
func checkLargeValues(ctx context.Context, t *testing.T, proxy *cutproxy.Proxy) {
	t.Helper()
	value := work.Pattern(3<<20+1, 1)
	echo := work.EchoRemote(ctx, value)
	if !bytes.Equal(harness.Get(t, echo), value) {
		t.Error("a large value comes back changed")
	}
	_, err := mobula.Put(ctx, make([]byte, 65<<20))
	harness.HasKind(t, err, mobula.StoreFull)

	proxy.SetDown(true)
	short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	defer cancel()
	_, err = echo.Get(short)
	harness.HasKind(t, err, mobula.DeadlineExceeded)
	cancelled, cancel := context.WithCancel(ctx)
	defer time.AfterFunc(50*time.Millisecond, cancel).Stop()
	_, err = mobula.Put(cancelled, value)
	harness.HasKind(t, err, mobula.Cancelled)
	proxy.SetDown(false)
	if !bytes.Equal(harness.Get(t, echo), value) {
		t.Error("after an outage, a large value comes back changed")
	}
	if maps, err := os.ReadFile(harness.Proc() + "/self/maps"); err != nil || bytes.Contains(maps, []byte("memfd:")) {
		t.Errorf("a remote driver has mapped shared memory (%v):\n%s", err, maps)
	}
}

// checkRefusals checks the errors of an Init that cannot become a remote driver.
func checkRefusals(t *testing.T, address string) {
	t.Helper()
	refused := func(kind mobula.ErrorKind, words string, options ...mobula.InitOption) {
		t.Helper()
		_, _, err := mobula.Init(t.Context(), options...)
		if e := harness.Kind(t, err, kind); !strings.Contains(e.Message+e.Hint, words) {
			t.Errorf("the error does not say %q: %+v", words, e)
		}
	}
	refused(mobula.WorkerStart, "not an executable for Linux", mobula.WithWorkerExecutable("remote_test.go"))

	other := httptest.NewServer(http.NotFoundHandler())
	defer other.Close()
	rays := "ray://" + other.Listener.Addr().String()
	refused(mobula.Unavailable, other.Listener.Addr().String(), mobula.WithAddress(rays))
	harness.Setenv(t, "MOBULA_ADDRESS", "")
	harness.Setenv(t, "RAY_ADDRESS", rays)
	ctx, stop, err := mobula.Init(t.Context(), mobula.WithCPUs(1))
	if at := mobula.NodeAddress(ctx); err != nil || !strings.HasPrefix(at, "unix:") {
		t.Errorf("if RAY_ADDRESS names another server, the program uses %s (%v), want its own node", at, err)
	}
	stop()

	harness.Setenv(t, "RAY_ADDRESS", strings.Replace(address, "mobula", "ray", 1))
	harness.Setenv(t, "RAY_AUTH_TOKEN", "wrong")
	refused(mobula.PermissionDenied, "token")
	harness.Setenv(t, "MOBULA_BINARY", "true")
	refused(mobula.Unavailable, "older version", mobula.WithAddress(address))
	harness.Setenv(t, "MOBULA_BINARY", filepath.Join(t.TempDir(), "missing"))
	refused(mobula.NotFound, "make build", mobula.WithAddress(address))
}

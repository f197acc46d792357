package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/mobula-dev/mobula/tests/framework/fixture"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// rayMachine stands for one machine of a user: a home directory, a temporary directory and an environment.
type rayMachine struct {
	t    *testing.T
	home string
	env  []string
}

// rayTestToken is a token that is long enough.
const rayTestToken = "RAY_AUTH_TOKEN=0123456789abcdefghijklmn"

// newRayMachine returns a machine whose nodes are stopped when the test ends.
func newRayMachine(t *testing.T, env ...string) rayMachine {
	t.Helper()
	home, err := fixture.NodeDir()
	if err != nil {
		t.Fatal(err)
	}
	m := rayMachine{t, home, append([]string{"HOME=" + home, "TMPDIR=" + home}, env...)}
	t.Cleanup(func() {
		m.must("stop", "--force")
		if err := os.RemoveAll(home); err != nil {
			t.Error(err)
		}
	})
	return m
}

// with returns the same machine with more variables.
func (m rayMachine) with(env ...string) rayMachine {
	m.env = slices.Concat(m.env, env)
	return m
}

func (m rayMachine) run(args ...string) result {
	m.t.Helper()
	return runWithin(m.t, 2*waitLimit, m.env, append([]string{"ray"}, args...)...)
}

func (m rayMachine) must(args ...string) string {
	m.t.Helper()
	r := m.run(args...)
	if r.code != 0 {
		m.t.Fatalf("ray %v: exit status %d\n%s%s", args, r.code, r.stdout, r.stderr)
	}
	return r.stdout
}

// refuses wants a command to fail with a status and a message.
func (m rayMachine) refuses(status int, message string, args ...string) {
	m.t.Helper()
	if r := m.run(args...); r.code != status || !strings.Contains(r.stderr, message) || r.stdout != "" {
		m.t.Errorf("ray %v: want status %d and %q, got %d\n%s%s", args, status, message, r.code, r.stdout, r.stderr)
	}
}

// smallRayNode returns a command with the flags that keep a node small, on loopback and on free ports. Later flags take
// precedence.
func smallRayNode(command string, flags ...string) []string {
	return append([]string{
		command, "--node-ip-address=127.0.0.1", "--dashboard-port=0", "--dashboard-agent-listen-port=0",
		"--num-cpus=1", "--num-gpus=0", "--memory=1073741824", "--object-store-memory=104857600",
	}, flags...)
}

// startHead starts a head, and returns its address and its banner.
func (m rayMachine) startHead(flags ...string) (address, banner string) {
	m.t.Helper()
	banner = m.must(smallRayNode("start", append([]string{"--head", "--port=0"}, flags...)...)...)
	return submatch(m.t, headInBanner, banner), banner
}

// The facts in the banner of "ray start".
const headInBanner, pidInBanner, dirInBanner = `ray start --address='(.*)'`, `in process (\d+)`, `files in (.*)`

func submatch(t *testing.T, pattern, text string) string {
	t.Helper()
	found := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if found == nil {
		t.Fatalf("%s is not in:\n%s", pattern, text)
	}
	return found[1]
}

// countNodes counts the live nodes as verl does. It is 0 without a cluster.
func (m rayMachine) countNodes(flags ...string) int {
	m.t.Helper()
	return strings.Count(m.run(append([]string{"status"}, flags...)...).stdout, "node_")
}

// rayProcess is a command that runs while the test goes on.
type rayProcess struct {
	t      *testing.T
	cmd    *exec.Cmd
	stdin  io.WriteCloser
	stdout *bufio.Reader
	stderr bytes.Buffer // may be read after wait
	wait   func() int   // returns the exit status
}

func (m rayMachine) spawn(args ...string) *rayProcess {
	m.t.Helper()
	if _, err := binary(); err != nil {
		m.t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(m.t.Context(), 3*waitLimit)
	p := &rayProcess{t: m.t, cmd: command(ctx, m.t, append([]string{"ray"}, args...)...)}
	p.cmd.Env, p.cmd.Stderr, p.cmd.WaitDelay = append(p.cmd.Env, m.env...), &p.stderr, waitLimit
	stdout, err := p.cmd.StdoutPipe()
	if err == nil {
		p.stdin, err = p.cmd.StdinPipe()
	}
	if err == nil {
		err = p.cmd.Start()
	}
	if err != nil {
		m.t.Fatal(err)
	}
	p.stdout = bufio.NewReader(stdout)
	p.wait = sync.OnceValue(func() int {
		defer cancel()
		_ = p.cmd.Wait() // The status is returned.
		return p.cmd.ProcessState.ExitCode()
	})
	m.t.Cleanup(func() { p.wait() })
	return p
}

// await reads the output up to a line that matches a pattern, and returns the pattern's group.
func (p *rayProcess) await(pattern string) string {
	p.t.Helper()
	for {
		line, err := p.stdout.ReadString('\n')
		if found := regexp.MustCompile(pattern).FindStringSubmatch(line); found != nil {
			return found[1]
		}
		if err != nil {
			p.t.Fatalf("%v exited with status %d before it printed %s\n%s", p.cmd.Args, p.wait(), pattern, &p.stderr)
		}
	}
}

func (p *rayProcess) exitsWith(status int) {
	p.t.Helper()
	if got := p.wait(); got != status {
		p.t.Errorf("%v: exit status %d, want %d\n%s", p.cmd.Args, got, status, &p.stderr)
	}
}

// headService forwards a port to whichever head is current, as a Kubernetes service does. A test thus knows the address
// before a head runs.
type headService struct {
	address string
	called  chan struct{} // receives when a connection found no head

	mu   sync.Mutex
	head string
}

func newHeadService(t *testing.T) *headService {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	s := &headService{address: l.Addr().String(), called: make(chan struct{}, 1)}
	go func() {
		for in, err := l.Accept(); err == nil; in, err = l.Accept() {
			go s.forward(in)
		}
	}()
	return s
}

func (s *headService) set(head string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.head = head
}

func (s *headService) forward(in net.Conn) {
	defer in.Close() //nolint:errcheck // a peer may have closed it
	s.mu.Lock()
	head := s.head
	s.mu.Unlock()
	if head == "" {
		select {
		case s.called <- struct{}{}:
		default:
		}
		return
	}
	out, err := net.Dial("tcp", head)
	if err != nil {
		return
	}
	go func() {
		_, _ = io.Copy(out, in) // until either side closes
		_ = out.Close()
	}()
	_, _ = io.Copy(in, out)
}

func httpStatus(t *testing.T, url, token string) int {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := (&http.Client{Timeout: waitLimit, Transport: &http.Transport{DisableKeepAlives: true}}).Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close() //nolint:errcheck // it is not read
	return response.StatusCode
}

func TestRayStartFormsAClusterWithTheTokenThatTheHeadCreates(t *testing.T) {
	t.Parallel()
	head := newRayMachine(t)
	head.refuses(exitFailed, "--generate", "get-auth-token")
	head.refuses(exitFailed, "could not find any running", "status")
	address, banner := head.startHead("--head", "--num-cpus", "2", "--resources", `{"disk": 1.5}`,
		"--include-dashboard", "True", "--disable-usage-stats", "--min-worker-port=10002", "--temp-dir",
		filepath.Join(head.home, "elsewhere"))
	token := strings.TrimSpace(head.must("get-auth-token"))
	if info, err := os.Stat(filepath.Join(head.home, ".ray", "auth_token")); err != nil ||
		info.Mode().Perm() != 0o600 || strings.Contains(banner, token) {
		t.Errorf("the token is not private: %v, %v\n%s", info, err, banner)
	}
	version := submatch(t, `dashboard at (\S+),`, banner) + "/api/version"
	if with, without := httpStatus(t, version, token), httpStatus(t, version, ""); with != http.StatusOK ||
		without != http.StatusUnauthorized {
		t.Errorf("the HTTP port answers %d with the token and %d without", with, without)
	}

	other, join := newRayMachine(t), smallRayNode("start", "--address", address)
	if r := other.run("health-check", "--address", address, "--skip-version-check"); r != (result{}) {
		t.Errorf("health-check: %+v", r)
	}
	for _, args := range [][]string{join, {"status", "--address", address}} {
		other.refuses(exitFailed, "no authentication token was found", args...)
		other.with(rayTestToken).refuses(exitFailed, "the head has a different secret", args...)
		other.with("RAY_AUTH_MODE=disabled").refuses(exitFailed, "the head requires a secret", args...)
	}
	if left, _ := filepath.Glob(filepath.Join(other.home, "mobula-ray-*")); len(left) > 0 {
		t.Errorf("failed starts have left %v", left)
	}
	other = other.with("RAY_AUTH_TOKEN=" + token)
	if n := other.countNodes("--address", address); n != 1 {
		t.Errorf("a machine without a node sees %d nodes", n)
	}
	other.must(join...)
	for _, m := range []rayMachine{head, other.with("RAY_ADDRESS=" + address)} {
		var status string
		// A node that answers late is listed without it.
		wait.Until(t, "both nodes have reported their object store", func() bool {
			status = m.must("status")
			return strings.Contains(status, " 0B/200.00MiB object_store_memory\n")
		})
		for _, line := range []string{" 0.0/3.0 CPU\n", " 0.0/1.5 disk\n", " 0B/2.00GiB memory\n"} {
			if !strings.Contains(status, line) || strings.Count(status, "node_") != 2 {
				t.Errorf("want two nodes and %q in:\n%s", line, status)
			}
		}
	}
	if got := other.must("stop"); got != "Stopped 1 node.\n" {
		t.Errorf("stop: %q", got)
	}
	wait.Until(t, "the member has left", func() bool { return head.countNodes() == 1 })
}

func TestRayStartRefusesBadInput(t *testing.T) {
	t.Parallel()
	m := newRayMachine(t)
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close() //nolint:errcheck // nothing was accepted
	_, port, _ := net.SplitHostPort(taken.Addr().String())
	head := func(flags ...string) []string {
		return smallRayNode("start", append([]string{"--head", "--port=0"}, flags...)...)
	}
	m.refuses(exitUsage, "either --head", smallRayNode("start")...)
	m.refuses(exitUsage, "either --head", head("--address", taken.Addr().String())...)
	m.refuses(exitUsage, "want a JSON object", head("--resources", `{"disk": `)...)
	m.refuses(exitUsage, "CPU has a flag of its own", head("--resources", `{"CPU": 1}`)...)
	m.refuses(exitUsage, "name=value", head("--labels", "zone")...)
	m.refuses(exitUsage, "--labels-file", head("--labels-file", m.home)...)
	m.refuses(exitUsage, "must not be negative", head("--num-cpus=-1")...)
	m.refuses(exitUsage, "--port", head("--port=70000")...)
	m.refuses(exitUsage, "want true or false", head("--include-dashboard=maybe")...)
	m.refuses(exitUsage, "unknown flag", head("--no-such-flag")...)
	m.refuses(exitUsage, `after "--"`, smallRayNode("symmetric-run", "--address=127.0.0.1:0", "true")...)
	m.refuses(exitFailed, "not the address of a head", smallRayNode("start", "--address", "ray://127.0.0.1:"+port)...)
	m.refuses(exitFailed, "no cluster launcher", "up", "-y", "cluster.yaml")
	m.with("RAY_AUTH_TOKEN=short").refuses(exitFailed, "fewer than 22 characters", head()...)
	m.with("RAY_AUTH_MODE=off").refuses(exitFailed, "want token or disabled", head()...)
	m.with("RAY_AUTH_TOKEN_PATH="+filepath.Join(m.home, "missing")).refuses(exitFailed,
		"RAY_AUTH_TOKEN_PATH", head()...)
	m.with("KUBERAY_GEN_RAY_START_CMD=ray start").refuses(exitFailed, "authOptions", head()...)
	m.with("RAY_ENABLE_K8S_TOKEN_AUTH=true").refuses(exitFailed, "service accounts", head()...)
	m.with("RAY_REDIS_ADDRESS=redis:6379").refuses(exitFailed, "cannot keep its state in Redis", head()...)
	m.with("RAY_gcs_storage=rocksdb").refuses(exitFailed, "needs a directory in RAY_gcs_storage_path", head()...)
	m.with("RAY_gcs_storage=tape").refuses(exitFailed, "want memory or rocksdb", head()...)
	if _, err := os.Stat(filepath.Join(m.home, ".ray")); err == nil {
		t.Error("a refused start has created a token")
	}
	m.refuses(exitFailed, "port "+port+` is taken: stop the node that has it with "ray stop"`, head("--port", port)...)
	m.refuses(exitFailed, port, head("--dashboard-port", port)...)

	absent := newHeadService(t).address
	m.refuses(exitFailed, "no head answers at "+absent, "health-check", "--address", absent)
	m.refuses(exitFailed, "no head has answered at "+absent,
		smallRayNode("start", "--address", absent, "--join-timeout=100ms")...)
	if got := m.must("stop"); !strings.Contains(got, "Did not find") {
		t.Errorf("a refused start has left a node: %q", got)
	}
	if got := m.must("--version"); !regexp.MustCompile(`^ray, version 2\.\d+\.\d+\n$`).MatchString(got) {
		t.Errorf("--version: %q", got)
	}
}

func TestRayStartDisablesAuthenticationOnlyWhenBothSidesSaySo(t *testing.T) {
	t.Parallel()
	m := newRayMachine(t)
	open := m.with("RAY_AUTH_MODE=disabled")
	r := open.run(smallRayNode("start", "--head", "--port=0", "--include-dashboard=false", "--system-config={}")...)
	if !strings.Contains(r.stderr, "Authentication is off") ||
		!strings.Contains(r.stderr, "--system-config does nothing") || strings.Contains(r.stdout, "dashboard") {
		t.Errorf("the head said %+v", r)
	}
	join := smallRayNode("start", "--address", submatch(t, headInBanner, r.stdout))
	m.with(rayTestToken).refuses(exitFailed, "the head has authentication disabled", join...)
	open.must(join...)
	if n := m.countNodes(); n != 2 {
		t.Errorf("%d nodes", n)
	}
}

func TestRayStartStartsWithoutIsolationIfItCannotUseTheSettings(t *testing.T) {
	t.Parallel()
	m := newRayMachine(t, rayTestToken)
	for flag, reason := range map[string]string{
		"--cgroup-path=" + t.TempDir(): "use the control group",
		"--system-reserved-cpu=1000":   "1000 CPUs are reserved",
		"--system-reserved-cpu=500m":   `--system-reserved-cpu "500m": want a number`,
	} {
		r := m.run(smallRayNode("start", "--head", "--port=0", "--include-dashboard=false",
			"--enable-resource-isolation", flag)...)
		if r.code != 0 || !strings.Contains(r.stderr, "--enable-resource-isolation does nothing: "+reason) {
			t.Errorf("with %s, the head said %+v", flag, r)
		}
		m.must("stop")
	}
}

func TestRayStartIgnoresAnyReservationsWithoutIsolation(t *testing.T) {
	t.Parallel()
	m := newRayMachine(t, rayTestToken)
	flags := []string{"--system-reserved-cpu", "500m", "--system-reserved-memory", "10%", "--cgroup-path", "no/such"}
	r := m.run(append(smallRayNode("start", "--head", "--port=0", "--include-dashboard=false"), flags...)...)
	if r.code != 0 || strings.Count(r.stderr, "does nothing: it needs --enable-resource-isolation") != 3 {
		t.Errorf("the head said %+v", r)
	}
}

func TestRayStartTakesTheRedisPasswordAsItsSecret(t *testing.T) {
	t.Parallel()
	const password = "--redis-password=0b0e7d0c-7a5c-4f0e-9f55-6a1f0c1d2e3f"
	m := newRayMachine(t)
	address, _ := m.startHead(password)
	m.refuses(exitFailed, "different secret", smallRayNode("start", "--address", address, password+"0")...)
	m.must(smallRayNode("start", "--address=auto", password)...)
	m.refuses(exitFailed, "no authentication token", "get-auth-token")
}

func TestRayStopLeavesOtherNodesAlone(t *testing.T) {
	t.Parallel()
	m := newRayMachine(t, rayTestToken)
	dir := newDir(t)
	standing := submatch(t,
		`mobula join (\S+)`, runIn(t, m.env, "up", "--detach", "--dir", dir, "--listen=127.0.0.1", "--no-dashboard",
			"--cpus=1", "--gpus=0").stdout)
	m.refuses(exitFailed, `is joined with "mobula join"`, smallRayNode("start", "--address", standing)...)
	first, second := m.with("SLURM_JOB_ID=1"), m.with("SLURM_JOB_ID=2")
	blocked := first.spawn(smallRayNode("start", "--head", "--port=0", "--block")...)
	blocked.await(headInBanner)
	_, banner := second.startHead()
	hung, _ := strconv.Atoi(submatch(t, pidInBanner, banner))

	for _, c := range []struct {
		m    rayMachine
		says string
	}{
		{second, fmt.Sprintf(`"pid": %d,`, hung)}, {m, "several clusters"},
		{m.with("SLURM_JOB_ID=3"), `Start one with "mobula up"`},
	} {
		if r := runIn(t, c.m.env, "list", "nodes", "--json"); !strings.Contains(r.stdout+r.stderr, c.says) {
			t.Errorf("a command without an address, with %v: want %q, got %+v", c.m.env, c.says, r)
		}
	}
	if r := runIn(t, second.env, "down"); !alive(hung) {
		t.Errorf("down has stopped a node of ray start: %+v", r)
	}
	if got := first.must("stop"); got != "Stopped 1 node.\n" || !alive(hung) {
		t.Errorf("stop in the first job: %q", got)
	}
	blocked.exitsWith(0)
	if err := syscall.Kill(hung, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	if got := m.must("stop", "--grace-period=0"); got != "Stopped 1 node.\n" {
		t.Errorf("stop outside Slurm: %q", got)
	}
	wait.Until(t, "the node that hangs is killed", func() bool { return !alive(hung) })
	must(t, "status", "--address", dir)
}

func TestRayMemberWaitsForItsHeadAndRejoinsTheNext(t *testing.T) {
	t.Parallel()
	// The members find the token only once the head has created it. They notice its loss when their lease expires.
	m, service := newRayMachine(t, fixture.LeaseVariable+"="+fixture.ShortLease), newHeadService(t)
	head := m.with("SLURM_JOB_ID=head")
	join := smallRayNode("start", "--address", service.address, "--block")
	patient := m.spawn(join...)
	wait.Until(t, "the member looks for its head", func() bool { return len(service.called) > 0 })
	impatient := m.spawn(append(join, "--rejoin-timeout=1ms")...)
	address, _ := head.startHead()
	service.set(address)
	patient.await(pidInBanner)
	impatient.await(pidInBanner)

	service.set("")
	head.must("stop")
	impatient.exitsWith(exitFailed)
	address, _ = head.startHead()
	service.set(address)
	wait.Until(t, "the member has joined the new head", func() bool { return head.countNodes() == 2 })
	m.must("stop")
	patient.exitsWith(0)
}

func TestRayMemberDoesNotWaitForItsLeaseIfItsHeadIsReplaced(t *testing.T) {
	t.Parallel()
	m, service := newRayMachine(t, rayTestToken), newHeadService(t)
	head := m.with("SLURM_JOB_ID=head")
	address, _ := head.startHead("--lease=1h")
	service.set(address)
	m.refuses(exitUsage, "--lease is for servers", "start", "--address", service.address, "--lease=1h")
	member := m.spawn(smallRayNode("start", "--address", service.address, "--block")...)
	member.await(pidInBanner)
	service.set("")
	head.must("stop")
	address, _ = head.startHead()
	service.set(address)
	wait.Until(t, "the member has joined the new head", func() bool { return head.countNodes() == 2 })
	m.must("stop")
	member.exitsWith(0)
}

func TestRaySymmetricRunRunsTheCommandOnTheWholeCluster(t *testing.T) {
	t.Parallel()
	m := newRayMachine(t, rayTestToken)
	path, err := binary()
	if err != nil {
		t.Fatal(err)
	}
	line := func(address string) []string {
		const script = `echo "nodes: $("$0" ray status | grep -c node_) at $RAY_ADDRESS with $1"; exit 7`
		return smallRayNode("symmetric-run", "--address", address, "--min-nodes", "2", "--", "sh", "-c",
			script, path, "$HOME && b")
	}
	head := m.with("SLURM_NODEID=0").spawn(line("127.0.0.1:0")...)
	address := head.await(headInBanner)
	member := m.with("SLURM_NODEID=1").spawn(line(address)...)
	if got, want := head.await(`nodes: (.*)`), fmt.Sprintf("2 at %s with $HOME && b", address); got != want {
		t.Errorf("the command printed %q, want %q", got, want)
	}
	head.exitsWith(7)
	member.exitsWith(0)
	if got := m.must("stop"); !strings.Contains(got, "Did not find") {
		t.Errorf("a node is left: %q", got)
	}
}

func TestRaySymmetricRunLeavesNoHeadBehind(t *testing.T) {
	t.Parallel()
	m := newRayMachine(t, rayTestToken)
	r := m.run(smallRayNode("symmetric-run", "--address=127.0.0.1:0", "--min-nodes=2", "--join-timeout=10ms", "--",
		"echo", "has run")...)
	if r.code != exitFailed || !strings.Contains(r.stderr, "only 1 of 2 nodes") ||
		strings.Contains(r.stdout, "has run") || m.countNodes() != 0 {
		t.Errorf("with too few nodes: %+v", r)
	}
	for signal, status := range map[syscall.Signal]int{
		syscall.SIGTERM: 128 + int(syscall.SIGTERM), syscall.SIGKILL: -1,
	} {
		p := m.spawn(smallRayNode("symmetric-run", "--address=127.0.0.1:0", "--", "sh", "-c",
			"echo running; exec cat")...)
		pid, _ := strconv.Atoi(p.await(pidInBanner))
		p.await(`^(running)`)
		if err := p.cmd.Process.Signal(signal); err != nil {
			t.Fatal(err)
		}
		wait.Until(t, "the head has exited", func() bool { return !alive(pid) })
		_ = p.stdin.Close() // That ends a command that has outlived its parent.
		p.exitsWith(status)
	}
}

func TestRayStartKeepsTheDirectoriesOfFiveStoppedNodes(t *testing.T) {
	t.Parallel()
	m := newRayMachine(t, rayTestToken)
	_, banner := m.with("SLURM_JOB_ID=long").startHead("--include-dashboard=false")
	dirs, short := []string{submatch(t, dirInBanner, banner)}, m.with("SLURM_JOB_ID=short")
	for range 7 {
		_, banner := short.startHead("--include-dashboard=false")
		dirs = append(dirs, submatch(t, dirInBanner, banner))
		short.must("stop")
	}
	for i, dir := range dirs {
		// The first still runs, and the last start found six stopped nodes.
		if _, err := os.Stat(dir); (err != nil) != (i == 1) {
			t.Errorf("directory %d: %v", i, err)
		}
	}
}

package main

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/mobula-dev/mobula/tests/framework/wait"
)

const testSecret, testServerSecret = "member-0123456789abcdefghijkl", "server-0123456789abcdefghijkl"

func secretFile(t *testing.T, secret string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(path, []byte(secret+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// pod is a node in the foreground, with its output in a file.
type pod struct {
	t        *testing.T
	dir, log string
	kill     func()
}

func startPod(t *testing.T, dir string, args ...string) *pod {
	t.Helper()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close() //nolint:errcheck // only the node writes to it
	ctx, cancel := context.WithCancel(t.Context())
	cmd := command(ctx, t, append(args, "--dir", dir, "--cpus", "1", "--gpus", "0", "--store-bytes", "64MiB",
		"--join-timeout", "10m", "--health-address", "127.0.0.1:0")...)
	cmd.Stdout, cmd.Stderr = log, log
	p := &pod{t: t, dir: dir, log: log.Name()}
	p.kill = sync.OnceFunc(func() {
		cancel()
		_ = cmd.Wait() // It was killed.
	})
	t.Cleanup(func() {
		if p.kill(); t.Failed() {
			t.Logf("%v:\n%s", args, p.output())
		}
	})
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	return p
}

func (p *pod) output() string {
	b, _ := os.ReadFile(p.log) // An empty output fails the test.
	return string(b)
}

// await waits until the output matches a pattern, and returns the pattern's last group.
func (p *pod) await(pattern string) string {
	p.t.Helper()
	var found []string
	wait.Until(p.t, "the node prints "+pattern, func() bool {
		found = regexp.MustCompile(pattern).FindStringSubmatch(p.output())
		return found != nil
	})
	return found[len(found)-1]
}

func (p *pod) health(route string) int {
	p.t.Helper()
	p.await("Mobula is ready")
	return httpStatus(p.t, "http://"+p.await(`the health port is served" address=(\S+)\n`)+"/api/"+route, "")
}

func (p *pod) awaitVoting() {
	p.t.Helper()
	wait.Until(p.t, "the server votes", func() bool { return p.health("voter_healthz") == http.StatusOK })
}

func (p *pod) authority() string {
	b, _ := os.ReadFile(filepath.Join(p.dir, "authority")) // A server without a cluster has none.
	return string(b)
}

// statefulSet runs initial servers behind addresses that stay the same, like the DNS names of pods.
type statefulSet struct {
	t     *testing.T
	names []*headService
	list  string
}

func newStatefulSet(t *testing.T, servers int) *statefulSet {
	t.Helper()
	s := &statefulSet{t: t}
	var addresses []string
	for i := range servers {
		s.names = append(s.names, newHeadService(t))
		addresses = append(addresses, s.names[i].address)
	}
	s.list = strings.Join(addresses, ",")
	return s
}

// start starts a server in an empty directory.
func (s *statefulSet) start(i int) *pod {
	s.t.Helper()
	p := startPod(s.t, newDir(s.t), "up", "--listen", "127.0.0.1", "--advertise", s.names[i].address, "--servers",
		s.list, "--dashboard-port", "0",
		"--secret-file", secretFile(s.t, testSecret), "--server-secret-file", secretFile(s.t, testServerSecret))
	s.names[i].set(p.await(`listen=(\S+)\n`))
	kill := p.kill
	p.kill = sync.OnceFunc(func() {
		s.names[i].set("") // The node of another test may get the port.
		kill()
	})
	return p
}

func TestInitialServersFormOneClusterEvenIfTheFirstLosesItsDirectory(t *testing.T) {
	t.Parallel()
	set := newStatefulSet(t, 3)
	join := []string{"join", set.list, "--listen", "127.0.0.1", "--secret-file", secretFile(t, testSecret)}
	early := startPod(t, newDir(t), join...)
	servers := []*pod{set.start(0), set.start(1)}
	for _, p := range append(slices.Clone(servers), early) {
		p.await("waiting for the servers")
	}
	if servers[0].authority() != "" {
		t.Fatal("the first server has created a cluster before it heard from the third")
	}
	servers = append(servers, set.start(2))
	for _, p := range servers {
		p.awaitVoting()
	}
	wait.Until(t, "the member is healthy", func() bool { return early.health("healthz") == http.StatusOK })
	if status := early.health("voter_healthz"); status != http.StatusServiceUnavailable {
		t.Errorf("a member does not vote, but the probe answers %d", status)
	}
	authority := servers[0].authority()

	servers[0].kill()
	startPod(t, newDir(t), join...).await("Mobula is ready") // The first address does not answer.
	servers[0] = set.start(0)
	servers[0].awaitVoting()
	for i, p := range servers {
		if p.authority() != authority {
			t.Errorf("server %d has another cluster", i)
		}
		jobs := p.await(`Dashboard: +(\S+)`) + "/api/jobs/"
		wait.Until(t, "the secret is a token of the HTTP API", func() bool {
			return httpStatus(t, jobs, testSecret) == http.StatusOK
		})
		if strings.Contains(p.output(), "--token") {
			t.Errorf("server %d has printed a join token", i)
		}
	}
	wait.Until(t, "the new server has replaced the old one", func() bool {
		return len(jsonOf[struct{ Servers []struct{} }](t, "controlplane", "servers", "--address",
			servers[1].dir).Servers) == 3
	})
}

func TestServerSecretAdmitsAServerAndTheMembersSecretDoesNot(t *testing.T) {
	t.Parallel()
	set := newStatefulSet(t, 1)
	set.start(0).awaitVoting()
	for want, flags := range map[string][]string{
		"different secret":   {"--control", "--server-secret-file", secretFile(t, testSecret)},
		"invalid join token": {"--control", "--secret-file", secretFile(t, testSecret)},
		"a different secret": {"--secret-file", secretFile(t, testServerSecret)},
	} {
		r := execute(t, append([]string{
			"join", set.list, "--dir", newDir(t), "--gpus", "0", "--join-timeout", "1h",
		}, flags...)...)
		if r.code != exitFailed || !strings.Contains(r.stderr, want) {
			t.Errorf("%v: exit status %d, %q; want %q", flags, r.code, r.stderr, want)
		}
	}
	startPod(t, newDir(t), "join", set.list, "--control", "--server-secret-file",
		secretFile(t, testServerSecret)).awaitVoting()
}

func TestJoinFlagsAreChecked(t *testing.T) {
	t.Parallel()
	dir, secret, nobody := newDir(t), secretFile(t, testSecret), newHeadService(t).address
	for _, c := range []struct {
		args []string
		code int
		want string
	}{
		{[]string{"up", "--servers", nobody, "--server-secret-file", secret}, exitUsage, "--servers needs"},
		{[]string{"up", "--servers", nobody, "--listen", "127.0.0.1"}, exitUsage, "--servers needs"},
		{[]string{"up", "--server-secret-file", secret}, exitUsage, "is for servers"},
		{[]string{"join", nobody, "--server-secret-file", secret}, exitUsage, "is for servers"},
		{[]string{"up", "--join-timeout", "1s"}, exitUsage, "is for nodes that join"},
		{[]string{"join", nobody, "--join-timeout", "1h", "--detach"}, exitUsage, "must be ready within"},
		{[]string{"up", "--secret-file", secretFile(t, "short")}, exitUsage, "at least 22"},
		{[]string{"up", "--secret-file", ""}, exitUsage, "--secret-file"},
		{[]string{"up", "--health-address", "8080"}, exitUsage, "want host:port"},
		{
			[]string{"up", "--servers", nobody, "--listen", "127.0.0.1", "--server-secret-file", secret},
			exitFailed, "set --advertise",
		},
		{
			[]string{"join", nobody, "--secret-file", secret, "--join-timeout", "1ms"}, exitFailed,
			"could not join within 1ms",
		},
	} {
		if r := execute(t, append(c.args, "--dir", dir, "--gpus", "0")...); r.code != c.code ||
			!strings.Contains(r.stderr, c.want) {
			t.Errorf("%v: exit status %d, %q; want %d and %q", c.args, r.code, r.stderr, c.code, c.want)
		}
	}
}

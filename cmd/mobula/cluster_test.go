package main

import (
	"context"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/tests/framework/long"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// found starts a head that others can join, and returns the arguments with which they do, as it prints them.
func found(t *testing.T, dir string, flags ...string) (join []string) {
	t.Helper()
	out := must(t, append([]string{
		"up", "--detach", "--dir", dir, "--cpus", "2", "--gpus", "0", "--memory", "1GiB", "--store-bytes", "64MiB",
		"--listen", "127.0.0.1",
	}, flags...)...)
	lines := strings.Split(strings.TrimSpace(out), "\n")
	words := strings.Fields(lines[len(lines)-1])
	if len(words) != 5 || words[0] != "mobula" || words[1] != "join" || words[3] != "--token" {
		t.Fatalf("up does not end with the command to join:\n%s", out)
	}
	return words[1:]
}

// member has a node join in the background.
func member(t *testing.T, join []string, dir string, flags ...string) {
	t.Helper()
	must(t, append(append([]string{}, join...), append([]string{
		"--detach", "--dir", dir, "--cpus", "1", "--gpus", "0", "--memory", "1GiB", "--store-bytes", "64MiB",
	}, flags...)...)...)
}

// nodeRow is a row of a list of nodes.
type nodeRow struct {
	ID        string `json:"node_id"`
	PID       int
	State     string
	Address   string
	Cause     string
	Resources map[string]struct{ Total, Free float64 }
}

// nodesAt asks the node in a directory for all nodes, by their processes.
func nodesAt(t *testing.T, dir string) map[int]nodeRow {
	t.Helper()
	rows := make(map[int]nodeRow)
	for _, n := range jsonOf[struct{ Nodes []nodeRow }](t, "list", "nodes", "--address", dir).Nodes {
		rows[n.PID] = n
	}
	return rows
}

func TestMachineJoinsAndBothNodesTellOfBoth(t *testing.T) {
	t.Parallel()
	a, b := newDir(t), newDir(t)
	join := found(t, a)
	start := time.Now()
	member(t, join, b, "--resource", "disk=3", "--labels", "zone=b")
	t.Logf("joined after %v", time.Since(start))
	for _, dir := range []string{a, b} {
		wait.Until(t, "the loads of both are known", func() bool {
			rows := nodesAt(t, dir)
			head, other := rows[pidOf(t, a)], rows[pidOf(t, b)]
			return len(rows) == 2 && head.State == "alive" && other.State == "alive" &&
				head.Resources["CPU"].Free == 2 && other.Resources["disk"].Free == 3
		})
		out := must(t, "status", "--address", dir)
		golden(t, "status-cluster-"+map[string]string{a: "head", b: "member"}[dir], hosts(t, out), dir, "DIR")
	}
	pid := pidOf(t, b)
	must(t, "down", "--address", b)
	if left := nodesAt(t, a); left[pid].State != "dead" || len(left) != 2 {
		t.Errorf("nodes: %+v", left)
	}
	if out := must(t, "status", "--address", a); strings.Contains(out, "QUEUED") {
		t.Errorf("a node that has ended in order is shown:\n%s", out)
	}
}

func TestHeadThatIsStartedAloneListsNoMembersAsAlive(t *testing.T) {
	t.Parallel()
	a, b := newDir(t), newDir(t)
	member(t, found(t, a), b)
	pid := pidOf(t, b)
	must(t, "down", "--address", a)
	up(t, a)
	if row := nodesAt(t, a)[pid]; row.State != "dead" || !strings.Contains(row.Cause, "its head was restarted") {
		t.Errorf("the member: %+v", row)
	}
}

// hosts masks what differs between machines and runs in a list of nodes.
func hosts(t *testing.T, out string) string {
	t.Helper()
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(out, "\n")
	for i, line := range lines {
		words := strings.Fields(line)
		for j, word := range words {
			switch {
			case word == host:
				words[j] = "HOST"
			case strings.HasPrefix(word, "127.0.0.1:"):
				words[j] = "127.0.0.1:PORT"
			}
		}
		if strings.Contains(line, "127.0.0.1:") {
			lines[i] = strings.Join(words, "  ")
		}
	}
	return strings.Join(lines, "\n")
}

func TestJoiningIsRefusedWithASentence(t *testing.T) {
	t.Parallel()
	a, b, c, other := newDir(t), newDir(t), newDir(t), newDir(t)
	join := found(t, a)
	address, token := join[1], join[3]
	foreign := found(t, other)[3]
	member(t, join, b)
	memberAddress := nodesAt(t, b)[pidOf(t, b)].Address
	plain := listener(t, func(nc net.Conn) { _, _ = nc.Write([]byte("220 mail.example ready\r\n")) })
	silent := listener(t, func(nc net.Conn) { _, _ = io.Copy(io.Discard, nc) })
	free := refusingAddress(t, silent)
	copied := newDir(t)
	identity, err := os.ReadFile(filepath.Join(b, "node"))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(copied, "node"), identity, 0o600); err != nil {
		t.Fatal(err)
	}
	flip := map[bool]string{true: "b", false: "a"}[token[0] == 'a']
	for _, r := range []struct{ what, address, token, dir, want string }{
		{"a wrong token", address, flip + token[1:], c, "the token is not valid for this cluster"},
		{"a word that is no token", address, "secret", c, "invalid join token"},
		{"no token", address, "", c, "none was given. Set MOBULA_JOIN_TOKEN"},
		{"the token of another cluster", address, foreign, c, "belongs to another cluster"},
		{"an address where nobody listens", free, token, c, "nothing is listening at " + free},
		{"something that speaks no TLS", plain, token, c, "does not speak TLS"},
		{"something that says nothing", silent, token, c, silent + " does not answer"},
		{"a member", memberAddress, token, c, "is not a server"},
		{"a directory in use", address, token, b, "a node is already running there: process"},
		{"a copy of a directory in use", address, token, copied, "is already running on"},
		{"an address that is none", "nowhere..invalid:1", token, c, "cannot resolve the host of nowhere..invalid:1"},
	} {
		start := time.Now()
		got := execute(t, "join", r.address, "--token", r.token, "--dir", r.dir, "--cpus", "1", "--gpus", "0")
		if took := time.Since(start); got.code != exitFailed || !strings.Contains(got.stderr, r.want) ||
			long.Enabled() && took > 10*time.Second {
			t.Errorf("%s: exit status %d after %v, %q; want %q", r.what, got.code, took, got.stderr, r.want)
		}
	}
	if r := execute(t, "up", "--dir", a, "--listen", "127.0.0.1"); r.code != exitFailed ||
		!strings.Contains(r.stderr, "a node is already running there") {
		t.Errorf("a second head: exit status %d, %q", r.code, r.stderr)
	}
}

// refusingAddress returns an address at which nobody listens. It is the local end of a connection to a server, so no
// other test gets its port.
func refusingAddress(t *testing.T, server string) string {
	t.Helper()
	nc, err := net.Dial("tcp", server)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = nc.Close() })
	return nc.LocalAddr().String()
}

// listener serves connections on a port of this machine, and returns its address.
func listener(t *testing.T, serve func(net.Conn)) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			nc, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				serve(nc)
				_ = nc.Close() // the test looks at the other end
			}()
		}
	}()
	return l.Addr().String()
}

func TestPlainTextIsAnsweredInPlainText(t *testing.T) {
	t.Parallel()
	address := found(t, newDir(t))[1]
	for _, said := range []string{"GET / HTTP/1.1\r\nHost: x\r\n\r\n", "hello, is this a node?\n"} {
		nc, err := net.DialTimeout("tcp", address, waitLimit)
		if err != nil {
			t.Fatal(err)
		}
		if err := nc.SetDeadline(time.Now().Add(waitLimit)); err != nil {
			t.Fatal(err)
		}
		if _, err := nc.Write([]byte(said)); err != nil {
			t.Fatal(err)
		}
		answer := make([]byte, 4096)
		n, err := nc.Read(answer)
		if err != nil || !strings.Contains(string(answer[:n]), "speaks TLS only; a machine joins with: mobula join") {
			t.Errorf("%q is answered with %q, %v", said, answer[:n], err)
		}
		if err := nc.Close(); err != nil {
			t.Error(err)
		}
	}
}

// workersAt returns the worker processes of a node, which it gives some work if it has none.
func workersAt(t *testing.T, dir string) (pids []int) {
	t.Helper()
	workers := func() bool {
		for _, w := range jsonOf[struct{ Workers []struct{ PID int } }](t, "list", "workers",
			"--address", dir).Workers {
			if w.PID != 0 {
				pids = append(pids, w.PID)
			}
		}
		return len(pids) > 0
	}
	if !workers() {
		startDriver(t, dir)
		wait.Until(t, "the node has workers", workers)
	}
	return pids
}

func TestVanishedNodeIsLostAndANodeDeclaredDeadStops(t *testing.T) {
	t.Parallel()
	long.Test(t, "a lease takes five seconds")
	a, killed, stopped, alone := newDir(t), newDir(t), newDir(t), newDir(t)
	join := found(t, a)
	member(t, join, killed)
	member(t, join, stopped, "--rejoin-timeout=0")
	found(t, alone) // a head without members
	dead, frozen, debugged := pidOf(t, killed), pidOf(t, stopped), pidOf(t, alone)
	orphans, kept := workersAt(t, stopped), workersAt(t, alone)
	if err := syscall.Kill(dead, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	for _, pid := range []int{frozen, debugged} {
		if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}
	}
	wait.Until(t, "the nodes are lost", func() bool {
		rows := nodesAt(t, a)
		return rows[dead].State == "dead" && rows[frozen].State == "dead"
	})
	if slices.ContainsFunc(orphans, alive) {
		t.Error("a paused node was declared dead, but its workers are still running")
	}
	if err := syscall.Kill(debugged, syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	if got := workersAt(t, alone); !slices.ContainsFunc(kept, alive) {
		t.Errorf("a head was stopped, and has lost its workers %v; now it has %v", kept, got)
	}
	if cause := nodesAt(t, a)[dead].Cause; !strings.Contains(cause, "its process has died") {
		t.Errorf("cause: %q", cause)
	}
	if out := must(t, "status", "--address", a); !strings.Contains(out, "it sent no heartbeat") {
		t.Errorf("status does not tell:\n%s", out)
	}
	if err := syscall.Kill(frozen, syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "the node that was declared dead stops", func() bool { return !alive(frozen) })
	if log, err := os.ReadFile(filepath.Join(stopped, "log")); err != nil ||
		!strings.Contains(string(log), "the node has stopped: its process was paused for ") {
		t.Errorf("its log: %s, %v", log, err)
	}
	member(t, join, killed) // the node's next epoch
	if !alive(debugged) {
		t.Error("a head that was stopped has ended")
	}
	if row := nodesAt(t, a)[pidOf(t, killed)]; row.State != "alive" {
		t.Errorf("after it has joined again: %+v", row)
	}
}

func TestMemberEndsWhenItsHeadIsGoneForALease(t *testing.T) {
	t.Parallel()
	long.Test(t, "a lease takes five seconds")
	a, b := newDir(t), newDir(t)
	join := found(t, a, "--listen", "127.0.0.1:21000-21999") // a port that no other test takes meanwhile
	member(t, join, b, "--rejoin-timeout=0")
	pid := pidOf(t, b)
	_, port, err := net.SplitHostPort(join[1])
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(pidOf(t, a), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	found(t, a, "--listen", "127.0.0.1:"+port) // it is back in time
	wait.Until(t, "the member is heard again", func() bool { return nodesAt(t, a)[pid].Resources["CPU"].Free == 1 })
	must(t, "down", "--address", a)
	start := time.Now()
	wait.Until(t, "the member ends", func() bool { return !alive(pid) })
	if took := time.Since(start); took < 4*time.Second || took > 12*time.Second {
		t.Errorf("it ended after %v", took)
	}
	if log, err := os.ReadFile(filepath.Join(b, "log")); err != nil ||
		!strings.Contains(string(log), "the node has stopped: the head at "+join[1]+" has not answered for") {
		t.Errorf("its log: %s, %v", log, err)
	}
}

func TestNodeListensAndIsReachedWhereItIsTold(t *testing.T) {
	t.Parallel()
	a, b := newDir(t), newDir(t)
	join := found(t, a, "--advertise", "localhost")
	if !strings.HasPrefix(join[1], "localhost:") {
		t.Errorf("the head tells %s", join[1])
	}
	l, err := net.Listen("tcp", "127.0.0.1:0") // a port that is taken begins the range
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close() //nolint:errcheck // nobody came
	taken := l.Addr().String()
	if r := execute(t, append(append([]string{}, join...), "--dir", b, "--listen", taken)...); r.code != exitFailed ||
		!strings.Contains(r.stderr, "is taken: name another one") {
		t.Errorf("a port that is taken: exit status %d, %q", r.code, r.stderr)
	}
	member(t, join, b, "--listen", taken+"-65535", "--advertise", "127.0.0.2:7777")
	if row := nodesAt(t, a)[pidOf(t, b)]; row.Address != "127.0.0.2:7777" {
		t.Errorf("the member is at %s", row.Address)
	}
	for _, flags := range []string{
		"--listen :", "--listen 127.0.0.1:x", "--listen 127.0.0.1:9-8", "--listen 127.0.0.1 --advertise 0.0.0.0",
		"--advertise 127.0.0.1",
	} {
		if r := execute(t, append([]string{"up", "--dir", filepath.Join(b, "none")},
			strings.Fields(flags)...)...); r.code == 0 || r.stderr == "" {
			t.Errorf("up %s: exit status %d", flags, r.code)
		}
	}
}

// apart has a head and a member in network namespaces of their own, which one cable connects, and then pulls the cable.
const apart = `
mount -t tmpfs none /run
ip link set lo up
ip netns add far
ip link add near type veth peer name far netns far
ip addr add 10.77.0.1/24 dev near
ip link set near up
ip -n far addr add 10.77.0.2/24 dev far
ip -n far link set far up
trap '"$MOBULA" down --address "$A"; "$MOBULA" down --address "$B"' EXIT
"$MOBULA" up --listen 0.0.0.0 --detach --dir "$A" --cpus 1 --gpus 0 >&2
nsenter --net=/run/netns/far "$MOBULA" join 10.77.0.1 --token "$(cat "$A"/join-token)" --detach --dir "$B" --cpus 1 --gpus 0 >&2
"$MOBULA" list nodes --address "$A"
if [ -n "$PULL" ]; then
  ip link set near down
  until "$MOBULA" list nodes --address "$A" | grep 'it sent no heartbeat'; do sleep 0.1; done
  while "$MOBULA" status --address "$B" >/dev/null 2>&1; do sleep 0.1; done
fi
`

func TestNodesInNetworksOfTheirOwn(t *testing.T) {
	t.Parallel()
	path, err := binary()
	if err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(
		"unshare",
		"-rnm",
		"sh",
		"-c",
		"mount -t tmpfs none /run && ip netns add far && nsenter --net=/run/netns/far true",
	).CombinedOutput(); err != nil {
		t.Skipf("no network namespaces can be made here: %v: %s", err, out)
	}
	a, b := newDir(t), newDir(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*waitLimit)
	defer cancel()
	cmd := exec.CommandContext(ctx, "unshare", "-rnm", "bash", "-euo", "pipefail", "-c", apart)
	cmd.Env = append(os.Environ(), "MOBULA="+path, "A="+a, "B="+b, "PULL="+long.Size("", "yes"))
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil || !strings.Contains(string(out), "10.77.0.1:6380") ||
		!strings.Contains(string(out), "10.77.0.2:6380") {
		t.Errorf("%v\n%s%s", err, out, stderr.String())
	}
	if log, err := os.ReadFile(filepath.Join(b, "log")); err != nil ||
		long.Enabled() && !strings.Contains(string(log), "the head at 10.77.0.1:6380 has not answered for 5") {
		t.Errorf("log of the member: %s, %v", log, err)
	}
}

func TestAKilledMemberThatRejoinsAtOnceLeavesAnEvent(t *testing.T) {
	t.Parallel()
	a, b := newDir(t), newDir(t)
	join := found(t, a)
	member(t, join, b)
	pid := pidOf(t, b)
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "the member is gone", func() bool { return !alive(pid) })
	member(t, join, b)
	type event struct {
		Kind, Severity string
		PID            int
	}
	wait.Until(t, "the head lists the restart", func() bool {
		return slices.Contains(jsonOf[struct{ Events []event }](t, "list", "events", "--address", a).Events,
			event{"node_restarted", "error", pid})
	})
}

package main

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// busyMember starts a head, and a member that runs a task until end is called. start starts the member in its
// directory.
func busyMember(t *testing.T, start func(join []string)) (head string, end func()) {
	t.Helper()
	head = newDir(t)
	start(found(t, head, "--cpus", "1"))
	_, end = startDriver(t, head, func() {
		wait.Until(t, "a task runs at each node", func() bool {
			running := tasksAt(t, head, "--state", "running", "--function", "hold")
			return len(running) == 2 && running[0].Worker != "" && running[1].Worker != "" &&
				running[0].Node != running[1].Node
		})
	})
	return head, end
}

// awaitDraining waits until the node in a directory lists a draining node.
func awaitDraining(t *testing.T, dir string) {
	t.Helper()
	wait.Until(t, "a node is draining", func() bool {
		for _, row := range nodesAt(t, dir) {
			if row.State == "draining" {
				return true
			}
		}
		return false
	})
}

func send(t *testing.T, pid int, s syscall.Signal) {
	t.Helper()
	if err := syscall.Kill(pid, s); err != nil {
		t.Fatal(err)
	}
}

// logOf returns the log of a detached node.
func logOf(t *testing.T, dir string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// wantLogged checks that the log of a detached node has a text.
func wantLogged(t *testing.T, dir, text string) {
	t.Helper()
	if log := logOf(t, dir); !strings.Contains(log, text) {
		t.Errorf("the log lacks %q:\n%s", text, log)
	}
}

func TestSIGTERMDrainsUntilASecondSignal(t *testing.T) {
	t.Parallel()
	dir := newDir(t)
	head, _ := busyMember(t, func(join []string) { member(t, join, dir, "--drain-timeout", "1h") })
	pid := pidOf(t, dir)
	send(t, pid, syscall.SIGTERM)
	awaitDraining(t, head)
	if !alive(pid) {
		t.Fatal("the node has not waited for its task")
	}
	send(t, pid, syscall.SIGTERM)
	wait.Until(t, "the node exits", func() bool { return !alive(pid) })
	wantLogged(t, dir, "node is stopping") // It has not exited at once.
}

func TestDrainOnSIGTERMHasALimit(t *testing.T) {
	t.Parallel()
	dir := newDir(t)
	busyMember(t, func(join []string) { member(t, join, dir, "--drain-timeout", "200ms") })
	pid := pidOf(t, dir)
	send(t, pid, syscall.SIGTERM)
	wait.Until(t, "the node exits", func() bool { return !alive(pid) })
	wantLogged(t, dir, "the drain has timed out")
}

func TestOnlyServerStopsOnSIGTERMWithoutADrain(t *testing.T) {
	t.Parallel()
	dir := newDir(t)
	found(t, dir, "--drain-timeout", "1h")
	pid := pidOf(t, dir)
	send(t, pid, syscall.SIGTERM)
	wait.Until(t, "the node exits", func() bool { return !alive(pid) })
	wantLogged(t, dir, "the only server of its cluster")
}

func TestRayStopDoesNotDrain(t *testing.T) {
	t.Parallel()
	m := newRayMachine(t, rayTestToken, "MOBULA_DRAIN_TIMEOUT=1h")
	address, _ := m.startHead()
	stopped := submatch(t, dirInBanner, m.must(smallRayNode("start", "--address", address)...))
	drained := submatch(t, dirInBanner, m.must(smallRayNode("start", "--address", address)...))
	pid := pidOf(t, drained)
	send(t, pid, syscall.SIGTERM)
	wait.Until(t, "the idle member exits", func() bool { return !alive(pid) })
	wantLogged(t, drained, "the drain is complete")
	m.must("stop", "--grace-period", "60")
	if log := logOf(t, stopped); strings.Contains(log, "draining") {
		t.Errorf("ray stop has drained the node:\n%s", log)
	}
}

func TestBadDrainTimeoutIsRefused(t *testing.T) {
	t.Parallel()
	dir := newDir(t)
	for want, r := range map[string]result{
		`--drain-timeout "-1s"`:     execute(t, "up", "--dir", dir, "--drain-timeout", "-1s"),
		`MOBULA_DRAIN_TIMEOUT "25"`: runIn(t, []string{"MOBULA_DRAIN_TIMEOUT=25"}, "up", "--dir", dir),
	} {
		if r.code != exitUsage || !strings.Contains(r.stderr, want) {
			t.Errorf("exit status %d, %q; want %q", r.code, r.stderr, want)
		}
	}
}

package main

import (
	"strings"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestDrainedNodeLeavesWhenItsWorkHasEnded(t *testing.T) {
	t.Parallel()
	a, b, end := two(t)
	pid := pidOf(t, b)
	id := nodesAt(t, a)[pid].ID
	r := execute(t, "drain", id[:12], "--timeout", "1s", "--reason", "a new disk", "--address", a)
	if r.code != exitFailed || !strings.Contains(r.stderr, "has not left within 1s: it still has 1 task\n") {
		t.Errorf("while a task runs there: exit status %d, %q", r.code, r.stderr)
	}
	if row := nodesAt(t, a)[pid]; row.State != "draining" {
		t.Errorf("the node: %+v", row)
	}
	if out := must(t, "status", "--address", b); !strings.Contains(out, "a new disk") {
		t.Errorf("its status does not say why it takes no work:\n%s", out)
	}
	start := time.Now()
	end()
	t.Logf("the driver has ended after %v", time.Since(start))
	wait.Until(t, "the node leaves", func() bool { return !alive(pid) })
	t.Logf("the node has left after %v", time.Since(start))
	if out := must(t, "drain", id, "--address", a, "--timeout", "10s"); !strings.Contains(out, "has left the cluster") {
		t.Errorf("when it has left: %q", out)
	}
	if row := nodesAt(t, a)[pid]; row.State != "dead" {
		t.Errorf("the node: %+v", row)
	}
}

func TestDrainGivesAReasonIfTheNodeReportsNoWork(t *testing.T) {
	t.Parallel()
	if why := whyNotLeft(nil); !strings.Contains(why, "does not answer") {
		t.Errorf("the reason is %q", why)
	}
}

func TestDrainSaysWhatTheActorsOfServeWaitFor(t *testing.T) {
	t.Parallel()
	for held, want := range map[string]bool{"actor mobula.serve._proxy.ServeProxy": true, "actor main.Cache": false} {
		if why := whyNotLeft([]string{held}); strings.Contains(why, "WebSockets") != want {
			t.Errorf("the reason is %q", why)
		}
	}
}

func TestDrainSaysWhatItCannotDo(t *testing.T) {
	t.Parallel()
	a, b := newDir(t), newDir(t)
	member(t, found(t, a), b)
	nodes := nodesAt(t, a)
	head, other := nodes[pidOf(t, a)].ID, nodes[pidOf(t, b)].ID
	for _, c := range []struct {
		args []string
		code int
		want string
	}{
		{[]string{head, "--address", b}, exitFailed, "cannot leave"},
		{[]string{"0123456789ab"}, exitFailed, "no node has an id"},
		{nil, exitUsage, "name the node"},
		{[]string{other, "--force"}, exitUsage, "give a timeout"},
	} {
		if r := execute(t, append([]string{"drain", "--address", a}, c.args...)...); r.code != c.code ||
			!strings.Contains(r.stderr, c.want) {
			t.Errorf("drain %v: exit status %d, %q; want %d and %q", c.args, r.code, r.stderr, c.code, c.want)
		}
	}
	start := time.Now()
	// It is asked itself.
	if out := must(t, "drain", other, "--address", b); !strings.Contains(out, "has left the cluster") {
		t.Errorf("an idle node: %q", out)
	}
	t.Logf("it has left after %v", time.Since(start))
}

func TestForcedDrainEndsANodeThatIsBusy(t *testing.T) {
	t.Parallel()
	a, b, _ := two(t)
	pid := pidOf(t, b)
	if out := must(t, "drain", nodesAt(t, a)[pid].ID, "--timeout", "500ms", "--force", "--address",
		a); !strings.Contains(out, "has left the cluster") {
		t.Errorf("it says %q", out)
	}
	wait.Until(t, "the node exits", func() bool { return !alive(pid) }) // It leaves the cluster first.
	wait.Until(t, "its task runs again elsewhere, or waits for that", func() bool {
		for _, task := range tasksAt(t, a, "--function", "hold") {
			if task.State != "running" && task.State != "queued" {
				return false
			}
		}
		return true
	})
}

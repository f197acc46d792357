package servers

import (
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/clients/go/mobula"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/lease"
	"github.com/mobula-dev/mobula/tests/framework/fixture"
	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/framework/harness/gate"
	"github.com/mobula-dev/mobula/tests/framework/wait"
	"github.com/mobula-dev/mobula/tests/integration/work"
)

// startsWithLease starts a node without MOBULA_LEASE, and checks the lease that it records.
func (n *node) startsWithLease(want string) *node {
	n.t.Helper()
	n.Env = []string{fixture.LeaseVariable + "="}
	n.start()
	client, err := agent.Dial(n.t.Context(), n.Dir)
	check(n.t, err)
	defer func() { check(n.t, client.Close()) }()
	status, err := client.GetStatus(n.t.Context(), new(mobulav1.GetStatusRequest))
	check(n.t, err)
	labels := status.GetNode().GetRecord().GetLabels()
	if !slices.ContainsFunc(labels, func(l *mobulav1.NodeLabel) bool {
		return l.GetName() == lease.Label && l.GetValue() == want
	}) {
		n.t.Errorf("%v has the labels %v, want a lease of %s", n.Command, labels, want)
	}
	return n
}

func TestServersKeepTheLeaseAndJoiningNodesLearnIt(t *testing.T) {
	t.Parallel()
	head := newNode(t, "up").startsWithLease("30s")
	for _, command := range [][]string{{"up", "--lease=45s"}, {"up"}} {
		must(t, "down", head.at())
		head.Command = command
		head.startsWithLease("45s")
	}
	head.joiner().startsWithLease("45s")
	head.joiner("--control").startsWithLease("45s")
	head.joiner("--control", "--lease=50s").startsWithLease("50s").joiner().startsWithLease("50s")

	refused(t, "--lease is for servers", head.joiner("--lease=45s").Args()...)
	refused(t, "--rejoin-timeout is for members", head.joiner("--control", "--rejoin-timeout=0").Args()...)
	refused(t, "is negative", head.joiner("--rejoin-timeout=-1s").Args()...)
	for _, bad := range []string{"0", "4s", "2h"} {
		refused(t, "from 5s to 1h", newNode(t, "up", "--lease="+bad).Args()...)
	}
}

func TestAKilledNodeIsDeclaredDeadWithoutWaitingForItsLease(t *testing.T) {
	t.Parallel()
	head := newNode(t, "up", "--lease=1h").start()
	member := head.joiner("--cpus=1").start()
	harness.Get(t, work.AddRemote(head.open(), 1, 2))
	member.Kill()
	wait.Until(t, "the member is declared dead", func() bool { return head.stateOf(member) == "dead" })
}

func TestAMemberJoinsAgainUnlessItIsToldToExitOrIsDraining(t *testing.T) {
	t.Parallel()
	head := newNode(t, "up", "--lease="+modestLease.String()).start()
	returning, leaving := head.joiner("--cpus=1", "--resource=returning=1").start(),
		head.joiner("--rejoin-timeout=0").start()
	draining := head.joiner("--cpus=1", "--resource=draining=1").start()
	ctx, g := head.open(), gate.New(t)
	for _, name := range []string{"returning", "draining"} {
		work.StopRemote(ctx, g.Address(), name, mobula.Resource(name, 1), mobula.MaxRetries(0))
	}
	task := g.Await(t, "returning")
	g.Await(t, "draining")
	wait.Until(t, "the drain starts", func() bool {
		// It times out, because the task keeps running.
		_, _ = run(t, "drain", draining.ID(), head.at(), "--timeout=1s")
		return strings.Contains(draining.Log(), "draining the node")
	})

	head.Signal(syscall.SIGSTOP)
	task.AwaitGone(t)
	leaving.AwaitExit("the node has stopped")
	draining.AwaitExit("does not join again")
	returning.AwaitLog("waits to join again")
	head.Signal(syscall.SIGCONT)
	harness.Get(t, work.AddRemote(ctx, 1, 2, mobula.Resource("returning", 1)))
}

func TestARestartedMemberWaitsForItsHead(t *testing.T) {
	t.Parallel()
	head := newNode(t, "up").start()
	member := head.joiner("--cpus=1").start()
	member.knows(head)
	head.Kill()
	member.Kill()
	t.Cleanup(func() { check(t, exec.Command(binary, "down", member.at()).Run()) })
	refused(t, "nothing is listening", append(member.Args(), "--rejoin-timeout=0")...)
	for range 2 { // The second round stops a member that waits.
		must(t, "down", member.at())
		if out := must(t, append(member.Args(), "--detach")...); !strings.Contains(out, "waits for its cluster") {
			t.Errorf("the command has printed %q", out)
		}
	}
	harness.Get(t, work.AddRemote(head.start().open(), 1, 2))
}

package kernel_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestAProblemOfTheMachineIsReportedOnceToEachJobUntilItIsOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var full atomic.Bool
		full.Store(true)
		w := nodetest.Open(t, nodetest.Watchful, func(c *kernel.Config) {
			c.CheckMachine = func() []*mobulav1.NodeProblem {
				if !full.Load() {
					return nil
				}
				return []*mobulav1.NodeProblem{
					{Kind: mobulav1.EventKind_EVENT_KIND_DISK_FULL, Message: "has a full disk."},
				}
			}
		})
		var drivers []*nodetest.Peer
		for range 2 {
			d := w.Driver()
			w.Look(1)
			if text := d.Warning(); !strings.HasSuffix(text, "has a full disk.") {
				t.Error(text)
			}
			drivers = append(drivers, d)
		}
		full.Store(false)
		const missedChecks = 5 // after which a problem is over
		for range missedChecks {
			if got := w.N.Lister.NodeInfo().GetProblems(); len(got) != 1 {
				t.Fatalf("the node's row has %v", got)
			}
			w.Look(1)
		}
		w.Locked(func(n *nodetest.Node) {
			if len(n.Problems.All()) != 0 || len(n.Events.All()) != 1 {
				t.Errorf("problems %v, events %v", n.Problems.All(), n.Events.All())
			}
		})
		drivers[0].Silence()
	})
}

// firewall is a network that refuses connections until it is opened.
type firewall struct{ opened atomic.Bool }

// Dial implements kernel.Network.
func (f *firewall) Dial(context.Context, id.Node, string, string) (net.Conn, error) {
	if !f.opened.Load() {
		return nil, errors.New("a firewall blocks it")
	}
	near, far := net.Pipe()
	return near, far.Close()
}

func TestAnUnreachablePeerIsReportedUntilItAnswers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network, other := new(firewall), id.Node{2}
		w := nodetest.Open(t, func(c *kernel.Config) {
			usual := c.AdjustLimits
			c.Network, c.AdjustLimits = network, func(l *kernel.Limits) { usual(l); l.WaitCheck = 5 * time.Millisecond }
		})
		w.Knows(other)
		d := w.Driver()
		call := d.Submit(d.Template(nodetest.AFunction, nodetest.Options(func(o *mobulav1.Options) {
			affinity := &mobulav1.SchedulingStrategy_NodeAffinity{NodeId: other[:]}
			o.SchedulingStrategy = &mobulav1.SchedulingStrategy{
				Kind: &mobulav1.SchedulingStrategy_NodeAffinity_{NodeAffinity: affinity},
			}
		})))
		if text := d.Warning(); !strings.Contains(text, "cannot reach node "+other.String()) ||
			!strings.Contains(text, "a firewall") {
			t.Error(text)
		}
		text, reason := explain(w, call)
		if !strings.Contains(text, "a firewall") || reason != mobulav1.WaitReason_WAIT_REASON_UNREACHABLE {
			t.Errorf("explained as %v: %s", reason, text)
		}
		network.opened.Store(true)
		wait.Until(t, "the problem is over", func() bool { return len(w.N.Lister.NodeInfo().GetProblems()) == 0 })
	})
}

// exhaustedListener has no descriptor for its first connection, and is then closed.
type exhaustedListener struct {
	net.Listener
	calls int
}

// Accept implements net.Listener.
func (l *exhaustedListener) Accept() (net.Conn, error) {
	if l.calls++; l.calls == 1 {
		return nil, &net.OpError{Op: "accept", Err: syscall.EMFILE}
	}
	return nil, net.ErrClosed
}

func TestDriversAreStillAcceptedAfterTheNodeHasRunOutOfFiles(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		if err := nodetest.Open(t).N.Accept(new(exhaustedListener)); err != nil {
			t.Error(err)
		}
	})
}

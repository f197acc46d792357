package service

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
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestAProblemOfTheMachineIsReportedOnceToEachJobUntilItIsOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		var drivers []*peer
		for range 2 {
			d := w.driver()
			w.locked(func(n *Node) {
				n.problems.check([]*mobulav1.NodeProblem{
					{Kind: mobulav1.EventKind_EVENT_KIND_DISK_FULL, Message: "has a full disk."},
				})
			})
			if text := d.warning(); !strings.HasSuffix(text, "has a full disk.") {
				t.Error(text)
			}
			drivers = append(drivers, d)
		}
		for range problemChecks {
			if got := w.n.lister.NodeInfo().GetProblems(); len(got) != 1 {
				t.Fatalf("the node's row has %v", got)
			}
			w.locked(func(n *Node) { n.problems.check(nil) })
		}
		w.locked(func(n *Node) {
			if len(n.problems.all()) != 0 || len(n.events.all()) != 1 {
				t.Errorf("problems %v, events %v", n.problems.all(), n.events.all())
			}
		})
		drivers[0].silence()
	})
}

// firewall is a network that refuses connections until it is opened.
type firewall struct{ opened atomic.Bool }

// Dial implements Network.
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
		w := open(t, func(c *Config) {
			usual := c.adjustLimits
			c.Network, c.adjustLimits = network, func(l *limits) { usual(l); l.waitCheck = 5 * time.Millisecond }
		})
		w.knows(other)
		d := w.driver()
		call := d.submit(d.template(aFunction, options(func(o *mobulav1.Options) {
			affinity := &mobulav1.SchedulingStrategy_NodeAffinity{NodeId: other[:]}
			o.SchedulingStrategy = &mobulav1.SchedulingStrategy{
				Kind: &mobulav1.SchedulingStrategy_NodeAffinity_{NodeAffinity: affinity},
			}
		})))
		if text := d.warning(); !strings.Contains(text, "cannot reach node "+other.String()) ||
			!strings.Contains(text, "a firewall") {
			t.Error(text)
		}
		w.locked(func(n *Node) {
			o := n.dir.Lookup(call.object(0))
			text, reason := n.explainer.explainObject(o), n.explainer.reasonOf(taskOfObject(o))
			if !strings.Contains(text, "a firewall") || reason != mobulav1.WaitReason_WAIT_REASON_UNREACHABLE {
				t.Errorf("explained as %v: %s", reason, text)
			}
		})
		network.opened.Store(true)
		wait.Until(t, "the problem is over", func() bool { return len(w.n.lister.NodeInfo().GetProblems()) == 0 })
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
		if err := open(t).n.Accept(new(exhaustedListener)); err != nil {
			t.Error(err)
		}
	})
}

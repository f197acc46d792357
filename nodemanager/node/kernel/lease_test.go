package kernel_test

import (
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

func TestALeaseThatWasSeenToBeOverIsNotRenewed(t *testing.T) {
	t.Parallel()
	var l kernel.Lease
	if l.IsOverAt(100) {
		t.Error("a node without a lease has lost it")
	}
	if !l.Renew(10) || l.IsOverAt(9) || !l.Renew(20) || l.IsOverAt(19) {
		t.Error("the lease is over too early")
	}
	if !l.IsOverAt(20) || l.Renew(30) || !l.IsOverAt(21) {
		t.Error("the lease is not over")
	}
}

func TestANodeWhoseLeaseIsOverStopsWithoutSendingAnything(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, w := nodetest.OpenTwo(t)
		w.N.Membership().RenewLease(time.Hour)
		other := w.DialedBy()
		nodetest.Expect[*mobulav1.Welcome](other)
		d, host := w.PythonDriver()
		actor := d.Submit(d.Template(nodetest.AnActor, nodetest.DetachedActor))
		host.Done(host.Executes(actor), "made")
		d.Result(actor, 0)
		if err := w.N.Recorder.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}

		w.N.Membership().RenewLease(0)
		host.Process.Exit(workerpool.ExitReason{Kind: workerpool.Signaled, Code: -1}) // The guard kills it.
		d.Silence()
		if err := w.N.Close(); err != nil {
			t.Fatal(err)
		}
		if kind, _, err := other.Next(); err == nil {
			t.Errorf("the peer gets %v", kind)
		}
		if sent := w.Control.Sent(func(c *mobulav1.Command) bool {
			return c.GetMarkActorDead() != nil || c.GetDeleteKey() != nil
		}); len(sent) > 0 {
			t.Errorf("the control plane gets %v", sent)
		}
	})
}

package service

import (
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/workerpool"
)

func TestALeaseThatWasSeenToBeOverIsNotRenewed(t *testing.T) {
	t.Parallel()
	var l nodeLease
	if l.isOverAt(100) {
		t.Error("a node without a lease has lost it")
	}
	if !l.renew(10) || l.isOverAt(9) || !l.renew(20) || l.isOverAt(19) {
		t.Error("the lease is over too early")
	}
	if !l.isOverAt(20) || l.renew(30) || !l.isOverAt(21) {
		t.Error("the lease is not over")
	}
}

func TestANodeWhoseLeaseIsOverStopsWithoutSendingAnything(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, w := openTwo(t)
		w.n.Membership().RenewLease(time.Hour)
		other := w.dialedBy()
		expect[*mobulav1.Welcome](other)
		d, host := w.pythonDriver()
		actor := d.submit(d.template(anActor, detachedActor))
		host.done(host.executes(actor), "made")
		d.result(actor, 0)
		if err := w.n.recorder.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}

		w.n.Membership().RenewLease(0)
		host.process.exit(workerpool.ExitReason{Kind: workerpool.Signaled, Code: -1}) // The guard kills it.
		d.silence()
		if err := w.n.Close(); err != nil {
			t.Fatal(err)
		}
		if kind, _, err := other.next(); err == nil {
			t.Errorf("the peer gets %v", kind)
		}
		if sent := w.control.sent(func(c *mobulav1.Command) bool {
			return c.GetMarkActorDead() != nil || c.GetDeleteKey() != nil
		}); len(sent) > 0 {
			t.Errorf("the control plane gets %v", sent)
		}
	})
}

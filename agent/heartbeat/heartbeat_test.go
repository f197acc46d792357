package heartbeat

import (
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/lease"
)

func TestHeartbeatComesEarlyAfterALargeChangeOfLoad(t *testing.T) {
	t.Parallel()
	say := func(cpus, memory int64, queued uint32) load {
		return load{
			free: []*mobulav1.Quantity{{Name: "CPU", Units: cpus}, {Name: "memory", Units: memory}}, queued: queued,
		}
	}
	idle := say(160, 1000, 0)
	for _, c := range []struct {
		told, now load
		near      bool
	}{
		{idle, idle, true}, {say(100, 1000, 0), say(110, 1000, 0), true},
		{say(100, 1000, 0), say(130, 1000, 0), false}, {say(10, 1000, 0), say(0, 1000, 0), false},
		{say(0, 1000, 0), say(1, 1000, 0), false}, {say(0, 1000, 3), say(0, 1000, 9), true},
		{say(0, 1000, 3), say(0, 1000, 0), false}, {load{}, idle, false}, {say(0, 1000, 0), say(-10, 1000, 0), true},
	} {
		if got := c.now.near(c.told, idle); got != c.near {
			t.Errorf("from %v to %v: %v", c.told, c.now, got)
		}
	}
}

func TestSuspendedNodeSendsAHeartbeatAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := heartbeater{lease: lease.Shortest, heard: time.Now(), suspended: time.Hour}
		p.reported = p.now
		time.Sleep(Interval / 2)
		p.wake(time.Hour + time.Second)
		if p.due() || time.Since(p.heard) != Interval/2 {
			t.Errorf("after a nap: heard %v ago, due %v", time.Since(p.heard), p.due())
		}
		p.wake(2 * time.Hour)
		if !p.due() || time.Since(p.heard) != lease.Shortest-lease.Margin {
			t.Errorf("after an hour: heard %v ago, due %v", time.Since(p.heard), p.due())
		}
	})
}

func TestANodeStopsBeforeTheServersMayDeclareItDead(t *testing.T) {
	t.Parallel()
	for promised, want := range map[time.Duration]time.Duration{
		6 * time.Second: lease.Shortest, 31 * time.Second: lease.Default, time.Hour: lease.Default,
	} {
		p := heartbeater{lease: grantedLease(lease.Default, promised), bound: true}
		if why := p.leaseExpired(time.Now().Add(-10 * time.Second)); p.lease != want ||
			(why != nil) != (want == lease.Shortest) {
			t.Errorf("the servers wait for %v: the lease is %v, and a pause of ten seconds gives %v",
				promised, p.lease, why)
		}
	}
}

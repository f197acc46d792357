package cluster

import (
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

func TestHeartbeatComesEarlyAfterALargeChangeOfLoad(t *testing.T) {
	t.Parallel()
	say := func(cpus, memory int64, queued uint32) load {
		return load{free: []*mobulav1.Quantity{{Name: "CPU", Units: cpus}, {Name: "memory", Units: memory}}, queued: queued}
	}
	idle := say(160, 1000, 0)
	for _, c := range []struct {
		told, now load
		near      bool
	}{
		{idle, idle, true}, {say(100, 1000, 0), say(110, 1000, 0), true}, {say(100, 1000, 0), say(130, 1000, 0), false}, {say(10, 1000, 0), say(0, 1000, 0), false},
		{say(0, 1000, 0), say(1, 1000, 0), false}, {say(0, 1000, 3), say(0, 1000, 9), true}, {say(0, 1000, 3), say(0, 1000, 0), false}, {load{}, idle, false},
		{say(0, 1000, 0), say(-10, 1000, 0), true},
	} {
		if got := c.now.near(c.told, idle); got != c.near {
			t.Errorf("from %v to %v: %v", c.told, c.now, got)
		}
	}
}

func TestSuspendedNodeSendsAHeartbeatAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := heartbeater{lease: defaultLease, heard: time.Now(), suspended: time.Hour}
		p.reported = p.now
		time.Sleep(heartbeatInterval / 2)
		p.wake(time.Hour + time.Second)
		if p.due() || time.Since(p.heard) != heartbeatInterval/2 {
			t.Errorf("after a nap: heard %v ago, due %v", time.Since(p.heard), p.due())
		}
		p.wake(2 * time.Hour)
		if !p.due() || time.Since(p.heard) != defaultLease-margin {
			t.Errorf("after an hour: heard %v ago, due %v", time.Since(p.heard), p.due())
		}
	})
}

func TestLongerLeaseOutlastsAPause(t *testing.T) {
	t.Parallel()
	for text, expires := range map[string]bool{"": true, "1h": false} {
		lease, err := parseLease(text)
		p := heartbeater{lease: lease, bound: true}
		if why := p.leaseExpired(time.Now().Add(-10 * time.Second)); err != nil || (why != nil) != expires {
			t.Errorf("%q: after a pause of ten seconds: %v, %v", text, why, err)
		}
	}
	for _, text := range []string{"1s", "2h", "30", "long"} {
		if lease, err := parseLease(text); err == nil {
			t.Errorf("%q was read as %v", text, lease)
		}
	}
}

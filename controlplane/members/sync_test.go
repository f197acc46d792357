package members

import (
	"testing"
	"time"

	"github.com/mobula-dev/mobula/controlplane/shardcore"
	"github.com/mobula-dev/mobula/controlplane/state"
)

// overtaken is a shard on which something happens just after the next view was taken.
type overtaken struct {
	shardcore.Local
	next func()
}

func (o *overtaken) Stale() *state.View {
	view := o.Local.Stale()
	if next := o.next; next != nil {
		o.next = nil
		next()
	}
	return view
}

func TestAHeartbeatThatADeathOvertakesLeavesNoMember(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.register(1, 1)
	m := r.Members
	m.shard = &overtaken{Local: m.shard, next: func() {
		if r.kill(1); m.mu.TryLock() {
			m.syncNodes()
			m.mu.Unlock()
		}
	}}
	r.mustHeartbeat(1)
	if m.check(time.Now()); len(m.members) != 0 || m.cluster.Len() != 0 {
		t.Errorf("%d members are left, and %d get work", len(m.members), m.cluster.Len())
	}
}

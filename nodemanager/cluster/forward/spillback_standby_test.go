package forward

import (
	"testing"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/standby"
)

// Without standby tasks, a job would get no turn on a peer that another job keeps busy.
func TestAnOfferForStandbyTasksCountsUnlessTheTasksNameOtherNodes(t *testing.T) {
	t.Parallel()
	peer, other := id.Node{2}, id.Node{3}
	for name, x := range map[string]struct {
		targets []id.Node
		room    int
	}{
		"the tasks name no node":      {nil, 2},
		"the tasks name the peer":     {[]id.Node{other, peer}, 2},
		"the tasks name another node": {[]id.Node{other}, 0},
	} {
		l, tmpl := peers.NewLink(peer, new(kernel.Job)), new(kernel.Template)
		l.Session, tmpl.Routing.Targets = new(kernel.Session), x.targets
		forwardingOf(l).trackCapacity(tmpl).offer = standby.Offer{Limit: 2, WaitNs: 1, Expires: 1}
		if got := standbyFor(l, tmpl, 0).Room; got != x.room {
			t.Errorf("%s: the peer has room for %d tasks, want %d", name, got, x.room)
		}
	}
}

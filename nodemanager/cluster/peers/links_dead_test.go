package peers_test

import (
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// recordOfEpoch returns a record of node 9.
func recordOfEpoch(epoch uint64, status mobulav1.NodeStatus) *mobulav1.NodeRecord {
	node := id.Node{9}
	return &mobulav1.NodeRecord{Ref: &mobulav1.NodeRef{NodeId: node[:], Epoch: epoch}, Status: status}
}

func TestOnlyTheLinksOfADeadEpochAreClosedAndRefused(t *testing.T) {
	t.Parallel()
	for name, record := range map[string]*mobulav1.NodeRecord{
		"it is declared dead":     recordOfEpoch(1, mobulav1.NodeStatus_NODE_STATUS_DEAD),
		"a newer epoch has begun": recordOfEpoch(2, mobulav1.NodeStatus_NODE_STATUS_ALIVE),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				_, w := nodetest.OpenTwo(t)
				old := welcomed(w.DialedBy())
				w.Locked(func(n *nodetest.Node) { n.Peers.OnNodeRecord(record) })
				old.CutOff()
				if _, err := w.PlayNode(id.Node{9}, 1).Pool.Open(t.Context(), w.N.ID, ""); err == nil ||
					!strings.Contains(err.Error(), "declared dead") {
					t.Errorf("the refusal is %v", err)
				}
				current := welcomed(w.PlayNode(id.Node{9}, 2).Link(id.Job{9, 2}))
				w.Locked(func(n *nodetest.Node) { n.Peers.OnNodeRecord(record) })
				current.Silence()
			})
		})
	}
}

func TestFramesThatWereReadBeforeTheDeathOfTheirSenderAreDropped(t *testing.T) {
	t.Parallel()
	_, w := nodetest.OpenTwo(t)
	p := welcomed(w.DialedBy())
	p.Silence()
	var s *kernel.Session
	w.Locked(func(n *nodetest.Node) {
		s = n.Jobs.Get(id.Job{9}).DriverLink.Session
		p.Send(new(mobulav1.Goodbye))
		p.HangUp()
		wait.UntilMet(t, func() string {
			if peers.ChannelOf(s.Link).Ended() == nil {
				return "the frame has not arrived"
			}
			return ""
		})
		n.Peers.OnNodeRecord(recordOfEpoch(1, mobulav1.NodeStatus_NODE_STATUS_DEAD))
	})
	awaitLinks(w, id.Job{9}, 0)
	if s.Goodbye {
		t.Error("the frame was handled")
	}
}

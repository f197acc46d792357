package service

import (
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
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
				_, w := openTwo(t)
				old := welcomed(w.dialedBy())
				w.locked(func(n *Node) { n.peers.onNodeRecord(record) })
				old.cutOff()
				if _, err := w.playNode(id.Node{9}, 1).pool.Open(t.Context(), w.n.id, ""); err == nil ||
					!strings.Contains(err.Error(), "declared dead") {
					t.Errorf("the refusal is %v", err)
				}
				current := welcomed(w.playNode(id.Node{9}, 2).link(id.Job{9, 2}))
				w.locked(func(n *Node) { n.peers.onNodeRecord(record) })
				current.silence()
			})
		})
	}
}

func TestFramesThatWereReadBeforeTheDeathOfTheirSenderAreDropped(t *testing.T) {
	t.Parallel()
	_, w := openTwo(t)
	p := welcomed(w.dialedBy())
	p.silence()
	var s *session
	w.locked(func(n *Node) {
		s = n.jobs.get(id.Job{9}).driverLink.session
		p.send(new(mobulav1.Goodbye))
		p.hangUp()
		wait.UntilMet(t, func() string {
			if s.link.channel.Ended() == nil {
				return "the frame has not arrived"
			}
			return ""
		})
		n.peers.onNodeRecord(recordOfEpoch(1, mobulav1.NodeStatus_NODE_STATUS_DEAD))
	})
	w.awaitLinks(id.Job{9}, 0)
	if s.goodbye {
		t.Error("the frame was handled")
	}
}

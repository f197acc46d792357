package service

import (
	"net"
	"strings"
	"testing"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// dialedByEpoch opens a link as an epoch of node 9 would, for a job of that epoch.
func (w *world) dialedByEpoch(epoch uint64) *peer {
	from, jid := id.Node{9}, id.Job{9, byte(epoch)}
	p := w.connect(func(nc net.Conn) error { return w.n.ServeNode(nc, from, ProtocolSession) })
	h := hello()
	h.Role, h.JobId, h.DriverNodeId, h.Epoch = mobulav1.Role_ROLE_NODE, jid[:], from[:], epoch
	p.send(h)
	return p
}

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
			_, w := openTwo(t)
			old, current := w.dialedByEpoch(1), w.dialedByEpoch(2)
			expect[*mobulav1.Welcome](old)
			expect[*mobulav1.Welcome](current)
			w.locked(func(n *Node) { n.peers.onNodeRecord(record) })
			old.cutOff()
			current.silence()
			if e := expect[*mobulav1.Refused](w.dialedByEpoch(1)).GetError(); !strings.Contains(e.GetMessage(), "declared dead") {
				t.Errorf("the refusal is %v", e)
			}
		})
	}
}

func TestFramesThatWereReadBeforeTheDeathOfTheirSenderAreDropped(t *testing.T) {
	t.Parallel()
	_, w := openTwo(t)
	p := w.dialedByEpoch(1)
	expect[*mobulav1.Welcome](p)
	p.silence()
	var s *session
	w.locked(func(n *Node) {
		s = n.jobs.get(id.Job{9, 1}).driverLink.session
		p.send(new(mobulav1.Goodbye))
		time.Sleep(20 * time.Millisecond) // The reader takes the frame, and waits for the lock.
		n.peers.onNodeRecord(recordOfEpoch(1, mobulav1.NodeStatus_NODE_STATUS_DEAD))
	})
	p.cutOff()
	if s.goodbye {
		t.Error("the frame was handled")
	}
}

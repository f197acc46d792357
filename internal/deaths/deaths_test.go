package deaths_test

import (
	"encoding/binary"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/deaths"
)

func record(node, epoch uint64, status mobulav1.NodeStatus) *mobulav1.NodeRecord {
	return &mobulav1.NodeRecord{
		Ref:    &mobulav1.NodeRef{NodeId: binary.BigEndian.AppendUint64(make([]byte, 8), node), Epoch: epoch},
		Status: status,
	}
}

func TestOnlyADeathChangesTheDigest(t *testing.T) {
	t.Parallel()
	const alive, dead = mobulav1.NodeStatus_NODE_STATUS_ALIVE, mobulav1.NodeStatus_NODE_STATUS_DEAD
	before := deaths.Of(nil)
	for epoch := uint64(1); epoch < 100; epoch++ {
		if got := deaths.Of(record(1, epoch, alive)); got != before {
			t.Fatalf("the start of epoch %d changed the digest from %x to %x", epoch, before, got)
		}
		after := deaths.Of(record(1, epoch, dead))
		if after == before {
			t.Fatalf("the death of epoch %d did not change the digest", epoch)
		}
		before = after
	}
}

// If the digests of some deaths cancelled each other, a node that has missed them would seem to have handled them.
func TestEverySetOfSimilarNodesHasItsOwnDigest(t *testing.T) {
	t.Parallel()
	digests := []deaths.Digest{0}
	seen := map[deaths.Digest]bool{0: true}
	for node := range uint64(16) {
		one := deaths.Of(record(node, 1, mobulav1.NodeStatus_NODE_STATUS_DEAD))
		for _, others := range digests {
			if seen[others^one] {
				t.Fatalf("with node %d, two sets of deaths have the digest %x", node, others^one)
			}
			seen[others^one] = true
			digests = append(digests, others^one)
		}
	}
}

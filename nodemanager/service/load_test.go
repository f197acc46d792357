package service

import (
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

func TestWhatANodeHasIsKnownWithoutItsBeat(t *testing.T) {
	t.Parallel()
	cpus := []*mobulav1.Quantity{{Name: "CPU", Units: 2 * unit}}
	record := &mobulav1.NodeRecord{Ref: &mobulav1.NodeRef{Epoch: 2}, Status: mobulav1.NodeStatus_NODE_STATUS_ALIVE, Resources: cpus}
	for name, beat := range map[string]*mobulav1.NodeLoad{"no beat": nil, "one of its last life": {Ref: &mobulav1.NodeRef{Epoch: 1}, Free: cpus}} {
		if got := otherNode(record, beat).GetResources(); len(got) != 1 || got[0].GetTotal() != 2*unit || got[0].GetFree() != 0 {
			t.Errorf("with %s it has %v", name, got)
		}
	}
}

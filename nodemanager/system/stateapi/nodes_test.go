package stateapi

import (
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

func TestTheResourcesOfANodeAreListedWithoutAHeartbeat(t *testing.T) {
	t.Parallel()
	cpus := []*mobulav1.Quantity{{Name: "CPU", Units: 2 * 10_000}}
	record := &mobulav1.NodeRecord{
		Ref: &mobulav1.NodeRef{Epoch: 2}, Status: mobulav1.NodeStatus_NODE_STATUS_ALIVE, Resources: cpus,
	}
	for name, heartbeat := range map[string]*mobulav1.NodeLoad{
		"no heartbeat": nil, "a heartbeat of its previous epoch": {Ref: &mobulav1.NodeRef{Epoch: 1}, Free: cpus},
	} {
		if got := peerRow(record, heartbeat).GetResources(); len(got) != 1 || got[0].GetTotal() != 2*10_000 ||
			got[0].GetFree() != 0 {
			t.Errorf("with %s it has %v", name, got)
		}
	}
}

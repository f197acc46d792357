package stateapi

import (
	"cmp"
	"context"

	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// addCheckpoint adds the size and the time of an actor's committed state to its row. The control plane sends a small
// state together with its record, so only a request for one actor gets these fields.
func (n *Node) addCheckpoint(ctx context.Context, row *mobulav1.ActorInfo) error {
	if row.GetRecord().GetMaxRestarts() == 0 {
		return nil
	}
	found, err := n.ControlPlane.GetRecords(ctx, &mobulav1.GetRecordsRequest{Keys: []*mobulav1.RecordKey{
		{Table: mobulav1.Table_TABLE_CHECKPOINTS, Id: row.GetRecord().GetActorId()},
	}})
	if err != nil {
		return status.Errorf(status.Code(err), "control plane: %s", status.Convert(err).Message())
	}
	for _, record := range found.GetRecords() {
		state := record.GetCheckpoint().GetState()
		row.CheckpointBytes = cmp.Or(state.GetSize(), uint64(len(state.GetValue())))
		row.CheckpointUnixNs = record.GetCheckpoint().GetStateUnixNs()
	}
	return nil
}

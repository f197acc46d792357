package stateapi

import (
	"context"
	"log/slog"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

// oneActor is a control plane with one actor and its checkpoint.
type oneActor struct {
	mobulav1.ControlPlaneServiceClient
	actor      *mobulav1.ActorRecord
	checkpoint *mobulav1.CheckpointRecord
	reads      int
}

func (c *oneActor) ListRecords(
	context.Context, *mobulav1.ListRecordsRequest, ...grpc.CallOption,
) (*mobulav1.ListRecordsResponse, error) {
	actor := &mobulav1.Record{Kind: &mobulav1.Record_Actor{Actor: proto.CloneOf(c.actor)}}
	return &mobulav1.ListRecordsResponse{Records: []*mobulav1.Record{actor}}, nil
}

func (c *oneActor) GetRecords(
	context.Context, *mobulav1.GetRecordsRequest, ...grpc.CallOption,
) (*mobulav1.GetRecordsResponse, error) {
	c.reads++
	checkpoint := &mobulav1.Record{Kind: &mobulav1.Record_Checkpoint{Checkpoint: c.checkpoint}}
	return &mobulav1.GetRecordsResponse{Records: []*mobulav1.Record{checkpoint}}, nil
}

// noActors is a node without actors of its own.
type noActors struct{ Source }

func (noActors) Actors(context.Context, func(Actor), func()) error { return nil }

func TestAWaitingActorShowsItsOptionAndItsCheckpoint(t *testing.T) {
	t.Parallel()
	aid := id.Actor{1}
	for size, state := range map[uint64]*mobulav1.CheckpointState{
		0: nil, 5: {Value: []byte("small")}, 1 << 20: {Value: []byte("head"), Size: 1 << 20},
	} {
		plane := &oneActor{
			actor:      &mobulav1.ActorRecord{ActorId: aid[:], MaxRestarts: -1, Waiting: true, Durable: true},
			checkpoint: &mobulav1.CheckpointRecord{State: state, StateUnixNs: 7},
		}
		n, s := fakeNode(), New(Config{})
		n.Source, n.ControlPlane = noActors{}, plane
		n.Recorder = recorder.New(t.Context(), plane, recorder.Sender{}, nil, slog.New(slog.DiscardHandler))
		s.Attach(n)
		all, err := s.ListActors(t.Context(), new(mobulav1.ListActorsRequest))
		if err != nil || !all.GetActors()[0].GetDurable() || plane.reads != 0 {
			t.Fatalf("the list is %v, %v, and has read %d checkpoints", all, err, plane.reads)
		}
		one, err := s.ListActors(t.Context(), &mobulav1.ListActorsRequest{ActorId: aid[:]})
		if err != nil {
			t.Fatal(err)
		}
		if a := one.GetActors()[0]; !a.GetDurable() || a.GetCheckpointBytes() != size || a.GetCheckpointUnixNs() != 7 {
			t.Errorf("the row of a state of %d bytes is %v", size, a)
		}
	}
}

func TestAnActorIsDurableIfItsOwnerSaysSo(t *testing.T) {
	t.Parallel()
	row := &mobulav1.ActorInfo{Record: new(mobulav1.ActorRecord)}
	mergeActor(row, &mobulav1.ActorInfo{Durable: true})
	if mergeActor(row, new(mobulav1.ActorInfo)); !row.GetDurable() {
		t.Error("the merged row is not durable")
	}
}

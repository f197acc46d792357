package recovery

import (
	"reflect"
	"slices"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
)

func TestAFullTakeOverFitsIntoAFrameAndSurvivesEncoding(t *testing.T) {
	t.Parallel()
	want := takeOverRequest{Job: id.Job{7}, Lost: []peerref.Ref{
		{Node: id.Node{2}, Address: "second:1", Epoch: 5}, {Node: id.Node{1}, Address: "first:1", Epoch: 3},
	}}
	for i := range uint32(takeOverBatch) {
		want.Objects = append(want.Objects, id.Task{9}.Object(i))
	}
	payload, q := kernel.MustEncode(kernel.PeerQuery(want.encode())), new(mobulav1.Query)
	if len(payload) > wire.MaxPayload {
		t.Errorf("the query has %d bytes", len(payload))
	}
	if err := q.UnmarshalVT(payload); err != nil {
		t.Fatal(err)
	}
	got, ok := decodeTakeOver(q.GetPeer().GetTakeOver())
	if !ok || !reflect.DeepEqual(got, want) {
		t.Errorf("decoded: %t, with job %v, owners %v and the same objects: %t", ok, got.Job, got.Lost,
			slices.Equal(got.Objects, want.Objects))
	}
}

func TestATakeOverOfMoreThanOneBatchIsRefused(t *testing.T) {
	t.Parallel()
	request := takeOverRequest{Job: id.Job{7}, Lost: []peerref.Ref{{Node: id.Node{2}, Address: "lost:1", Epoch: 5}}}
	for i := range uint32(takeOverBatch + 1) {
		request.Objects = append(request.Objects, id.Task{9}.Object(i))
	}
	if _, ok := decodeTakeOver(request.encode().GetTakeOver()); ok {
		t.Errorf("a request for %d objects was accepted", len(request.Objects))
	}
}

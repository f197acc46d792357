package stateapi

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// olderNode is a peer that ignores the newer fields of a request.
type olderNode struct{ mobulav1.NodeServiceClient }

func (olderNode) ListTasks(context.Context, *mobulav1.ListTasksRequest, ...grpc.CallOption) (*mobulav1.ListTasksResponse, error) {
	return &mobulav1.ListTasksResponse{Total: 1}, nil
}

func TestAnOlderNodeIsMissingOnlyIfItIgnoresAFilter(t *testing.T) {
	t.Parallel()
	if _, err := listPeerTasks(olderNode{}, t.Context(), &mobulav1.ListTasksRequest{Function: "f"}); err != nil {
		t.Error(err)
	}
	for _, r := range []*mobulav1.ListTasksRequest{{NewestFirst: true}, {ActorId: make([]byte, 16)}, {SubmittedAfterUnixNs: 1}} {
		if _, err := listPeerTasks(olderNode{}, t.Context(), r); err == nil || !strings.Contains(new(peer).describe(err), "older version") {
			t.Errorf("%v: %v", r, err)
		}
	}
}

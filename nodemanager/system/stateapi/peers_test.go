package stateapi

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/tests/framework/leakcheck"
)

func TestMain(m *testing.M) { leakcheck.Main(m) }

// A gRPC client has goroutines before it connects. TestMain finds them if the client stays open.
func TestAClosingNodeLeavesNoClientOpen(t *testing.T) {
	t.Parallel()
	peers := NewPeers(t.Context(), id.Node{1}, nil, PeerTimeout, nil, new(fakeLoop))
	if _, err := peers.reconcile(map[id.Node]string{{2}: "elsewhere"}); status.Code(err) != codes.Canceled {
		t.Errorf("got %v, want the code Canceled", err)
	}
}

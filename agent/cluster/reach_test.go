package cluster

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/agent"
	clusterv1 "github.com/mobula-dev/mobula/gen/mobula/cluster/v1"
)

// olderServer does not know DialBack.
type olderServer struct{ clusterv1.AccessServiceClient }

func (olderServer) DialBack(
	context.Context, *clusterv1.DialBackRequest, ...grpc.CallOption,
) (*clusterv1.DialBackResponse, error) {
	return nil, status.Error(codes.Unimplemented, "unknown method")
}

func TestAJoinNamesTheAddressThatDoesNotLeadToTheMember(t *testing.T) {
	t.Parallel()
	head := openPart(t, agent.Config{Listen: "127.0.0.1", AnyPort: true})
	if member := openPart(t, agent.Config{Join: head.JoinInfo(), AnyPort: true}); len(member.Warnings()) > 0 {
		t.Errorf("a member that can be reached: %q", member.Warnings())
	}
	member := openPart(t, agent.Config{Join: head.JoinInfo(), AnyPort: true, Advertise: head.address})
	if got := strings.Join(member.Warnings(), " "); !strings.Contains(got, "cannot reach this node at "+head.address) {
		t.Errorf("a member that advertises another node's address: %q", got)
	}
	if err := askToDialBack(t.Context(), member, olderServer{}); err != nil {
		t.Errorf("with an older server: %v", err)
	}
	if _, err := head.server.DialBack(t.Context(),
		new(clusterv1.DialBackRequest)); status.Code(err) != codes.InvalidArgument {
		t.Errorf("without an address: %v", err)
	}
}

func TestOnlyTheMachinesNameStandsForAllAddresses(t *testing.T) {
	t.Parallel()
	for names, want := range map[[2]string]bool{
		{"gpu1", "gpu1"}: true, {"GPU1.example", "gpu1"}: true, {"gpu1", "gpu1.example"}: true,
		{"gpu2", "gpu1"}: false, {"localhost", "localhost.localdomain"}: false, {"127.0.1.1", "127"}: false,
	} {
		if isOwnName(names[0], names[1]) != want {
			t.Errorf("%q: want %v", names, want)
		}
	}
}

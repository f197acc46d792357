package members

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/controlplane/shard"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/lease"
	"github.com/mobula-dev/mobula/tests/framework/leakcheck"
)

func TestMain(m *testing.M) { leakcheck.Main(m) }

const testLease = 5 * time.Second

// rig is members whose looks the test makes itself, at times that it says.
type rig struct {
	*Members
	t        *testing.T
	sequence uint64
}

func newRig(t *testing.T) *rig {
	t.Helper()
	s, err := shard.Open(t.Context(), shard.Config{InMemory: true, DiskTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	m := Open(s, 0, nil)
	m.lease = testLease
	t.Cleanup(func() {
		m.Close()
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return &rig{Members: m, t: t}
}

func ref(n int, epoch uint64) *mobulav1.NodeRef {
	return &mobulav1.NodeRef{NodeId: fmt.Appendf(nil, "%016d", n), Epoch: epoch}
}

func cpus(n int64) []*mobulav1.Quantity { return []*mobulav1.Quantity{{Name: "CPU", Units: n}} }

func (r *rig) apply(c *mobulav1.Command) {
	r.t.Helper()
	r.sequence++
	c.Sequence = r.sequence
	got, err := r.shard.Apply(r.t.Context(),
		&mobulav1.Batch{ClientId: make([]byte, 16), Commands: []*mobulav1.Command{c}})
	if err != nil || got.GetResults()[0].GetCode() != mobulav1.ResultCode_RESULT_CODE_OK {
		r.t.Fatalf("%v: %v, %v", c, got, err)
	}
}

func (r *rig) register(n int, epoch uint64) {
	r.t.Helper()
	r.apply(&mobulav1.Command{Kind: &mobulav1.Command_RegisterNode{RegisterNode: &mobulav1.RegisterNode{
		Ref:       ref(n, epoch),
		Address:   fmt.Sprint("address-", n),
		Resources: cpus(4),
		Labels:    []*mobulav1.NodeLabel{{Name: "n", Value: fmt.Sprint(n)}},
	}}})
}

func (r *rig) heartbeat(n int, epoch uint64, free int64) error {
	_, err := r.Heartbeat(r.t.Context(), &mobulav1.BeatRequest{Ref: ref(n, epoch), Free: cpus(free)})
	return err
}

func (r *rig) mustHeartbeat(n int) {
	r.t.Helper()
	if err := r.heartbeat(n, 1, 4); err != nil {
		r.t.Fatal(err)
	}
}

func TestNodeThatIsSilentForALeaseIsLost(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.register(1, 1)
	r.register(2, 1)
	r.mustHeartbeat(1)
	r.mustHeartbeat(2)
	start := time.Now()
	for at := time.Duration(0); at <= testLease; at += testLease / checksPerLease {
		if lost := r.check(start.Add(at)); len(lost) != 0 {
			t.Fatalf("after %v these are lost: %v", at, lost)
		}
	}
	r.members[[16]byte(ref(2, 1).GetNodeId())].lastHeartbeat = start.Add(testLease) // a heartbeat at that time
	lost := r.check(start.Add(testLease + testLease/checksPerLease))
	if len(lost) != 1 || lost[0].GetRef().GetNodeId()[15] != '1' ||
		!strings.Contains(lost[0].GetCause().GetMessage(), "it sent no heartbeat for 5") {
		t.Fatalf("lost: %v", lost)
	}
	r.markDead(t.Context(), lost)
	if err := r.heartbeat(1, 1, 4); status.Code(err) != codes.FailedPrecondition ||
		!strings.Contains(err.Error(), "has declared the node dead: it sent no heartbeat") {
		t.Errorf("a heartbeat of a dead node: %v", err)
	}
	r.check(start.Add(testLease + testLease/checksPerLease))
	if n := len(r.Loads().GetLoads()); n != 1 {
		t.Errorf("%d nodes have loads", n)
	}
}

func TestNodeWithoutAnyHeartbeatIsLostAndReportsNoLoad(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.register(1, 1)
	start := time.Now()
	for _, c := range []struct {
		at   time.Duration
		lost int
	}{{0, 0}, {testLease / 2, 0}, {testLease, 0}, {testLease + time.Second, 1}} {
		if lost := r.check(start.Add(c.at)); len(lost) != c.lost {
			t.Errorf("after %v: %v", c.at, lost)
		}
	}
	if loads := r.Loads().GetLoads(); len(loads) != 0 {
		t.Errorf("loads: %v", loads)
	}
}

func TestServerThatWasStoppedWaitsALeaseBeforeItJudges(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.register(1, 1)
	r.mustHeartbeat(1)
	start := time.Now()
	r.check(start)
	for _, c := range []struct {
		at   time.Duration
		lost int
	}{
		{time.Hour, 0}, {time.Hour + testLease/2, 0}, {time.Hour + testLease, 0},
		{time.Hour + testLease + time.Second, 1},
	} {
		if lost := r.check(start.Add(c.at)); len(lost) != c.lost {
			t.Errorf("after %v: %v", c.at, lost)
		}
	}
}

func TestHeartbeatsOfOtherEpochsAreRefused(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	if err := r.heartbeat(1, 1, 4); status.Code(err) != codes.NotFound {
		t.Errorf("before it has registered: %v", err)
	}
	r.register(1, 1)
	r.register(1, 2)
	if err := r.heartbeat(1, 1, 4); status.Code(err) != codes.FailedPrecondition ||
		!strings.Contains(err.Error(), "epoch 2") {
		t.Errorf("of an earlier epoch: %v", err)
	}
	if err := r.heartbeat(1, 2, 4); err != nil {
		t.Error(err)
	}
	if _, err := r.Heartbeat(t.Context(),
		&mobulav1.BeatRequest{
			Ref: &mobulav1.NodeRef{NodeId: []byte("short")},
		}); status.Code(err) != codes.InvalidArgument {
		t.Errorf("of no node: %v", err)
	}
}

func TestOnlyOtherNodesThatAcceptWorkAreSelected(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	for n := 1; n <= 3; n++ {
		r.register(n, 1)
		if err := r.heartbeat(n, 1, int64(n)); err != nil {
			t.Fatal(err)
		}
	}
	find := func(q *mobulav1.FindRoomRequest) (answer string) {
		t.Helper()
		got, err := r.SelectNodes(q)
		if err != nil {
			t.Fatal(err)
		}
		for _, room := range got.GetRooms() {
			answer += fmt.Sprintf("%s:%d ", room.GetAddress(), room.GetTasks())
		}
		return answer
	}
	for _, c := range []struct {
		q    *mobulav1.FindRoomRequest
		want string
	}{
		{&mobulav1.FindRoomRequest{From: ref(3, 1), Demand: cpus(2), Nodes: 5}, "address-2:1 address-1:0 "},
		{
			&mobulav1.FindRoomRequest{Demand: cpus(1), Labels: []*mobulav1.NodeLabel{{Name: "n", Value: "in(1,5)"}}},
			"address-1:1 ",
		},
		{&mobulav1.FindRoomRequest{Demand: cpus(3), NodeId: ref(3, 1).GetNodeId(), Nodes: 5}, "address-3:1 "},
		{&mobulav1.FindRoomRequest{Demand: cpus(5), Nodes: 5}, ""},
	} {
		if got := find(c.q); got != c.want {
			t.Errorf("%v: %q, want %q", c.q, got, c.want)
		}
	}
	r.apply(&mobulav1.Command{Kind: &mobulav1.Command_DrainNode{DrainNode: &mobulav1.DrainNode{Ref: ref(3, 1)}}})
	r.mustHeartbeat(3)
	if got := find(&mobulav1.FindRoomRequest{Demand: cpus(3), NodeId: ref(3, 1).GetNodeId()}); got != "" {
		t.Errorf("a node that is drained is named: %s", got)
	}
	for _, q := range []*mobulav1.FindRoomRequest{
		{Demand: append(cpus(1), cpus(1)...)}, {Demand: cpus(-1)}, {NodeId: []byte("short")},
		{From: &mobulav1.NodeRef{NodeId: []byte("short")}},
		{Fallbacks: make([]string, 100)},
	} {
		if _, err := r.SelectNodes(q); status.Code(err) != codes.InvalidArgument {
			t.Errorf("%v: %v", q, err)
		}
	}
}

func TestNewNodeCanRunWorkBeforeItsFirstHeartbeat(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.register(1, 1)
	r.mustHeartbeat(1)
	r.apply(&mobulav1.Command{Kind: &mobulav1.Command_RegisterNode{RegisterNode: &mobulav1.RegisterNode{
		Ref: ref(2, 1), Address: "address-2", Resources: []*mobulav1.Quantity{{Name: "disk", Units: 1}},
	}}})
	disk := []*mobulav1.Quantity{{Name: "disk", Units: 1}}
	if got, err := r.SelectNodes(&mobulav1.FindRoomRequest{Demand: disk}); err != nil || len(got.GetRooms()) != 1 ||
		got.GetRooms()[0].GetAddress() != "address-2" {
		t.Errorf("a task goes to %v, error %v", got.GetRooms(), err)
	}
	r.register(3, 1)
	if got, err := r.PlaceBundles(&mobulav1.PlaceBundlesRequest{
		Bundles:  []*mobulav1.BundleDemand{{Demand: cpus(4)}, {Demand: cpus(4)}},
		Strategy: mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_PACK,
	}); err != nil || got.GetNever() {
		t.Errorf("two bundles can never be placed: %v, error %v", got, err)
	}
}

func TestEveryLeaderWaitsForTheLeaseInTheRecord(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.register(1, 1)
	r.apply(&mobulav1.Command{Kind: &mobulav1.Command_RegisterNode{RegisterNode: &mobulav1.RegisterNode{
		Ref: ref(2, 1), Labels: []*mobulav1.NodeLabel{{Name: lease.Label, Value: "1m0s"}},
	}}})
	start := time.Now()
	for at := time.Duration(0); at < 2*time.Minute; at += time.Second {
		if lost := len(r.check(start.Add(at))); (lost > 0) != (at > testLease) ||
			(lost > 1) != (at > time.Minute+lease.Margin) {
			t.Fatalf("after %v, %d nodes are lost", at, lost)
		}
	}
}

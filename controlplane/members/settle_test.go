package members

import (
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/deaths"
)

func (r *rig) kill(n int) deaths.Digest {
	r.t.Helper()
	r.apply(&mobulav1.Command{Kind: &mobulav1.Command_MarkNodeDead{MarkNodeDead: &mobulav1.MarkNodeDead{
		Ref: ref(n, 1), Cause: &mobulav1.Cause{Kind: mobulav1.CauseKind_CAUSE_KIND_CRASHED},
	}}})
	return deaths.Of(&mobulav1.NodeRecord{Ref: ref(n, 1), Status: mobulav1.NodeStatus_NODE_STATUS_DEAD})
}

func (r *rig) reports(n int, epoch uint64, handled deaths.Digest, wantSettled bool) {
	r.t.Helper()
	r.settlement = settlement{}
	answer, err := r.Heartbeat(r.t.Context(),
		&mobulav1.BeatRequest{Ref: ref(n, epoch), HandledDeaths: uint64(handled), AwaitsSettlement: true})
	if err != nil || answer.GetSettled() != wantSettled {
		r.t.Fatalf("node %d gets %v, %v", n, answer, err)
	}
}

func TestADeathIsSettledWhenAllLiveNodesHaveHandledIt(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	for n := range 4 {
		r.register(n, 1)
	}
	first := r.kill(0)
	r.reports(1, 1, first, false)
	r.reports(2, 1, first, false)

	// The last node dies without a report. It may have passed a ref on to a node that has reported.
	both := first ^ r.kill(3)
	r.reports(1, 1, first, false)
	r.reports(1, 1, both, false)
	r.reports(2, 1, both, true)
	r.reports(1, 1, first, false)

	r.register(0, 2)
	r.reports(1, 1, both, false) // The new epoch has not reported yet.
	r.reports(0, 2, both, true)

	r.register(2, 2) // That is a death without a dead record.
	r.reports(2, 2, both, false)
	r.reports(1, 1, both, false)
}

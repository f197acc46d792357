package recovery

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/cluster/forward"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// drainPullsMax is how many values a node pulls from a draining peer at a time.
const drainPullsMax = 64

// PeerDrains cooperates when a peer is draining: it pauses calls, pulls the values that this node needs, and tells the
// peer about those copies. It has no state.
type PeerDrains struct {
	*kernel.Shared
	drainer *execution.Drainer
	remote  *remoteobjects.Table
	renewer *HoldRenewer
}

// OnNotice handles the notice of a draining peer, or a peer's confirmation that it sends no more work to this node.
func (pd *PeerDrains) OnNotice(l *kernel.Link, m *mobulav1.Vacancy) {
	how, round := m.GetDraining(), m.GetDrainRound()
	if how == mobulav1.Draining_DRAINING_QUIET {
		pd.drainer.OnConfirmed(l, round)
		return
	}
	last := how == mobulav1.Draining_DRAINING_LAST
	l.NoteDraining()
	pd.Lifecycle.Draining(&l.Executor, last, pd.Loop.Now())
	pd.Loop.ApplyLifecycleEffects()
	if last && !forward.HasBacklog(l) { // Otherwise the confirmation follows a later notice.
		pd.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_VACANCY,
			&mobulav1.Vacancy{Draining: mobulav1.Draining_DRAINING_QUIET, DrainRound: round})
	}
	pd.remote.PullAll(l, drainPullsMax)
	for ids := range slices.Chunk(pd.renewer.onPeerDraining(l), wire.RefsPerFrame*id.ObjectSize) {
		pd.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_VACANCY,
			&mobulav1.Vacancy{Draining: mobulav1.Draining_DRAINING_COPIED, CopiedObjectIds: ids})
	}
}

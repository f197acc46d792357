package execution

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

const (
	// drainCheckInterval is how often a draining node checks its blockers. drainAnnounceInterval is how often it
	// repeats its notice to its peers.
	drainCheckInterval, drainAnnounceInterval = 100 * time.Millisecond, time.Second
)

// Drainer takes this node out of its cluster gracefully.
//
// A draining node accepts no new work, and its tasks run to completion. Its peers pull the values that they need from
// it. When only restartable actors are left, the peers pause their calls to these actors. The node then shuts down, and
// the peers restart the actors elsewhere.
//
// Invariants:
//   - A drain begins at most once, and is never cancelled.
//   - The node shuts down only if it has no blockers and no unfinished calls, no frame waits behind a commit barrier,
//     and every peer has confirmed that it sends nothing more.
type Drainer struct {
	*kernel.Shared
	recorder *recorder.Recorder
	events   *kernel.EventLog
	jobs     *kernel.JobTable
	actors   *ActorTable
	notifier *ReconnectNotifier
	copies   *PeerCopies

	progress drainProgress
}

// drainProgress is the result of a draining node's latest check.
type drainProgress struct {
	checked     chan struct{} // closed after the first check
	blockers    []string      // descriptions of what keeps the node from leaving
	announced   int64         // when the peers were last notified
	callsPaused bool          // only restartable actors are left, and the peers are asked not to call them
	round       uint32        // how often the peers were asked to confirm that
	// The current round has begun after all calls had ended, so its confirmations follow their results.
	lastRound bool
	pauses    callPauses
}

// Drain starts to drain the node, unless it is draining already, and returns the current blockers. It is called without
// the node's lock.
func (dn *Drainer) Drain(ctx context.Context, reason string) (*mobulav1.DrainResponse, error) {
	recorded := make(chan error, 1)
	dn.Loop.Locked(func() {
		if !dn.jobs.AcceptsJobs() {
			recorded <- nil
			return
		}
		dn.recorder.Record(&mobulav1.Command{
			Kind: &mobulav1.Command_DrainNode{DrainNode: &mobulav1.DrainNode{Ref: dn.NodeRef(), Reason: reason}},
		},
			func(result *mobulav1.CommandResult, failed *mobulav1.ErrorValue) {
				switch {
				case !dn.jobs.AcceptsJobs():
					// the Drain effect has arrived before this answer, and an idle node may be shutting down already
					recorded <- nil
				case failed != nil:
					recorded <- status.Error(codes.Unavailable, failed.GetMessage())
				case result.GetCode() != mobulav1.ResultCode_RESULT_CODE_OK:
					recorded <- status.Error(codes.FailedPrecondition, result.GetMessage())
				default:
					dn.Begin(reason)
					recorded <- nil
				}
			})
	})
	select {
	case err := <-recorded:
		if err != nil {
			return nil, err
		}
	case <-ctx.Done():
		return nil, status.FromContextError(ctx.Err()).Err()
	}
	select {
	case <-dn.progress.checked:
	case <-ctx.Done():
		return nil, status.FromContextError(ctx.Err()).Err()
	}
	dn.Loop.Lock()
	defer dn.Loop.Unlock()
	return &mobulav1.DrainResponse{Held: slices.Clone(dn.progress.blockers)}, nil
}

// Begin starts the drain, after the control plane has recorded it.
func (dn *Drainer) Begin(reason string) {
	if !dn.jobs.AcceptsJobs() {
		return
	}
	dn.jobs.BeginDrain(cmp.Or(reason, "it is drained"))
	dn.progress.checked = make(chan struct{})
	dn.Log.Info("draining the node: it accepts no new work, and shuts down when nothing depends on it",
		"reason", dn.jobs.DrainReason())
	dn.events.AddNodeWarning(mobulav1.EventKind_EVENT_KIND_DRAINING, "node is draining: "+dn.jobs.DrainReason())
	dn.Loop.GoBackground(dn.leaveWhenIdle)
}

// leaveWhenIdle calls mayLeave periodically, and shuts the node down when that returns true. It runs without
// the node's lock.
func (dn *Drainer) leaveWhenIdle() {
	tick := time.NewTicker(drainCheckInterval)
	defer tick.Stop()
	for first := true; ; first = false {
		values, err := dn.neededByPeers()
		if err != nil {
			return // the node is closing
		}
		dn.Loop.Locked(dn.notifier.check)
		dn.Cluster.Events.PrepareDrain()
		idle := false
		dn.Loop.Locked(func() { idle = dn.mayLeave(values) })
		if first {
			close(dn.progress.checked)
		}
		if idle && dn.Config.Shutdown != nil {
			dn.Log.Info("the drain is complete; shutting down")
			dn.Config.Shutdown("it was drained: " + dn.jobs.DrainReason())
			return
		}
		select {
		case <-tick.C:
		case <-dn.Ctx.Done():
			return
		}
	}
}

// neededByPeers counts the large values that this node stores or owns, and that peers hold without a copy of their own.
// It is called without the node's lock.
func (dn *Drainer) neededByPeers() (needed neededValues, err error) {
	needed.by = make(map[string]bool)
	err = kernel.Scan(dn.Ctx, dn.Loop, dn.Dir.All(), kernel.ScanPiece, func(o *ownership.Object) {
		v, remote := o.Value(), dn.Cluster.Objects.Source(o.ID).Link
		if v == nil || !v.Stored || remote != nil && kernel.IsBorrowed(o) {
			return
		}
		holders, _ := o.Holders()
		isNeeded := false
		for _, s := range holders {
			l := dn.holdingLink(s, o)
			if l != nil && (remote == nil || l.Node != remote.Node) && !dn.copies.has(s, o.ID) {
				isNeeded, needed.by[l.Name()] = true, true
			}
		}
		if isNeeded {
			needed.count, needed.size = needed.count+1, needed.size+v.Size
		}
	}, nil)
	return needed, err
}

// holdingLink returns the link over which a session holds an object, or nil. The link may have closed, because its peer
// still needs the value when it connects again.
func (dn *Drainer) holdingLink(s ownership.Session, o *ownership.Object) *kernel.Link {
	if h := dn.Loop.Session(s); h != nil {
		return h.Link
	}
	if l := dn.Cluster.Objects.ClosedLink(s); l != nil && (!l.Job.Ended() || o.SharedAcrossJobs) {
		return l
	}
	return nil
}

// mayLeave reports whether the node can shut down. It also records the blockers, and notifies the peers of the
// drain's progress.
func (dn *Drainer) mayLeave(values neededValues) bool {
	blockers, was := dn.findBlockers(values), dn.progress.callsPaused
	switch {
	case !blockers.mayPauseCalls():
		dn.progress.callsPaused = false
	case blockers.unfinished() == 0:
		dn.progress.callsPaused = true
	default:
		dn.progress.callsPaused = dn.progress.pauses.next(was, blockers.unfinished(), dn.oldestWork, dn.Loop.Now())
	}
	idle := dn.progress.callsPaused && was && blockers.unfinished() == 0 && dn.peersAreQuiet()
	newRound := dn.progress.callsPaused && !was || idle && !dn.progress.lastRound
	if newRound {
		dn.progress.round++
		dn.progress.lastRound = idle
	}
	if newRound || was != dn.progress.callsPaused || dn.progress.announced == 0 ||
		dn.Loop.Now()-dn.progress.announced >= int64(drainAnnounceInterval) {
		dn.progress.announced = dn.Loop.Now()
		dn.announce(newRound)
	}
	dn.progress.blockers = blockers.describe()
	return dn.progress.callsPaused && dn.peersAreQuiet() && blockers.unfinished() == 0 &&
		(dn.progress.lastRound || !hasPeers(dn.Loop))
}

// peersAreQuiet reports whether all peers have confirmed the current round, and no frame waits behind a commit barrier.
func (dn *Drainer) peersAreQuiet() bool {
	for _, s := range dn.Loop.AllSessions() {
		if s.Link != nil && (!s.Link.Quiet || s.Held != nil) {
			return false
		}
	}
	return true
}

func hasPeers(loop *kernel.Loop) bool {
	for _, s := range loop.AllSessions() {
		if s.Link != nil {
			return true
		}
	}
	return false
}

// CountDrivers returns how many drivers are connected to this node.
func CountDrivers(loop *kernel.Loop) (drivers int) {
	for _, s := range loop.AllSessions() {
		if s.Link == nil && s.Worker == nil {
			drivers++
		}
	}
	return drivers
}

// plural formats a count with the matching form of a noun.
func plural(count int, one, many string) string {
	if count == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", count, many)
}

// Notice returns the frame that tells a peer that this node is draining, and whether the peer must pause actor calls.
func (dn *Drainer) Notice() *mobulav1.Vacancy {
	if dn.progress.callsPaused {
		return &mobulav1.Vacancy{Draining: mobulav1.Draining_DRAINING_LAST, DrainRound: dn.progress.round}
	}
	return &mobulav1.Vacancy{Draining: mobulav1.Draining_DRAINING_BEGUN}
}

// announce sends the notice to all peers.
func (dn *Drainer) announce(newRound bool) {
	m := dn.Notice()
	for _, s := range dn.Loop.AllSessions() {
		if s.Link != nil {
			s.Link.Quiet = s.Link.Quiet && dn.progress.callsPaused && !newRound
			dn.Loop.Send(s, mobulav1.FrameKind_FRAME_KIND_VACANCY, m)
		}
	}
}

// OnConfirmed handles a peer's confirmation that it sends no more work to this node. After an earlier round, the peer
// was allowed to call again.
func (dn *Drainer) OnConfirmed(l *kernel.Link, round uint32) {
	l.Quiet = dn.progress.callsPaused && round == dn.progress.round
}

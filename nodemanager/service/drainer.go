package service

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/recorder"
)

const (
	// drainCheckInterval is how often a draining node checks its blockers. drainAnnounceInterval is how often it
	// repeats its notice to its peers.
	drainCheckInterval, drainAnnounceInterval = 100 * time.Millisecond, time.Second
	// drainCallPause is how long new actor calls are held back while the running calls finish. If they do not finish,
	// new calls are allowed for drainCallWindow.
	drainCallPause, drainCallWindow = 3 * time.Second, 10 * time.Second
	// drainPullsMax is how many values a node pulls from a draining peer at a time.
	drainPullsMax = 64
	// blockingActorsMax is how many blocking actors are listed by name.
	blockingActorsMax = 5
)

// drainer takes this node out of its cluster gracefully, and cooperates when a peer is draining.
//
// A draining node accepts no new work, and its tasks run to completion. Its peers pull the values that they need from
// it. When only restartable actors are left, the peers pause their calls to these actors. The node then shuts down, and
// the peers restart the actors elsewhere.
//
// Invariants:
//   - A drain begins at most once, and is never cancelled.
//   - The node shuts down only if it has no blockers and no unfinished calls, no frame waits behind a commit barrier,
//     and every peer has confirmed that it sends nothing more.
type drainer struct {
	*shared
	loop     *eventLoop
	recorder *recorder.Recorder
	events   *eventLog
	jobs     *jobTable
	actors   *actorTable
	remote   *remoteObjects
	durable  *durableActors
	mover    *driverMover
	renewer  *holdRenewer

	reason   string // why the node is draining; empty if it is not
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
	lastRound  bool
	nextToggle int64 // when callsPaused changes next, as long as calls are unfinished
}

// drain starts to drain the node, unless it is draining already, and returns the current blockers. It is called without
// the node's lock.
func (dn *drainer) drain(ctx context.Context, reason string) (*mobulav1.DrainResponse, error) {
	recorded := make(chan error, 1)
	dn.loop.locked(func() {
		if dn.reason != "" {
			recorded <- nil
			return
		}
		dn.recorder.Record(&mobulav1.Command{
			Kind: &mobulav1.Command_DrainNode{DrainNode: &mobulav1.DrainNode{Ref: dn.nodeRef(), Reason: reason}},
		},
			func(result *mobulav1.CommandResult, failed *mobulav1.ErrorValue) {
				switch {
				case dn.reason != "":
					// the Drain effect has arrived before this answer, and an idle node may be shutting down already
					recorded <- nil
				case failed != nil:
					recorded <- status.Error(codes.Unavailable, failed.GetMessage())
				case result.GetCode() != mobulav1.ResultCode_RESULT_CODE_OK:
					recorded <- status.Error(codes.FailedPrecondition, result.GetMessage())
				default:
					dn.begin(reason)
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
	dn.loop.lock()
	defer dn.loop.unlock()
	return &mobulav1.DrainResponse{Held: slices.Clone(dn.progress.blockers)}, nil
}

// begin starts the drain, after the control plane has recorded it.
func (dn *drainer) begin(reason string) {
	if dn.reason != "" {
		return
	}
	dn.reason = cmp.Or(reason, "it is drained")
	dn.progress.checked = make(chan struct{})
	dn.log.Info("draining the node: it accepts no new work, and shuts down when nothing depends on it",
		"reason", dn.reason)
	dn.events.addNodeWarning(mobulav1.EventKind_EVENT_KIND_DRAINING, "node is draining: "+dn.reason)
	dn.loop.goBackground(dn.leaveWhenIdle)
}

// leaveWhenIdle calls mayLeave periodically, and shuts the node down when that returns true. It runs without the node's
// lock.
func (dn *drainer) leaveWhenIdle() {
	tick := time.NewTicker(drainCheckInterval)
	defer tick.Stop()
	for first := true; ; first = false {
		values, size, err := dn.neededByPeers()
		if err != nil {
			return // the node is closing
		}
		dn.loop.locked(dn.mover.check)
		if keepsDetached(dn.shared) {
			dn.peering.prepareDrain(dn.durable, dn.ctx)
		}
		idle := false
		dn.loop.locked(func() { idle = dn.mayLeave(values, size) })
		if first {
			close(dn.progress.checked)
		}
		if idle && dn.cfg.Shutdown != nil {
			dn.log.Info("the drain is complete; shutting down")
			dn.cfg.Shutdown("it was drained: " + dn.reason)
			return
		}
		select {
		case <-tick.C:
		case <-dn.ctx.Done():
			return
		}
	}
}

// neededByPeers counts the large values that peers hold, and that this node stores or owns. It is called without the
// node's lock.
func (dn *drainer) neededByPeers() (count int, size uint64, err error) {
	err = scan(dn.ctx, dn.loop, dn.dir.All(), scanPiece, func(o *ownership.Object) {
		v, remote := o.Value(), dn.remote.get(o.ID)
		if v == nil || !v.Stored || remote != nil && isBorrowed(o) {
			return
		}
		holders, _ := o.Holders()
		if slices.ContainsFunc(holders, func(s ownership.Session) bool {
			h := dn.loop.session(s)
			return h != nil && h.link != nil && (remote == nil || h.link.node != remote.link.node)
		}) {
			count, size = count+1, size+v.Size
		}
	}, nil)
	return count, size, err
}

// mayLeave reports whether the node can shut down. It also records the blockers, and notifies the peers of the drain's
// progress.
func (dn *drainer) mayLeave(values int, size uint64) bool {
	blockers, calls := dn.blockers(values, size)
	was := dn.progress.callsPaused
	switch {
	case len(blockers) > 0:
		dn.progress.callsPaused = false
	case calls == 0:
		dn.progress.callsPaused = true
	case dn.loop.now() < dn.progress.nextToggle: // keep the current phase
	case was: // a long call must not block the other calls for its whole duration
		dn.progress.callsPaused, dn.progress.nextToggle = false, dn.loop.now()+int64(drainCallWindow)
	default:
		dn.progress.callsPaused, dn.progress.nextToggle = true, dn.loop.now()+int64(drainCallPause)
	}
	idle := dn.progress.callsPaused && was && calls == 0 && dn.peersAreQuiet()
	newRound := dn.progress.callsPaused && !was || idle && !dn.progress.lastRound
	if newRound {
		dn.progress.round++
		dn.progress.lastRound = idle
	}
	if newRound || was != dn.progress.callsPaused || dn.progress.announced == 0 ||
		dn.loop.now()-dn.progress.announced >= int64(drainAnnounceInterval) {
		dn.progress.announced = dn.loop.now()
		dn.announce(newRound)
	}
	if calls > 0 {
		blockers = append(blockers, plural(calls, "actor call", "actor calls"))
	}
	dn.progress.blockers = blockers
	return dn.progress.callsPaused && dn.peersAreQuiet() && len(blockers) == 0 &&
		(dn.progress.lastRound || !hasPeers(dn.loop))
}

// peersAreQuiet reports whether all peers have confirmed the current round, and no frame waits behind a commit barrier.
func (dn *drainer) peersAreQuiet() bool {
	for _, s := range dn.loop.allSessions() {
		if s.link != nil && (!s.link.quiet || s.held != nil) {
			return false
		}
	}
	return true
}

func hasPeers(loop *eventLoop) bool {
	for _, s := range loop.allSessions() {
		if s.link != nil {
			return true
		}
	}
	return false
}

// blockers describes what keeps the node from leaving. Unfinished calls of restartable actors are not included, but are
// counted in calls.
func (dn *drainer) blockers(values int, size uint64) (blockers []string, calls int) {
	tasks, drivers := 0, countDrivers(dn.loop)
	for _, j := range dn.jobs.all() {
		tasks += j.budget.tasks
	}
	var actors []string
	for _, a := range dn.actors.all() {
		switch {
		case a.Remote() || a.State() == lifecycle.Dead || a.alias.target != nil:
		case a.State() == lifecycle.Alive && !a.TakesPeerCalls() && !a.creation.forwardedHere() && !a.detached():
			// Its host becomes its owner.
		case a.creation.from.link != nil && a.creation.from.link.session != nil && a.Movable(),
			a.spec.stored && a.checkpoint.saved == nil:
			calls += a.Waiting() + len(a.InFlight())
		default:
			actors = append(actors, "actor "+a.String()+", which cannot be restarted on another node")
		}
	}
	if tasks > calls {
		blockers = append(blockers, plural(tasks-calls, "task", "tasks"))
	}
	if unsent := countUnsent(dn.loop); unsent > 0 {
		blockers = append(blockers,
			plural(unsent, "result that another node has not read", "results that other nodes have not read"))
	}
	if drivers > 0 {
		blockers = append(blockers, plural(drivers, "connected driver", "connected drivers"))
	}
	if values > 0 {
		blockers = append(blockers, fmt.Sprintf("%s, %d bytes",
			plural(values, "value that another node needs", "values that other nodes need"), size))
	}
	slices.Sort(actors)
	if more := len(actors) - blockingActorsMax; more > 0 {
		actors = append(actors[:blockingActorsMax], plural(more, "more actor", "more actors"))
	}
	return append(blockers, actors...), calls
}

// countDrivers returns how many drivers are connected to this node.
func countDrivers(loop *eventLoop) (drivers int) {
	for _, s := range loop.allSessions() {
		if s.link == nil && s.worker == nil {
			drivers++
		}
	}
	return drivers
}

// countUnsent returns how many answers to peers are postponed.
func countUnsent(loop *eventLoop) (answers int) {
	for _, s := range loop.allSessions() {
		if s.link != nil {
			answers += len(s.postponed.queue)
		}
	}
	return answers
}

// plural formats a count with the matching form of a noun.
func plural(count int, one, many string) string {
	if count == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", count, many)
}

// notice returns the frame that tells a peer that this node is draining, and whether the peer must pause actor calls.
func (dn *drainer) notice() *mobulav1.Vacancy {
	if dn.progress.callsPaused {
		return &mobulav1.Vacancy{Draining: mobulav1.Draining_DRAINING_LAST, DrainRound: dn.progress.round}
	}
	return &mobulav1.Vacancy{Draining: mobulav1.Draining_DRAINING_BEGUN}
}

// announce sends the notice to all peers.
func (dn *drainer) announce(newRound bool) {
	m := dn.notice()
	for _, s := range dn.loop.allSessions() {
		if s.link != nil {
			s.link.quiet = s.link.quiet && dn.progress.callsPaused && !newRound
			dn.loop.send(s, mobulav1.FrameKind_FRAME_KIND_VACANCY, m)
		}
	}
}

// onPeerDraining handles the notice of a draining peer, or a peer's confirmation that it sends no more work to this
// node.
func (dn *drainer) onPeerDraining(l *link, m *mobulav1.Vacancy) {
	how, round := m.GetDraining(), m.GetDrainRound()
	if how == mobulav1.Draining_DRAINING_QUIET { // After an earlier round, the peer was allowed to call again.
		l.quiet = dn.progress.callsPaused && round == dn.progress.round
		return
	}
	last := how == mobulav1.Draining_DRAINING_LAST
	l.draining = true
	dn.lifecycle.Draining(&l.Executor, last, dn.loop.now())
	dn.loop.applyLifecycleEffects()
	if last && len(l.backlog) == 0 { // otherwise the confirmation follows a later notice
		dn.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_VACANCY,
			&mobulav1.Vacancy{Draining: mobulav1.Draining_DRAINING_QUIET, DrainRound: round})
	}
	dn.remote.pullAll(l, drainPullsMax)
	dn.peering.leaveDraining(dn.renewer, l)
}

// currentReason returns why the node is draining. It is empty if the node is not draining.
func (dn *drainer) currentReason() string { return dn.reason }

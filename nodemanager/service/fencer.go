package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/recorder"
)

const (
	// fencePause is the first pause between two checks of a fence. It doubles up to fencePauseMax.
	fencePause, fencePauseMax = 5 * time.Millisecond, 100 * time.Millisecond
	// fenceCallTimeout limits each call that a check makes.
	fenceCallTimeout = time.Second
	// ownerWait is how long a node waits for the fence of a live owner before it records the death of that owner's actor itself.
	ownerWait = 30 * time.Second
)

// fencer ensures that an actor has one incarnation at a time when a link breaks. A broken link does not show that the peer has stopped: the
// two nodes may only be cut off from each other. So the owner of the actors fences the link. It writes a key that asks the peer to stop
// them. The peer watches for such keys, stops the actors, waits for their processes to exit, and deletes the key.
//
// A fence is complete in two cases:
//   - The peer has deleted the key.
//   - The control plane has declared the peer dead. Either the peer's lease has expired, or its guard has reported that its workers are gone.
//
// A refused connection completes no fence, because a firewall or a proxy can refuse connections to a node that still runs.
//
// Invariant: the constructor of a next incarnation is not scheduled before the fence of the previous incarnation's link is complete.
//
// run, onRequest, waitUntil and the methods that take a context run without the lock.
type fencer struct {
	*shared
	loop     *eventLoop
	recorder *recorder.Recorder
	jobs     *jobTable
	workers  *workerTable
	actors   *actorTable
}

// linkFence is this node's request that the peer of a closed link stops the link's actors.
type linkFence struct {
	complete chan struct{}
	actors   []*actor
	restarts []*task // the constructors that wait for the fence
}

// fenceKey is the progress of writing the key of a fence. The node's lock guards it.
type fenceKey struct {
	name    string
	queued  bool // a write waits for its outcome
	written bool
	refused bool // the key-value table had no room for a write
}

// actorsAt returns the actors of this node that the peer of a link runs or is creating.
func actorsAt(l *link) []*actor {
	var actors []*actor
	for _, a := range l.Actors() {
		if !a.Remote() {
			actors = append(actors, actorOf(a))
		}
	}
	for _, t := range l.tasks() {
		if t.Spec.Kind == lifecycle.Creation && t.Actor() != nil {
			actors = append(actors, actorOf(t.Actor()))
		}
	}
	return actors
}

// nodeLost fences a closed link if actors of this node were on the peer. It must be called before the actors are restarted.
func (fe *fencer) nodeLost(l *link) {
	actors := actorsAt(l)
	if len(actors) == 0 || l.job.Ended() || fe.begin(l) == nil {
		return
	}
	l.fence.actors = actors
	for _, a := range actors {
		a.hostLoss.fence = l.fence
	}
}

// expectTakeover notes which actors of this node the peer of a closed link may take over. They run on, unless that peer fences the link.
func (fe *fencer) expectTakeover(l *link) {
	if l != l.job.newOwnerLink() {
		return
	}
	for a := range fe.actors.values() {
		if a.job == l.job && a.lineage.hasRecord {
			a.lineage.expectTakeover(l)
		}
	}
}

// delay makes the constructor of a restart wait for the fence.
func (f *linkFence) delay(t *task) {
	t.Await()
	f.restarts = append(f.restarts, t)
}

// takeRestarts returns the constructors that have waited for the fence, and forgets them.
func (f *linkFence) takeRestarts() []*task {
	restarts := f.restarts
	f.restarts = nil
	return restarts
}

// begin returns the fence of a closed link, and starts it if necessary. It returns nil if this node is closing or fences no links.
func (fe *fencer) begin(l *link) *linkFence {
	if l.fence != nil || fe.cfg.HeartbeatInterval == 0 || fe.loop.closing() {
		return l.fence
	}
	f, name := &linkFence{complete: make(chan struct{})}, fmt.Sprintf("%v/%x", l.node, l.id)
	l.fence = f
	key := &fenceKey{name: name}
	fe.write(l, key) // Whoever reads that a detached actor of the link is dead then also finds the fence, until it is complete.
	fe.loop.goBackground(func() {
		if !fe.awaitPeer(fe.ctx, l, key) {
			return
		}
		fe.loop.locked(func() {
			fe.recorder.Record(deleteKeyCommand(keyspace.Fences, name, 0), nil) // A dead peer has not deleted it.
			close(f.complete)
			for _, a := range f.actors {
				a.hostLoss.fence = nil
			}
			for _, t := range f.takeRestarts() {
				fe.lifecycle.ArgResolved(&t.Task, false, fe.loop.now())
			}
			f.actors = nil
			fe.loop.applyLifecycleEffects()
		})
	})
	return f
}

// await fences a closed link, and waits until the fence is complete.
func (fe *fencer) await(ctx context.Context, l *link) error {
	var f *linkFence
	fe.loop.locked(func() { f = fe.begin(l) })
	if f == nil {
		return nil
	}
	select {
	case <-f.complete:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%s has not confirmed that its actors have stopped: %w", l.name(), ctx.Err())
	}
}

// awaitPeer repeats a failed write of the key, and waits until the fence is complete. It returns false if ctx ends first.
func (fe *fencer) awaitPeer(ctx context.Context, l *link, key *fenceKey) bool {
	for retry := backoff.New(fencePause, fencePauseMax); ; {
		var seen fenceKey
		fe.loop.locked(func() { seen = *key })
		if !seen.queued && !seen.written {
			fe.loop.locked(func() { fe.write(l, key) })
		}
		if seen.written && fe.isConfirmed(ctx, seen.name) || fe.isDead(ctx, l) {
			return true
		}
		if !retry.Wait(ctx) {
			return false
		}
	}
}

// write queues a write of the key of a fence. It warns the driver once if even the reserve of the key-value table has no room.
func (fe *fencer) write(l *link, key *fenceKey) {
	c := putKeyCommand(keyspace.Fences, key.name, l.job.id[:], 0)
	c.GetPutKey().UseReserve, key.queued = true, true
	fe.recorder.Record(c, func(r *mobulav1.CommandResult, _ *mobulav1.ErrorValue) {
		key.queued, key.written = false, r.GetCode() == mobulav1.ResultCode_RESULT_CODE_OK
		if r.GetCode() == mobulav1.ResultCode_RESULT_CODE_LIMIT_EXCEEDED && !key.refused {
			key.refused = true
			fe.jobs.warn(l.job,
				fmt.Sprintf("The actors that ran on %s wait for their restart, because the cluster's key-value table is full: %s.", l.name(), r.GetMessage()),
				"Delete some keys, or stop that node.")
		}
	})
}

// isConfirmed reports whether the key of a fence has been deleted.
func (fe *fencer) isConfirmed(ctx context.Context, name string) bool {
	ctx, cancel := context.WithTimeout(ctx, fenceCallTimeout)
	defer cancel()
	key, err := readKey(ctx, fe.shared, keyspace.Fences, name)
	return err == nil && key == nil
}

// isDead reports whether the peer of a link is known to run nothing any more.
func (fe *fencer) isDead(ctx context.Context, l *link) bool {
	ctx, cancel := context.WithTimeout(ctx, fenceCallTimeout)
	defer cancel()
	found, err := readRecord(ctx, fe.shared, &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NODES, Id: l.node[:]})
	return err == nil && (found.GetNode() == nil || found.GetNode().GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DEAD)
}

// seemsGone reports whether the peer of a link, which closed at the given time, is dead or has probably exited.
func (fe *fencer) seemsGone(ctx context.Context, l *link, lost time.Time) bool {
	if fe.isDead(ctx, l) {
		return true
	}
	calls, cancel := context.WithTimeout(ctx, fenceCallTimeout)
	defer cancel()
	silent := time.Since(lost) // This is all that is known if the control plane has no leader, or a new one.
	loads, _ := fe.cfg.ControlPlane.GetLoads(calls, new(mobulav1.GetLoadsRequest))
	for _, load := range loads.GetLoads() {
		if string(load.GetRef().GetNodeId()) == string(l.node[:]) {
			silent = time.Duration(load.GetAgeNs())
		}
	}
	if silent < fe.cfg.HeartbeatInterval*3/2 { // A firewall between the two nodes may refuse connections too.
		return false
	}
	dialing, cancel := context.WithTimeout(ctx, fenceCallTimeout)
	defer cancel()
	nc, err := fe.cfg.Network.Dial(dialing, l.node, l.address, ProtocolBulk)
	if err == nil {
		_ = nc.Close() // Nothing was sent.
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

// afterOwnerIsGone calls record under the lock once the owner of a stopped actor is gone, or after ownerWait. l is the closed link to the
// owner, or to the node that may take the actor over. If that node fences the link first, record is not called. afterOwnerIsGone returns false
// if no fence can come.
func (fe *fencer) afterOwnerIsGone(a *actor, l *link, record func()) bool {
	lost := time.Now()
	return fe.cfg.HeartbeatInterval > 0 && fe.loop.goBackground(func() {
		ctx, cancel := context.WithTimeout(fe.ctx, ownerWait+fe.cfg.ExtraLease)
		defer cancel()
		fenced := false
		for retry := backoff.New(fencePauseMax, fenceCallTimeout); !fenced && !fe.seemsGone(ctx, l, lost) && retry.Wait(ctx); {
			fe.loop.locked(func() { fenced = a.deathRecordedByPeer })
		}
		fe.loop.locked(func() {
			if !a.deathRecordedByPeer && !fe.loop.closing() {
				record()
			}
		})
	})
}

// run answers the fences of other nodes until this node closes.
func (fe *fencer) run() {
	prefix := fe.id.String() + "/"
	watchKeys(fe.shared, keyspace.Fences, prefix, func(name string, key *mobulav1.KeyRecord) {
		if jid, err := id.FromBytes[id.Job](key.GetValue()); err == nil {
			fe.loop.locked(func() { fe.loop.goBackground(func() { fe.onRequest(name, jid) }) })
		}
	})
}

// onRequest closes the link that a fence names, stops the link's actors, and confirms that they have stopped.
func (fe *fencer) onRequest(name string, jid id.Job) {
	isFenced := func(l *link) bool { return l != nil && name == fmt.Sprintf("%v/%x", fe.id, l.id) }
	closed := fe.waitUntil(func() bool {
		j := fe.jobs.get(jid)
		if j == nil {
			return true
		}
		i := slices.IndexFunc(j.links, isFenced)
		if i >= 0 && j.links[i].session != nil {
			j.links[i].session.conn.Fail(errors.New("it has lost its connection to this node"))
		}
		return i < 0
	})
	var exiting []*worker
	fe.loop.locked(func() {
		for _, a := range slices.AppendSeq(fe.actors.recentlyDead(), fe.actors.values()) {
			if !closed || a.Remote() || a.job.id != jid {
				continue
			}
			if isFenced(a.creation.from.link) {
				fe.actors.disown(a)
				fe.actors.end(a, a.Identity().Fenced(), true)
			} else if isFenced(a.lineage.takenOver) && !a.job.Driverless() { // No actor is taken over after its driver's exit.
				fe.actors.end(a, a.Identity().Fenced(), true)
			}
			if w := fe.lingeringWorker(a); w != nil { // The actor may have been stopped when the link closed.
				fe.workers.kill(w, fmt.Sprintf("actor %s is restarted on another node", a))
				exiting = append(exiting, w)
			}
		}
	})
	if fe.waitUntil(func() bool {
		return !slices.ContainsFunc(exiting, func(w *worker) bool { return fe.workers.get(w.id) == w })
	}) && closed {
		fe.loop.locked(func() { fe.recorder.Record(deleteKeyCommand(keyspace.Fences, name, 0), nil) })
	}
}

// lingeringWorker returns the worker in which code of a dead actor may still run, or nil.
func (fe *fencer) lingeringWorker(a *actor) *worker {
	if a.State() != lifecycle.Dead || a.Lane() == nil {
		return nil
	}
	w, ok := a.Lane().Worker().Record.(*worker)
	if !ok || fe.workers.get(w.id) != w {
		return nil
	}
	busy := len(w.abandoned)+len(w.abandonedRefs) > 0 || !a.CreationTask().Done()
	if w.killed != "" || w.job.Ended() || busy || w.isolated && len(w.Actors()) == 0 && w.Tasks() == 0 {
		return w
	}
	return nil // A shared worker drops an idle actor when it is told to.
}

// waitUntil checks a condition under the lock until it holds. It returns false if the node closes first.
func (fe *fencer) waitUntil(condition func() bool) (holds bool) {
	for retry := backoff.New(fencePause, fencePauseMax); ; {
		if fe.loop.locked(func() { holds = condition() }); holds || !retry.Wait(fe.ctx) {
			return holds
		}
	}
}

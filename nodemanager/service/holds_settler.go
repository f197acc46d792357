package service

import (
	"context"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/deaths"
	"github.com/mobula-dev/mobula/internal/id"
)

// settlePauseMax is the longest pause between two heartbeats of a node that waits for a settlement.
const settlePauseMax = time.Second

// deathSettler decides when the holds of a dead node may be dropped. That node may have passed refs on, and their
// receivers need time to renew their holds. Each node reports in its heartbeats after which deaths it has done so. A
// death is settled once all live nodes have reported it.
//
// Invariant: this node reports a death only after it has handled the end of its links to the dead node, and has
// finished its renewals and claims. A renewal that takes longer than limits.settle no longer counts.
type deathSettler struct {
	*shared
	loop   *eventLoop
	status *nodeStatus
	peers  *peerLinks

	records map[id.Node]deaths.Digest
	known   deaths.Digest // of the deaths that this node knows
	handled deaths.Digest // of the deaths that this node reports
	settled deaths.Digest // of the latest deaths that were settled
	waiters int           // the closed links whose holds wait for a settlement

	unfinished map[*link]*unfinishedRenewals // by the link that the holds were on

	change *changeSignal // nil until it is needed
}

// changeSignal has a context that ends when this node learns of a death or of a settlement.
type changeSignal struct {
	ctx    context.Context
	cancel context.CancelFunc
}

// unfinishedRenewals counts the renewals that have followed the end of a link.
type unfinishedRenewals struct {
	count int
	since int64
}

// onNodeRecords applies changes of the table of nodes. A nil record is deleted. If complete is set, there are no other
// records.
func (ds *deathSettler) onNodeRecords(changed map[id.Node]*mobulav1.NodeRecord, complete bool) {
	before := ds.known
	if complete {
		ds.records, ds.known = make(map[id.Node]deaths.Digest), 0
	}
	for node, r := range changed {
		digest := deaths.Of(r)
		ds.known ^= ds.records[node] ^ digest
		if ds.records[node] = digest; digest == 0 {
			delete(ds.records, node)
		}
	}
	if ds.known != before {
		ds.announceChange()
		ds.check()
	}
}

// begin counts a renewal of a hold that was on a link.
func (ds *deathSettler) begin(l *link) {
	if ds.unfinished[l] == nil {
		ds.unfinished[l] = &unfinishedRenewals{since: ds.loop.now()}
	}
	ds.unfinished[l].count++
}

// end reverses begin.
func (ds *deathSettler) end(l *link) {
	if ds.unfinished[l].count--; ds.unfinished[l].count == 0 {
		delete(ds.unfinished, l)
		ds.check()
	}
}

// hasRenewed reports whether the link with some id has closed on this node too, and all holds that were on it have been
// renewed.
func (ds *deathSettler) hasRenewed(linkID []byte) bool {
	for _, s := range ds.loop.allSessions() {
		if s.link != nil && string(s.link.id) == string(linkID) {
			return false
		}
	}
	for l := range ds.unfinished {
		if string(l.id) == string(linkID) {
			return false
		}
	}
	return true
}

// check has the known deaths reported at once, if this node has just finished handling them.
func (ds *deathSettler) check() {
	if ds.handled == ds.known {
		return
	}
	for _, s := range ds.loop.allSessions() {
		if s.link != nil && ds.peers.isDead(s.link) {
			return
		}
	}
	for _, u := range ds.unfinished {
		if ds.loop.now()-u.since < int64(ds.limits.settle) {
			return
		}
	}
	ds.handled = ds.known
	ds.status.signalHeartbeat()
}

// report returns what a heartbeat says about deaths.
func (ds *deathSettler) report() (handled deaths.Digest, awaitsSettlement bool) {
	ds.check()
	return ds.handled, ds.waiters > 0 && ds.handled == ds.known && ds.settled != ds.known
}

// onSettled handles the answer to a heartbeat.
func (ds *deathSettler) onSettled(settled deaths.Digest) {
	if ds.settled != settled {
		ds.settled = settled
		ds.announceChange()
	}
}

func (ds *deathSettler) announceChange() {
	if ds.change != nil {
		ds.change.cancel()
		ds.change = nil
	}
}

// repeat calls attempt until it reports that it is done, or until the node closes. A death or a settlement ends the
// context of the attempt, and the pause after it. The caller must not hold the lock.
func (ds *deathSettler) repeat(pauses *backoff.Backoff, attempt func(change context.Context) (done bool)) {
	for ds.ctx.Err() == nil {
		change := ds.untilChange()
		if attempt(change) {
			return
		}
		sleep(change, pauses.Next())
	}
}

// untilChange returns a context that ends at the next death or settlement, or when the node closes. The caller must not
// hold the lock.
func (ds *deathSettler) untilChange() context.Context {
	ds.loop.lock()
	defer ds.loop.unlock()
	if ds.change == nil {
		ctx, cancel := context.WithCancel(ds.ctx)
		ds.change = &changeSignal{ctx, cancel}
	}
	return ds.change.ctx
}

// await waits until the death of a link's peer is settled, but at most for limits.settle. It waits longer while this
// node may be taking over that peer's objects, whose lineage may need the peer's holds. The caller must not hold the
// lock.
func (ds *deathSettler) await(l *link) {
	ds.loop.locked(func() { ds.waiters++ })
	defer ds.loop.locked(func() { ds.waiters-- })
	began := time.Now()
	ds.repeat(backoff.New(recordRetry, settlePauseMax), func(context.Context) (done bool) {
		ds.loop.locked(func() {
			settled, waited := ds.records[l.node] != 0 && ds.settled == ds.known, time.Since(began)
			done = (settled || waited >= ds.limits.settle) && (ds.unfinished[l] == nil || waited >= ds.limits.transfer)
			if !settled && ds.handled == ds.known {
				ds.status.signalHeartbeat()
			}
		})
		return done
	})
}

// sleep waits for some time, or until ctx is done.
func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

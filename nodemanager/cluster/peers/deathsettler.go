package peers

import (
	"context"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/deaths"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// SettlePauseMax is the longest pause between two heartbeats of a node that waits for a settlement.
const SettlePauseMax = time.Second

// DeathSettler decides when the holds of a dead node may be dropped. That node may have passed refs on, and their
// receivers need time to renew their holds. Each node reports in its heartbeats after which deaths it has done so. A
// death is settled once all live nodes have reported it.
//
// Invariant: this node reports a death only after it has handled the end of its links to the dead node, and has
// finished its renewals and claims. A renewal that takes longer than kernel.Limits.Settle no longer counts.
type DeathSettler struct {
	*kernel.Shared
	status *kernel.Status
	links  *Links

	records map[id.Node]deaths.Digest
	known   deaths.Digest // of the deaths that this node knows
	handled deaths.Digest // of the deaths that this node reports
	settled deaths.Digest // of the latest deaths that were settled
	waiters int           // the closed links whose holds wait for a settlement

	unfinished map[*kernel.Link]*unfinishedRenewals // by the link that the holds were on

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

// OnNodeRecords applies changes of the table of nodes. A nil record is deleted. If complete is set, there are no other
// records.
func (ds *DeathSettler) OnNodeRecords(changed map[id.Node]*mobulav1.NodeRecord, complete bool) {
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
		ds.Check()
	}
}

// Knows reports whether this node knows of all deaths in the record of a node.
func (ds *DeathSettler) Knows(node id.Node, r *mobulav1.NodeRecord) bool {
	return ds.records[node] == deaths.Of(r)
}

// Begin counts a renewal of a hold that was on a link.
func (ds *DeathSettler) Begin(l *kernel.Link) {
	if ds.unfinished[l] == nil {
		ds.unfinished[l] = &unfinishedRenewals{since: ds.Loop.Now()}
	}
	ds.unfinished[l].count++
}

// Prolong counts the time of a link's unfinished renewals from now.
func (ds *DeathSettler) Prolong(l *kernel.Link) { ds.unfinished[l].since = ds.Loop.Now() }

// End reverses Begin.
func (ds *DeathSettler) End(l *kernel.Link) {
	if ds.unfinished[l].count--; ds.unfinished[l].count == 0 {
		delete(ds.unfinished, l)
		ds.Check()
	}
}

// HasRenewed reports whether the link with some id has closed on this node too, and all holds that were on it have been
// renewed.
func (ds *DeathSettler) HasRenewed(linkID []byte) bool {
	for _, s := range ds.Loop.AllSessions() {
		if s.Link != nil && string(s.Link.ID) == string(linkID) {
			return false
		}
	}
	for l := range ds.unfinished {
		if string(l.ID) == string(linkID) {
			return false
		}
	}
	return true
}

// Check has the known deaths reported at once, if this node has just finished handling them.
func (ds *DeathSettler) Check() {
	if ds.handled == ds.known {
		return
	}
	for _, s := range ds.Loop.AllSessions() {
		if s.Link != nil && ds.links.IsDead(s.Link) {
			return
		}
	}
	for _, u := range ds.unfinished {
		if ds.Loop.Now()-u.since < int64(ds.Limits.Settle) {
			return
		}
	}
	ds.handled = ds.known
	ds.status.SignalHeartbeat()
}

// Report returns what a heartbeat says about deaths.
func (ds *DeathSettler) Report() (handled deaths.Digest, awaitsSettlement bool) {
	ds.Check()
	return ds.handled, ds.waiters > 0 && ds.handled == ds.known && ds.settled != ds.known
}

// OnSettled handles the answer to a heartbeat.
func (ds *DeathSettler) OnSettled(settled deaths.Digest) {
	if ds.settled != settled {
		ds.settled = settled
		ds.announceChange()
	}
}

func (ds *DeathSettler) announceChange() {
	if ds.change != nil {
		ds.change.cancel()
		ds.change = nil
	}
}

// Repeat calls attempt until it reports that it is done, or until the node closes. A death or a settlement ends the
// context of the attempt, and the pause after it. The caller must not hold the lock.
func (ds *DeathSettler) Repeat(pauses *backoff.Backoff, attempt func(change context.Context) (done bool)) {
	for ds.Ctx.Err() == nil {
		change := ds.untilChange()
		if attempt(change) {
			return
		}
		Sleep(change, pauses.Next())
	}
}

// untilChange returns a context that ends at the next death or settlement, or when the node closes. The caller must not
// hold the lock.
func (ds *DeathSettler) untilChange() context.Context {
	ds.Loop.Lock()
	defer ds.Loop.Unlock()
	if ds.change == nil {
		ctx, cancel := context.WithCancel(ds.Ctx)
		ds.change = &changeSignal{ctx, cancel}
	}
	return ds.change.ctx
}

// Await waits until the death of a link's peer is settled, but at most for kernel.Limits.Settle. It waits longer while
// this node may be taking over that peer's objects, whose lineage may need the peer's holds. The caller must not hold
// the lock.
func (ds *DeathSettler) Await(l *kernel.Link) {
	ds.Loop.Locked(func() { ds.waiters++ })
	defer ds.Loop.Locked(func() { ds.waiters-- })
	began := time.Now()
	ds.Repeat(backoff.New(kernel.RecordRetry, SettlePauseMax), func(context.Context) (done bool) {
		ds.Loop.Locked(func() {
			settled, waited := ds.records[l.Node] != 0 && ds.settled == ds.known, time.Since(began)
			done = (settled || waited >= ds.Limits.Settle) && (ds.unfinished[l] == nil || waited >= ds.Limits.Transfer)
			if !settled && ds.handled == ds.known {
				ds.status.SignalHeartbeat()
			}
		})
		return done
	})
}

// Sleep waits for some time, or until ctx is done.
func Sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

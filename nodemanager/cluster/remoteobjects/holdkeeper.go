package remoteobjects

import (
	"context"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// HoldKeeper keeps the holds of a peer after its link has closed. The peer may still need the objects, and so may the
// nodes to which it has passed their refs. The holds are dropped once the peer has confirmed that it has renewed what
// it needs, or once its death is settled.
//
// Invariant: the holds of a closed link are dropped exactly once, unless the node closes first.
//
// await runs without the lock.
type HoldKeeper struct {
	*kernel.Shared
	objects   *objects.Table
	templates *execution.TemplateTable
	copies    *execution.PeerCopies
	peers     *peers.Links
	settler   *peers.DeathSettler
	arguments argumentKeeper

	kept map[ownership.Session]*kernel.Link // the closed links that still have holds
}

// LinkEnded keeps or drops the holds of a link's session, which has closed. lent has the objects that the tasks which
// were forwarded over the link refer to. The holds of the peer on these objects may have been lost with the link.
func (hk *HoldKeeper) LinkEnded(s *kernel.Session, lent []*ownership.Object) {
	l := s.Link
	hk.templates.SessionGone(s)
	if hk.Config.Network == nil || hk.Loop.Closing() {
		hk.drop(s)
		return
	}
	for _, o := range slices.SortedFunc(slices.Values(hk.Dir.HeldBy(s.ID)), ByObjectID) {
		if isUseless(o, s) {
			hk.Dir.Retain(o)
			hk.Dir.Withdraw(o, s.ID)
			hk.Dir.Drop(o)
		}
	}
	for _, o := range lent {
		hk.Dir.Hold(o, s.ID)
	}
	if len(hk.Dir.HeldBy(s.ID)) == 0 {
		hk.drop(s)
		return
	}
	hk.kept[s.ID] = l
	hk.Loop.GoBackground(func() {
		hk.await(s)
		hk.Loop.Locked(func() {
			if !hk.Loop.Closing() {
				hk.drop(s)
				hk.objects.CollectCycles(s.Job)
			}
		})
	})
}

// isUseless reports whether an object is the result of a task that a closed session has submitted, and no node can ask
// for it again. The submitter retries an unfinished task, and has an inline value or never gets it.
func isUseless(o *ownership.Object, s *kernel.Session) bool {
	t, v := kernel.TaskOfObject(o), o.Value()
	return t != nil && t.From == s && !IsHandleOfLocal(o) && (v == nil || !v.Stored && len(v.Refs) == 0)
}

func (hk *HoldKeeper) drop(s *kernel.Session) {
	delete(hk.kept, s.ID)
	hk.copies.SessionGone(s)
	hk.Dir.SessionGone(s.ID)
}

// await returns when the holds of a closed link are no longer needed, or when the node closes. If the peer is alive and
// cannot be reached, they stay for as long as that lasts.
func (hk *HoldKeeper) await(s *kernel.Session) {
	l, peer := s.Link, s.Link.Ref()
	hk.settler.Repeat(backoff.New(kernel.RecordRetry, kernel.RecordRetryMax), func(change context.Context) bool {
		if hk.peers.HasDied(peer) {
			hk.settler.Await(l)
			hk.arguments.keep(s)
			return true
		}
		_, r, _ := hk.peers.AskNode(change, peer, &mobulav1.Query{Kind: &mobulav1.Query_LinkClosed{LinkClosed: l.ID}})
		return r.GetHoldsRenewed()
	})
}

// keeps reports whether a closed link other than except still holds an object.
func (hk *HoldKeeper) keeps(o *ownership.Object, except *kernel.Link) bool {
	holders, _ := o.Holders()
	for _, number := range holders {
		if l := hk.kept[number]; l != nil && (l != except || hk.peers.HasDied(l.Ref())) {
			return true
		}
	}
	return false
}

// LinkOf returns the closed link of a session that still has holds, or nil.
func (hk *HoldKeeper) LinkOf(s ownership.Session) *kernel.Link { return hk.kept[s] }

// Leftovers returns the number of closed links that still have holds.
func (hk *HoldKeeper) Leftovers() int { return len(hk.kept) }

package service

import (
	"context"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// holdKeeper keeps the holds of a peer after its link has closed. The peer may still need the objects, and so may the
// nodes to which it has passed their refs. The holds are dropped once the peer has confirmed that it has renewed what
// it needs, or once its death is settled.
//
// Invariant: the holds of a closed link are dropped exactly once, unless the node closes first.
//
// await runs without the lock.
type holdKeeper struct {
	*shared
	loop      *eventLoop
	objects   *objectTable
	templates *templateTable
	peers     *peerLinks
	settler   *deathSettler

	kept map[ownership.Session]*link // the closed links that still have holds
}

// linkEnded keeps or drops the holds of a link's session, which has closed.
func (hk *holdKeeper) linkEnded(s *session) {
	l := s.link
	hk.templates.sessionGone(s)
	if hk.cfg.Network == nil || hk.loop.closing() {
		hk.drop(s)
		return
	}
	for _, o := range slices.SortedFunc(slices.Values(hk.dir.HeldBy(s.id)), byObjectID) {
		if isUseless(o, s) {
			hk.dir.Retain(o)
			hk.dir.Withdraw(o, s.id)
			hk.dir.Drop(o)
		}
	}
	for _, e := range l.forwarded { // The peer's holds on these refs may have been lost with the link.
		refs := e.refs
		if e.task != nil {
			refs = e.task.refs
			if code := e.task.tmpl.code; code != nil {
				hk.dir.Hold(code, s.id)
			}
		}
		for _, o := range refs {
			if hk.dir.Lookup(o.ID) == o {
				hk.dir.Hold(o, s.id)
			}
		}
	}
	if len(hk.dir.HeldBy(s.id)) == 0 {
		hk.drop(s)
		return
	}
	hk.kept[s.id] = l
	hk.loop.goBackground(func() {
		hk.await(l)
		hk.loop.locked(func() {
			if !hk.loop.closing() {
				hk.drop(s)
				hk.objects.collectCycles(s.job)
			}
		})
	})
}

// isUseless reports whether an object is the result of a task that a closed session has submitted, and no node can ask
// for it again. The submitter retries an unfinished task, and has an inline value or never gets it.
func isUseless(o *ownership.Object, s *session) bool {
	t, v := taskOfObject(o), o.Value()
	return t != nil && t.from == s && !isHandleOfLocal(o) && (v == nil || !v.Stored && len(v.Refs) == 0)
}

func (hk *holdKeeper) drop(s *session) {
	delete(hk.kept, s.id)
	hk.dir.SessionGone(s.id)
}

// await returns when the holds of a closed link are no longer needed, or when the node closes. If the peer is alive and
// cannot be reached, they stay for as long as that lasts.
func (hk *holdKeeper) await(l *link) {
	peer := l.ref()
	hk.settler.repeat(backoff.New(recordRetry, recordRetryMax), func(change context.Context) bool {
		if hk.peers.hasDied(peer) {
			hk.settler.await(l)
			return true
		}
		_, r, _ := hk.peers.askNode(change, peer, &mobulav1.Query{Kind: &mobulav1.Query_LinkClosed{LinkClosed: l.id}})
		return r.GetHoldsRenewed()
	})
}

// keeps reports whether a closed link other than except still holds an object.
func (hk *holdKeeper) keeps(o *ownership.Object, except *link) bool {
	holders, _ := o.Holders()
	for _, number := range holders {
		if l := hk.kept[number]; l != nil && (l != except || hk.peers.hasDied(l.ref())) {
			return true
		}
	}
	return false
}

func (hk *holdKeeper) leftovers() int { return len(hk.kept) }

package service

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// renewalsMax is how many objects one RenewHolds query names.
const renewalsMax = 10_000

// onQuery answers a peer's query about holds.
func (hr *holdRenewer) onQuery(s *session, q *mobulav1.Query, r *mobulav1.Reply) {
	m := q.GetRenewHolds()
	if m == nil {
		r.HoldsRenewed = hr.settler.hasRenewed(q.GetLinkClosed()) && !hr.copies.searchesAfter(q.GetLinkClosed())
		return
	}
	ids, err := id.Objects(m.GetObjectIds())
	count, stamps := len(m.GetObjectIds())/id.ObjectSize, m.GetStamps()
	if err != nil || count > renewalsMax || len(stamps) != 0 && len(stamps) != count {
		r.Error = badRequest("the query renew_holds is malformed")
		return
	}
	var elsewhere objectGroups
	i := 0
	for oid := range ids {
		switch o := hr.objects.lookup(s, oid); {
		case o == nil:
		case len(stamps) > 0 && !hr.copies.answer(o, stamps[i], &elsewhere):
		case len(stamps) == 0 && !hr.mayLend(o, r, &elsewhere):
		default:
			hr.dir.Hold(o, s.id)
			r.ObjectIds = append(r.ObjectIds, oid[:]...)
			hr.lineageRecords.write(o)
			hr.actors.announceAliases(s.link, []*ownership.Object{o})
		}
		i++
	}
	r.Elsewhere = elsewhere.messages
}

// mayLend reports whether the holds on an object end on this node. Otherwise it adds to the reply what the peer should
// do.
func (hr *holdRenewer) mayLend(o *ownership.Object, r *mobulav1.Reply, elsewhere *objectGroups) bool {
	if !isBorrowed(o) {
		a := hr.actors.get(o.ID.Task())
		return a == nil || a.handle != o || !a.mayRunElsewhere()
	}
	x, upstream := hr.byObject[o], hr.remote.upstreamOf(o)
	if upstream == nil {
		upstream = hr.lenders.linkOf(o)
	}
	switch {
	case upstream != nil:
		elsewhere.add(upstream.ref(), o.ID)
	case x != nil && x.phase == askingOthers: // Two nodes that both ask for an object must not wait for each other.
	case x != nil || ownerLost(o):
		r.PendingObjectIds = append(r.PendingObjectIds, o.ID[:]...)
	default:
		return o.Value() != nil && !isLossError(o.Value())
	}
	return false
}

package recovery

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// OnQuery answers a peer's query about holds.
func (hr *HoldRenewer) OnQuery(s *kernel.Session, q *mobulav1.Query, r *mobulav1.Reply) {
	m := q.GetRenewHolds()
	if m == nil {
		r.HoldsRenewed = hr.settler.HasRenewed(q.GetLinkClosed()) && !hr.copies.SearchesAfter(q.GetLinkClosed())
		return
	}
	ids, err := id.Objects(m.GetObjectIds())
	count, stamps := len(m.GetObjectIds())/id.ObjectSize, m.GetStamps()
	if err != nil || count > remoteobjects.RenewalsMax || len(stamps) != 0 && len(stamps) != count {
		r.Error = kernel.BadRequest("the query renew_holds is malformed")
		return
	}
	var elsewhere remoteobjects.ObjectGroups
	i := 0
	for oid := range ids {
		switch o := hr.objects.Lookup(s, oid); {
		case len(stamps) == 0 && hr.handover.isReleasing(oid): // The record will say who can restart the actor.
			r.PendingObjectIds = append(r.PendingObjectIds, oid[:]...)
		case o == nil:
		case len(stamps) > 0 && !hr.copies.Answer(o, stamps[i], &elsewhere):
		case len(stamps) == 0 && !hr.mayLend(o, r, &elsewhere):
		default:
			hr.Dir.Hold(o, s.ID)
			r.ObjectIds = append(r.ObjectIds, oid[:]...)
			hr.lineage.Write(o)
			hr.aliases.AnnounceAliases(s.Link, []*ownership.Object{o})
		}
		i++
	}
	r.Elsewhere = elsewhere.Messages
}

// mayLend reports whether the holds on an object end on this node. Otherwise it adds to the reply what the peer should
// do.
func (hr *HoldRenewer) mayLend(o *ownership.Object, r *mobulav1.Reply, elsewhere *remoteobjects.ObjectGroups) bool {
	if !kernel.IsBorrowed(o) {
		a := hr.actors.Get(o.ID.Task())
		return a == nil || a.Handle != o || !a.MayRunElsewhere()
	}
	x, upstream := hr.byObject[o], hr.remote.UpstreamOf(o)
	if upstream == nil {
		upstream = hr.lenders.LinkOf(o)
	}
	switch {
	case upstream != nil:
		elsewhere.Add(upstream.Ref(), o.ID)
	case x != nil && x.phase == askingOthers: // Two nodes that both ask for an object must not wait for each other.
	case x != nil || kernel.OwnerLost(o):
		r.PendingObjectIds = append(r.PendingObjectIds, o.ID[:]...)
	default:
		return o.Value() != nil && !kernel.IsLossError(o.Value())
	}
	return false
}

package recovery

import (
	"slices"
	"time"

	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// The methods in this file keep what this node has won, until the other holders have found their new owner.

// afterSettlement is the time in which a holder that has waited for the settlement of a death asks the new owner.
const afterSettlement = 2 * time.Second

// holdReplayed keeps what a replay has submitted until the other holders have had time to ask for it. This node may
// stop needing it at once. The replay may have used a task's last retry, and a restarted actor would stop as an orphan.
// An actor is kept for a shorter time than a result, because it has resources.
func (oc *objectClaimer) holdReplayed(x *ownerSearch) {
	var holder *kernel.Session
	var handles []*ownership.Object
	for _, o := range slices.Concat(x.objects, x.needed) {
		switch t := kernel.TaskOfObject(o); {
		case t == nil || t.From != x.transfer.submitter || !o.Live():
		case t.Target() != nil:
			handles = append(handles, o)
		default:
			if holder == nil {
				holder = oc.ownerTransfers.temporaryHolder(x.job)
			}
			oc.Dir.Hold(o, holder.ID)
		}
	}
	oc.holdUntilSettled(x, handles)
}

// holdUntilSettled holds some objects until shortly after the death of their owner is settled.
func (oc *objectClaimer) holdUntilSettled(x *ownerSearch, objects []*ownership.Object) {
	if len(objects) == 0 {
		return
	}
	holder := oc.Loop.InternalSession(x.job)
	for _, o := range objects {
		oc.Dir.Hold(o, holder.ID)
	}
	oc.Loop.GoBackground(func() {
		oc.settler.Await(x.transfer.link)
		peers.Sleep(oc.Ctx, afterSettlement)
		oc.Loop.Locked(func() { oc.Dir.SessionGone(holder.ID) })
	})
}

package recovery

import (
	"errors"

	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownertransfer"
)

// Check verifies the transfers that are under way, and the state of every borrowed object. These invariants hold at the
// end of every event. It visits all objects of the node.
func (ow *OwnerTransfers) Check(renewer *HoldRenewer) error {
	var errs []error
	inTransfer := make(map[*ownership.Object]bool)
	for _, x := range ow.active {
		errs = append(errs, ownertransfer.CheckTransfer(&x.machine))
		for _, o := range x.objects {
			inTransfer[o] = true
		}
	}
	for o := range ow.Dir.All() {
		if state := remoteobjects.BorrowState(o); state != nil {
			errs = append(errs, state.Check(ow.remote.Get(o.ID) != nil, inTransfer[o] || renewer.IsRenewing(o)))
		}
	}
	return errors.Join(errs...)
}

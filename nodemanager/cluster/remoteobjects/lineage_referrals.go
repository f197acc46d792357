package remoteobjects

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
)

// A node that has taken a large value over with its copy has no spec to record. Its record is a referral instead, which
// names the lost owners whose records still hold. A holder that has got the ref after their loss does not know them.

// referral returns the record of an object for which isTakenOver holds.
func referral(o *ownership.Object) *mobulav1.Will {
	var owners ObjectGroups
	if b, ok := o.Producer.(*Borrowed); ok {
		for _, owner := range b.formerOwners {
			owners.Add(owner, o.ID)
		}
	}
	return &mobulav1.Will{Owners: owners.Messages}
}

// ReferredOwners returns the owners that a referral names, the latest last. It returns nil for any other record.
func ReferredOwners(record *mobulav1.Will) (owners []peerref.Ref) {
	if len(record.GetNeeds()) == 0 {
		for _, m := range record.GetOwners() {
			owners = append(owners, peerref.Decode(m.GetNode()))
		}
	}
	return owners
}

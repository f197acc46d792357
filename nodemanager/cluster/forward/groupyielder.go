package forward

import (
	"fmt"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

// yieldCheckInterval is how often a host looks whether the work in the bundles of a yielding group has ended.
const yieldCheckInterval = 250 * time.Millisecond

// groupYielder gives up this node's bundles of the groups that yield (ADR 55). The node frees them first, and then
// tells the manager. It repeats that for every version of the record that still lists them, because the manager may
// have changed.
//
// Invariant: bundles are given up only while no task or actor uses them.
type groupYielder struct {
	*kernel.Shared
	recorder *recorder.Recorder
	jobs     *kernel.JobTable
	groups   *execution.GroupTable

	waiting map[*kernel.Group]bool // the groups for which a check is scheduled
}

// follow acts on the record of a group that another node manages. If the bundles must be given up but are in use, it
// calls again later.
func (gy *groupYielder) follow(p *kernel.Group, record *mobulav1.GroupRecord, again func()) {
	if record.GetYields() && len(p.Kept) > 0 && !gy.groups.GiveUpIfUnused(p) && !gy.waiting[p] {
		gy.waiting[p] = true
		time.AfterFunc(yieldCheckInterval, func() {
			gy.Loop.Locked(func() {
				delete(gy.waiting, p)
				again()
			})
		})
	}
	for _, h := range record.GetHosts() {
		if gy.isGivenUp(p, h) {
			answer := &mobulav1.GroupAnswer{GroupId: p.ID[:], Node: gy.NodeRef(), Since: h.GetSince(), GivenUp: true}
			gy.recorder.Record(&mobulav1.Command{Kind: &mobulav1.Command_AnswerGroup{AnswerGroup: answer}}, nil)
		}
	}
}

// isGivenUp reports whether an entry of a record lists bundles that this node has given up.
func (gy *groupYielder) isGivenUp(p *kernel.Group, h *mobulav1.GroupHost) bool {
	return p.HasGivenUp && h.GetReady() && NodeOfHost(h) == gy.ID &&
		!slices.ContainsFunc(
			p.Kept,
			func(x *kernel.Reservation) bool { return slices.Equal(x.Bundles, h.GetBundles()) },
		)
}

// remainingHosts returns the entries of a record without those that this node has given up.
func (gy *groupYielder) remainingHosts(p *kernel.Group, record *mobulav1.GroupRecord) []*mobulav1.GroupHost {
	return slices.DeleteFunc(slices.Clone(record.GetHosts()), func(h *mobulav1.GroupHost) bool {
		return gy.isGivenUp(p, h)
	})
}

// warn tells the driver of a group that the group yields.
func (gy *groupYielder) warn(p *kernel.Group) {
	if j := gy.jobs.Get(p.Job.ID); j != nil {
		gy.jobs.WarnOnce(
			j,
			fmt.Sprintf(
				"placement group %x and other groups have lost bundles, and each keeps what another needs.",
				p.ID,
			),
			"It gives up its bundles on the nodes where it has no tasks or actors, and gets them again later. "+
				"If the groups stay pending, stop the actors of one of them, remove one, or add a node.",
		)
	}
}

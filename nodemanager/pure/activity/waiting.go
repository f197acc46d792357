package activity

import (
	"cmp"
	"fmt"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// waitingRowsMax bounds the groups and the demands of an answer.
const waitingRowsMax = 1000

// MergeWaiting combines what waits on several nodes, and orders and bounds the rows. It takes ownership of the shares.
func MergeWaiting(shares []*mobulav1.GetWaitingResponse) *mobulav1.GetWaitingResponse {
	resp := new(mobulav1.GetWaitingResponse)
	for _, share := range shares {
		resp.Groups, resp.Demands = append(resp.Groups, share.GetGroups()...),
			append(resp.Demands, share.GetDemands()...)
		resp.Deadlocks = append(resp.Deadlocks, share.GetDeadlocks()...)
		resp.TasksOmitted += share.GetTasksOmitted()
	}
	// fmt prints a map in the order of its keys
	resp.Groups = mergeBy(resp.Groups, func(g *mobulav1.WaitingGroup) string {
		return fmt.Sprintf("%x %q %d %d %v", g.GetJobId(), g.GetFunction(), g.GetKind(),
			g.GetReason(), g.GetResources())
	}, addWaiting)
	slices.SortStableFunc(resp.Groups, func(a, b *mobulav1.WaitingGroup) int {
		const infeasible = mobulav1.WaitReason_WAIT_REASON_INFEASIBLE
		return cmp.Or(trueFirst(a.GetReason() == infeasible, b.GetReason() == infeasible),
			oldestFirst(a.GetSinceUnixNs(), b.GetSinceUnixNs()),
			cmp.Compare(a.GetFunction(), b.GetFunction()), cmp.Compare(a.GetReason(), b.GetReason()))
	})
	for len(resp.Groups) > waitingRowsMax {
		last := len(resp.Groups) - 1
		resp.TasksOmitted += resp.Groups[last].GetCount()
		resp.Groups = resp.Groups[:last]
	}
	resp.Demands = mergeBy(resp.Demands, func(d *mobulav1.Demand) string {
		key := fmt.Appendf(nil, "%v %t %q %q %q %x %d", d.GetResources(), d.GetInfeasible(), d.GetConstraint(),
			d.GetLabelSelector(), d.GetFallbackStrategy(),
			d.GetNodeId(), d.GetStrategy())
		for _, b := range d.GetBundles() {
			key = fmt.Appendf(key, " %d %v %q", b.GetCount(), b.GetResources(), b.GetLabelSelector())
		}
		return string(key)
	}, func(to, from *mobulav1.Demand) {
		to.Count += from.GetCount()
		to.SinceUnixNs = earliest(to.SinceUnixNs, from.GetSinceUnixNs())
	})
	slices.SortStableFunc(resp.Demands, func(a, b *mobulav1.Demand) int {
		return cmp.Or(trueFirst(a.GetInfeasible(), b.GetInfeasible()),
			oldestFirst(a.GetSinceUnixNs(), b.GetSinceUnixNs()))
	})
	// There are never more demands than groups, whose cut is reported.
	resp.Demands = resp.Demands[:min(len(resp.Demands), waitingRowsMax)]
	return resp
}

// addWaiting adds a group to another. The older of their two tasks stands for both.
func addWaiting(to, from *mobulav1.WaitingGroup) {
	to.Count += from.GetCount()
	if oldestFirst(from.GetSinceUnixNs(), to.SinceUnixNs) < 0 {
		to.SinceUnixNs, to.TaskId, to.NodeId, to.Detail = from.GetSinceUnixNs(), from.GetTaskId(),
			from.GetNodeId(), from.GetDetail()
	}
}

// oldestFirst compares two times. The time 0, which means none, comes last.
func oldestFirst(a, b int64) int { return cmp.Or(trueFirst(a != 0, b != 0), cmp.Compare(a, b)) }

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	default:
		return 1
	}
}

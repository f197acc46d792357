package execution

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// list adds the matching groups to the reply, and sorts the reply by id.
func (gt *GroupTable) list(s *kernel.Session, q *mobulav1.ListPlacementGroups, r *mobulav1.Reply) {
	for _, p := range gt.byID {
		found := len(q.GetPlacementGroupId()) == 0 && p.Visible(s.Job) ||
			string(q.GetPlacementGroupId()) == string(p.ID[:])
		if !found || q.GetName() != "" && p.Info.GetName() != q.GetName() {
			continue
		}
		r.PlacementGroups = append(r.PlacementGroups, gt.Info(p))
	}
	slices.SortFunc(r.PlacementGroups, func(a, b *mobulav1.PlacementGroupInfo) int {
		return cmp.Compare(string(a.GetPlacementGroupId()), string(b.GetPlacementGroupId()))
	})
}

// Info returns a copy of a group's description. For a pending group it includes the reason.
func (gt *GroupTable) Info(p *kernel.Group) *mobulav1.PlacementGroupInfo {
	info := proto.CloneOf(p.Info)
	if info.GetState() == mobulav1.PlacementGroupInfo_STATE_PENDING {
		info.Reason = gt.WhyPending(p)
	}
	return info
}

// WhyPending says in words what a pending group waits for.
func (gt *GroupTable) WhyPending(p *kernel.Group) string {
	if p.ManagedElsewhere {
		return p.Info.GetReason()
	}
	if p.Plan != nil {
		if reason, _ := p.Plan.Pending(); reason != "" || p.Reservation == nil || p.Reservation.Lane != nil {
			return reason
		}
	}
	request := &p.Reservation.Task
	if unmet := request.Class.Spec().UnmetConstraint; unmet != "" {
		return unmet
	}
	if short, never := gt.Sched.Reason(request); never {
		return "the group can never fit on this node: " + short.String()
	}
	var short []string
	for _, s := range gt.Sched.Explain(request, gt.Loop.Now()).Short {
		short = append(short, s.String())
	}
	if ahead := DescribeAhead(request.Class, request.Class.Standby(gt.Sched, gt.Loop.Now()).Ahead); ahead != "" {
		short = append(short, ahead)
	}
	return strings.Join(short, "; ")
}

// Infeasible reports whether a pending group that this node manages can never be reserved.
func (*GroupTable) Infeasible(p *kernel.Group) bool {
	if p.Plan == nil {
		return p.Reservation.Task.Class.Infeasible()
	}
	_, infeasible := p.Plan.Pending()
	return infeasible
}

// DescribeAhead says why a class is served before c. It returns "" if ahead is nil.
func DescribeAhead(c, ahead *scheduler.Class) string {
	if ahead == nil {
		return ""
	}
	who := "a placement group"
	if j, ok := ahead.Job().Record.(*kernel.Job); ok {
		who = "job " + j.String()
	}
	switch {
	case ahead.Job() == c.Job():
		return fmt.Sprintf("work of the same job is ahead with priority %d: %s",
			ahead.Spec().Priority, kernel.ClassName(ahead))
	case ahead.Job().Priority() > c.Job().Priority():
		return fmt.Sprintf("%s is ahead with priority %d", who, ahead.Job().Priority())
	default:
		return who + " is ahead because it has had a smaller share"
	}
}

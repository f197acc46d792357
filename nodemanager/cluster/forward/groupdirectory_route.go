package forward

import (
	"context"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// Any job that has the id of a group may submit work to it, on any node. That node sends the work straight to the node
// of a bundle, which never forwards it again. Until that node has seen in the record that its bundles are ready, it
// reports no capacity for the work.

// LookUp returns the group of a template. If this node does not know the group, LookUp looks for it in the background,
// and the template's tasks must wait. If the search has found nothing, LookUp returns nil and false.
func (gd *GroupDirectory) LookUp(t *kernel.Template, group [16]byte) (p *kernel.Group, searching bool) {
	if p = gd.open(group); p != nil || t.Routing.GroupSearched || gd.Config.Network == nil {
		return p, false
	}
	gd.searches++
	gd.Loop.GoBackground(func() {
		for retry := backoff.New(kernel.RecordRetry, kernel.RecordRetryMax); gd.search(t, group); {
			if !retry.Wait(gd.Ctx) {
				break
			}
		}
		gd.Loop.Locked(func() { gd.searches-- })
	})
	return nil, true
}

// search waits for the record of a template's group, and then routes the template's tasks again. It reports whether it
// must be repeated, because the control plane has not answered. It runs without the lock.
func (gd *GroupDirectory) search(t *kernel.Template, group [16]byte) (again bool) {
	limit := kernel.QueryTimeout + unrecordedWait + gd.Config.ExtraLease
	ctx, cancel := context.WithTimeout(backoff.UntilDeadline(gd.Ctx), limit)
	defer cancel()
	err := gd.await(ctx, t.Job, group, unrecordedWait)
	gd.Loop.Locked(func() {
		if t.Uses == 0 || t.Group != nil || t.Job.Ended() || gd.Loop.Closing() {
			return
		}
		if again = err != nil; !again {
			t.Routing.EndGroupSearch()
			gd.spillback.reroute(t)
			gd.missed = gd.missed || t.Group == nil
		}
	})
	return again
}

// endSearches routes the templates that have waited for the first record of a group, or were refused without it.
func (gd *GroupDirectory) endSearches(group [16]byte) {
	for _, j := range gd.jobs.All() {
		for _, t := range j.Templates.OfGroup(group) {
			if t.Group == nil {
				gd.spillback.reroute(t)
			}
		}
	}
}

// selects reports whether the selector of a template allows another node. If the node's labels are not known yet, the
// template is routed again when they are. While they are overdue, every host is asked, because a host that the selector
// excludes reports no capacity.
func (gd *GroupDirectory) selects(t *kernel.Template, node id.Node) (selects, known bool) {
	if len(t.Options.GetLabelSelector()) == 0 {
		return true, true
	}
	has, known := gd.nodes.labels(node)
	gd.awaitsLabels = gd.awaitsLabels || !known
	if !known {
		return gd.nodes.isOverdue(), false
	}
	return execution.Selects(t, has), true
}

// OnNodesRead routes the templates that have waited for the labels of hosts. It is also called when those are overdue.
func (gd *GroupDirectory) OnNodesRead() {
	if !gd.awaitsLabels {
		return
	}
	gd.awaitsLabels = false
	for _, j := range gd.jobs.All() {
		for _, t := range j.SortedTemplates() {
			if t.Group != nil && len(t.Options.GetLabelSelector()) > 0 {
				gd.spillback.reroute(t)
			}
		}
	}
}

// ChooseNodes sets where the tasks of a template run in a group of a cluster. It returns an error if they can never
// run.
func (gd *GroupDirectory) ChooseNodes(
	t *kernel.Template, spec *scheduler.Spec, p *kernel.Group, bundle int,
) *mobulav1.ErrorValue {
	first, bundles := max(bundle, 0), p.Info.GetBundles()
	if bundle != -1 {
		bundles = bundles[bundle : bundle+1]
	}
	pool, err := gd.groups.PoolOf(bundles)
	if err != nil {
		return kernel.BadRequest(err.Error())
	}
	var shortage resource.Shortage
	fits, here, unplaced, betterElsewhere := false, false, false, false
	for i, l := range pool.Bundle(-1) {
		var never bool
		if shortage, never = l.Infeasible(spec.Shape); never {
			continue
		}
		switch node := p.NodeOf(first + i); {
		case node == id.Node{}, node == gd.ID && p.Pool == nil: // The record may name an earlier epoch.
			unplaced = true
		case node == gd.ID:
			here = here || execution.Selects(t, gd.Labels)
		default:
			selects, known := gd.selects(t, node)
			if unplaced = unplaced || !known; selects {
				t.AddTarget(node)
				betterElsewhere = betterElsewhere || !l.HasUnneeded(spec.Shape)
			}
		}
		fits = true
	}
	elsewhere := len(t.Routing.Targets) > 0
	if t.Routing.FromPeer {
		t.ClearTargets()
	}
	switch {
	case !fits: // A peer would only decline such a task, and the task would wait forever.
		return execution.FitsNoBundle(t, shortage.String())
	case here:
		spec.Pool, spec.Bundle, spec.SparesBundles = p.Pool, bundle, spec.Actor && betterElsewhere
		// If other work takes the room first, the task may use a bundle on another node.
		spec.Forwarded = t.Routing.FromPeer && elsewhere
	case len(t.Routing.Targets) > 0:
		spec.UnmetConstraint = "its placement group bundle is on another node"
	case t.Routing.FromPeer && p.HasGivenUp: // The task is declined, because the bundle may never come back here.
		spec.UnmetConstraint = "this node has given up the bundles of its placement group"
	case unplaced:
		t.Routing.Postpone(spec, "its placement group waits for resources")
	case t.Routing.FromPeer: // The peer's copy of the record is out of date, or the peer lacks this node's labels.
		t.Routing.Postpone(spec, "its placement group bundle is on another node")
	default:
		return execution.SelectsNoBundle(t)
	}
	return nil
}

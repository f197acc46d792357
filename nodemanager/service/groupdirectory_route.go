package service

import (
	"context"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/resource"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// Any job that has the id of a group may submit work to it, on any node. That node sends the work straight to the node
// of a bundle, which never forwards it again. Until that node has seen in the record that its bundles are ready, it
// reports no capacity for the work.

// lookUp returns the group of a template. If this node does not know the group, lookUp looks for it in the background,
// and the template's tasks must wait. If the search has found nothing, lookUp returns nil and false.
func (gd *groupDirectory) lookUp(t *template, group [16]byte) (p *placementGroup, searching bool) {
	if p = gd.open(group); p != nil || t.routing.groupSearched || gd.cfg.Network == nil {
		return p, false
	}
	gd.searches++
	gd.loop.goBackground(func() {
		for retry := backoff.New(recordRetry, recordRetryMax); gd.search(t, group); {
			if !retry.Wait(gd.ctx) {
				break
			}
		}
		gd.loop.locked(func() { gd.searches-- })
	})
	return nil, true
}

// search waits for the record of a template's group, and then routes the template's tasks again. It reports whether it
// must be repeated, because the control plane has not answered. It runs without the lock.
func (gd *groupDirectory) search(t *template, group [16]byte) (again bool) {
	ctx, cancel := context.WithTimeout(backoff.UntilDeadline(gd.ctx), queryTimeout+unrecordedWait+gd.cfg.ExtraLease)
	defer cancel()
	err := gd.await(ctx, t.job, group, unrecordedWait)
	gd.loop.locked(func() {
		if t.uses == 0 || t.group != nil || t.job.Ended() || gd.loop.closing() {
			return
		}
		if again = err != nil; !again {
			t.routing.endGroupSearch()
			gd.spillback.reroute(t)
		}
	})
	return again
}

// endSearches routes the tasks that have waited for the first record of a group.
func (gd *groupDirectory) endSearches(group [16]byte) {
	for _, j := range gd.jobs.all() {
		for _, t := range j.sortedTemplates() {
			if t.group == nil && string(t.groupID()) == string(group[:]) {
				gd.spillback.reroute(t)
			}
		}
	}
}

// chooseNodes sets where the tasks of a template run in a group of a cluster. It returns an error if they can never
// run.
func (gd *groupDirectory) chooseNodes(
	t *template, spec *scheduler.Spec, p *placementGroup, bundle int,
) *mobulav1.ErrorValue {
	first, bundles := max(bundle, 0), p.info.GetBundles()
	if bundle != -1 {
		bundles = bundles[bundle : bundle+1]
	}
	pool, err := gd.groups.poolOf(bundles)
	if err != nil {
		return badRequest(err.Error())
	}
	var shortage resource.Shortage
	fits, here, unplaced, betterElsewhere := false, false, false, false
	for i, l := range pool.Bundle(-1) {
		var never bool
		if shortage, never = l.Infeasible(spec.Shape); never {
			continue
		}
		switch node := p.nodeOf(first + i); {
		case node == id.Node{}:
			unplaced = true
		case node == gd.id:
			here = here || p.pool != nil && t.selects(gd.labels)
		case t.selects(gd.nodeLabels[node]):
			t.routing.addTarget(node)
			betterElsewhere = betterElsewhere || !l.HasUnneeded(spec.Shape)
		}
		fits = true
	}
	elsewhere := len(t.routing.targets) > 0
	if t.routing.fromPeer {
		t.routing.clearTargets()
	}
	switch {
	case !fits: // A peer would only decline such a task, and the task would wait forever.
		return t.fitsNoBundle(shortage.String())
	case here:
		spec.Pool, spec.Bundle, spec.SparesBundles = p.pool, bundle, spec.Actor && betterElsewhere
		// If other work takes the room first, the task may use a bundle on another node.
		spec.Forwarded = t.routing.fromPeer && elsewhere
	case len(t.routing.targets) > 0:
		spec.UnmetConstraint = "its placement group bundle is on another node"
	case unplaced:
		t.routing.postpone(spec, "its placement group waits for resources")
	case t.routing.fromPeer && !slices.Contains(p.nodes[first:first+len(bundles)], gd.id):
		// The peer's copy of the record is out of date.
		t.routing.postpone(spec, "its placement group bundle is on another node")
	default:
		return t.selectsNoBundle()
	}
	return nil
}

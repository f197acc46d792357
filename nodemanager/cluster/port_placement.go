package cluster

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// placementPort implements kernel.PlacementPort. A group has a record only if it can outlive the node, or have bundles
// elsewhere.
type placementPort struct{ *Components }

func (c placementPort) AwaitsSpread(j *kernel.Job) bool {
	return c.Forwarding.Spillback.AwaitsSpread(j)
}

func (c placementPort) TemplateFreed(t *kernel.Template) { c.Forwarding.Spillback.TemplateFreed(t) }

func (c placementPort) Candidates(t *kernel.Template) kernel.Candidates {
	return c.Forwarding.Spillback.Candidates(t)
}

func (c placementPort) GroupQuery(s *kernel.Session, q *mobulav1.Query, r *mobulav1.Reply) (answered bool) {
	return kernel.KeepsDetached(c.Shared) && c.Forwarding.GroupDirectory.HandleQuery(s, q, r)
}

func (c placementPort) FindGroup(t *kernel.Template, group [16]byte) (p *kernel.Group, searching bool) {
	if !kernel.KeepsDetached(c.Shared) {
		return nil, false
	}
	return c.Forwarding.GroupDirectory.LookUp(t, group)
}

func (c placementPort) RouteInGroup(
	t *kernel.Template, spec *scheduler.Spec, p *kernel.Group, bundle int,
) *mobulav1.ErrorValue {
	return c.Forwarding.GroupDirectory.ChooseNodes(t, spec, p, bundle)
}

func (c placementPort) CreatorEnded(p *kernel.Group, orphaned bool) {
	c.Forwarding.GroupPlanner.OnCreatorEnded(p, orphaned)
}

func (c placementPort) GroupInUse(p *kernel.Group) bool {
	return c.Config.Network != nil && c.orphanQueries.usedElsewhere(p)
}

func (c placementPort) GroupRemoved(p *kernel.Group) {
	if c.Config.Network != nil || c.Config.Persistent && p.Detached {
		c.Forwarding.GroupDirectory.RecordRemoval(p.ID)
	}
}

func (c placementPort) GroupsNeedDriver(j *kernel.Job) bool {
	return c.Forwarding.GroupDirectory.NeedDriver(j)
}

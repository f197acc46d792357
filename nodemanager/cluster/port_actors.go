package cluster

import (
	"context"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// actorPort implements kernel.ActorPort. It only passes each call to the components that it concerns.
type actorPort struct{ *Components }

func (c actorPort) Arriving(aid id.Actor, incarnation uint32) {
	c.Recovery.Replace.OnConstructor(aid, incarnation)
}

func (c actorPort) Added(a *kernel.Actor) {
	if a.Movable() {
		c.Recovery.Restorable.CheckSize(a)
	}
	if a.OnTrial() {
		c.Recovery.Replace.OnTrial(a)
	}
	if a.Creation.ForwardedHere() {
		c.Recovery.Handover.Claim(a)
	}
}

func (c actorPort) Scheduled(a *kernel.Actor) { c.Recovery.Restorable.OnCreation(a) }

func (c actorPort) Aliased(a, target *kernel.Actor) *kernel.Actor {
	c.Remote.Aliases.AnnounceToHolders(a.Handle)
	return c.Forwarding.Router.Callee(a.Job, target.ID, target.Handle, target.Template.Name)
}

func (c actorPort) Callee(j *kernel.Job, aid id.Actor, handle *ownership.Object, class string) *kernel.Actor {
	return c.Forwarding.Router.Callee(j, aid, handle, class)
}

func (c actorPort) CallQueued(a *kernel.Actor) { c.Forwarding.Router.Queued(a) }

func (c actorPort) Callees(yield func(*kernel.Actor) bool) { c.Forwarding.Router.Records(yield) }

func (c actorPort) CalleesOf(handle *ownership.Object) []*kernel.Actor {
	return c.Forwarding.Router.RecordsOf(handle)
}

func (c actorPort) KillRemote(a *kernel.Actor, m *mobulav1.KillActor) {
	c.Recovery.Deaths.KillRemote(a, m)
}

func (c actorPort) KillUpstream(s *kernel.Session, m *mobulav1.KillActor, aid id.Actor, handle *ownership.Object) bool {
	return c.Recovery.Deaths.KillUpstream(s, m, aid, handle)
}

func (c actorPort) CheckpointSaved(
	s *kernel.Session, a *kernel.Actor, o *ownership.Object, version *mobulav1.CheckpointVersion,
) {
	c.Forwarding.RemoteActors.OnCheckpointSaved(s, a, o, version)
}

func (c actorPort) Replace(a *kernel.Actor, target id.Actor, then func(*mobulav1.ErrorValue)) (begun bool) {
	return c.Recovery.Requests.Begin(a, target, then)
}

func (c actorPort) CreationFailed(a *kernel.Actor, e *mobulav1.ErrorValue) {
	c.Recovery.Deaths.OnCreationFailed(a, e)
}

func (c actorPort) Died(a *kernel.Actor, death *mobulav1.ErrorValue) (recorded bool) {
	return c.Recovery.Deaths.OnDied(a, death)
}

func (c actorPort) FindAtOwner(
	ctx context.Context, s *kernel.Session, a *mobulav1.ActorRecord, q *mobulav1.GetActor, r *mobulav1.Reply,
) (asked bool, err error) {
	return c.Forwarding.Resolver.FindAtOwner(ctx, s, a, q, r)
}

func (c actorPort) PrepareCalls(j *kernel.Job, aid id.Actor) { c.Forwarding.Locator.Prepare(j, aid) }

func (c actorPort) RecordHandle(a *kernel.Actor) (committed bool) {
	c.Remote.Lineage.Write(a.Handle)
	return c.Remote.Lineage.IsCommitted(a.Handle)
}

func (c actorPort) ReplaceOrphan(j *kernel.Job, holder id.Actor) (replaced bool) {
	return c.orphanQueries.replaceElsewhere(j, holder)
}

package remoteobjects

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// aliasesMax limits the aliases of other nodes that a node remembers. It can learn a forgotten one from a search.
const aliasesMax = 1 << 16

// Aliases tells peers which handles are aliases, and remembers the aliases that they have announced.
//
// Only the owner of an alias holds the actor's own handle. If that owner is lost, each holder of the alias does so.
type Aliases struct {
	*kernel.Shared
	actors *execution.ActorTable

	targets map[id.Actor]id.Actor // the actors for which the aliases of other nodes stand
	// kept has the actors' own handles that this node holds for the aliases of lost owners.
	kept map[id.Actor]*ownership.Object
}

// TargetOf returns the actor for which an alias stands, or else aid itself.
func (al *Aliases) TargetOf(aid id.Actor) id.Actor {
	if a := al.actors.Get(aid); a != nil && a.ID != aid {
		return a.ID
	}
	if target, ok := al.targets[aid]; ok {
		return target
	}
	return aid
}

// AliasOf returns a borrowed handle that stands for an actor, or nil. It prefers the one with the lowest id.
func (al *Aliases) AliasOf(aid id.Actor) (found *ownership.Object) {
	for alias, target := range al.targets {
		if target != aid {
			continue
		}
		if o := al.Dir.Lookup(alias.Object(0)); o != nil && kernel.IsBorrowed(o) &&
			(found == nil || ByObjectID(o, found) < 0) {
			found = o
		}
	}
	return found
}

// targetHandle returns the actor's own handle for which an object is an alias. It returns nil for other objects, and if
// this node lacks that handle.
func (al *Aliases) targetHandle(o *ownership.Object) *ownership.Object {
	if aid := o.ID.Task(); o.ID.Index() == 0 && al.TargetOf(aid) != aid {
		return al.Dir.Lookup(al.TargetOf(aid).Object(0))
	}
	return nil
}

// KeepTarget holds the actor's own handle for as long as an alias of a lost owner exists. It does nothing for other
// objects. If it has created that handle, it returns it, and the caller must find an owner for it.
func (al *Aliases) KeepTarget(alias *ownership.Object) (created *ownership.Object) {
	aid := alias.ID.Task()
	target, ok := al.targets[aid]
	if !ok || alias.ID.Index() != 0 || al.kept[aid] != nil {
		return nil
	}
	if handle := al.Dir.Lookup(target.Object(0)); handle != nil {
		al.Dir.Retain(handle)
		al.kept[aid] = handle
		return nil
	}
	created = &NewBorrowed(kernel.JobOf(alias), true).Object
	if err := al.Dir.Create(created, target.Object(0)); err != nil { // ForgetAlias drops the hold that this adds.
		panic("invariant: " + err.Error())
	}
	created.SharedAcrossJobs, al.kept[aid] = true, created
	return created
}

// AnnounceAliases tells a peer which of the refs that it is about to get are aliases. Its calls through an alias and
// through the actor's own handle then share one route, and keep their order.
func (al *Aliases) AnnounceAliases(l *kernel.Link, refs []*ownership.Object) {
	for _, o := range refs {
		if aid := o.ID.Task(); o.ID.Index() == 0 {
			if target := al.TargetOf(aid); target != aid {
				al.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_NOTICE,
					&mobulav1.Notice{Alias: slices.Concat(aid[:], target[:])})
			}
		}
	}
}

// AnnounceToHolders announces a new alias to the peers that have got its handle before it became one.
func (al *Aliases) AnnounceToHolders(handle *ownership.Object) {
	holders, _ := handle.Holders()
	for _, number := range holders {
		if s := al.Loop.Session(number); s != nil && s.Link != nil {
			al.AnnounceAliases(s.Link, []*ownership.Object{handle})
		}
	}
}

// AnnounceHeld announces the aliases that a peer holds, because AnnounceToHolders may have missed that peer.
func (al *Aliases) AnnounceHeld(s *kernel.Session, m *mobulav1.Hold) error {
	ids, err := id.Objects(m.GetObjectIds())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	for oid := range ids {
		if o := al.Dir.Lookup(oid); o != nil {
			al.AnnounceAliases(s.Link, []*ownership.Object{o})
		}
	}
	return nil
}

// OnAlias handles an announcement.
func (al *Aliases) OnAlias(ids []byte) error {
	if len(ids) != 2*id.TaskSize {
		return &wire.ProtocolError{Reason: "an alias needs two ids"}
	}
	if len(al.targets) >= aliasesMax {
		clear(al.targets)
	}
	alias, target := id.Actor(ids), id.Actor(ids[id.TaskSize:])
	if al.TargetOf(alias) != alias {
		return nil
	}
	al.targets[alias] = target
	if handle := al.Dir.Lookup(alias.Object(0)); handle != nil {
		al.AnnounceToHolders(handle)
	}
	return nil
}

// ForgetAlias forgets what a peer's alias stands for, once its handle has been freed.
func (al *Aliases) ForgetAlias(handle *ownership.Object) {
	if len(al.targets)+len(al.kept) == 0 || al.Dir.Lookup(handle.ID) != nil {
		return
	}
	aid := handle.ID.Task()
	delete(al.targets, aid)
	if kept := al.kept[aid]; kept != nil {
		delete(al.kept, aid)
		al.Dir.Drop(kept)
	}
}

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
type Aliases struct {
	*kernel.Shared
	actors *execution.ActorTable

	targets map[id.Actor]id.Actor // the actors for which the aliases of other nodes stand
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
	if len(al.targets) > 0 && al.Dir.Lookup(handle.ID) == nil {
		delete(al.targets, handle.ID.Task())
	}
}

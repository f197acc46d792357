package service

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// actorAliases relates the actors of get-if-exists creations to the actor that already had their name.
type actorAliases struct {
	target *actor   // the actor that already had the name for which this actor asked
	of     []*actor // for a remote actor: the actors whose target it is
}

// becomeAliasOf makes the actor stand for target, which already has the name for which the actor asked.
func (a *actor) becomeAliasOf(target *actor) {
	a.alias.target = target
	if target.Remote() {
		target.alias.of = append(target.alias.of, a)
	}
}

// leaveAliases removes an alias from the list of its target.
func (a *actor) leaveAliases() { a.alias.target.alias.of = without(a.alias.target.alias.of, a) }

// inheritAliases makes the aliases of a remote actor's record stand for this node's own record of that actor.
func (ab *actorTable) inheritAliases(remote, own *actor) {
	for _, other := range remote.alias.of {
		other.becomeAliasOf(own)
		ab.byID[other.id] = own
	}
}

// aliasesMax limits the aliases of other nodes that a node remembers. It can learn a forgotten one from a search.
const aliasesMax = 1 << 16

// targetOf returns the actor for which an alias stands, or else aid itself.
func (ab *actorTable) targetOf(aid id.Actor) id.Actor {
	if a := ab.get(aid); a != nil && a.id != aid {
		return a.id
	}
	if target, ok := ab.peerAliases[aid]; ok {
		return target
	}
	return aid
}

// announceAliases tells a peer which of the refs that it is about to get are aliases. Its calls through an alias and
// through the actor's own handle then share one route, and keep their order.
func (ab *actorTable) announceAliases(l *link, refs []*ownership.Object) {
	for _, o := range refs {
		if aid := o.ID.Task(); o.ID.Index() == 0 {
			if target := ab.targetOf(aid); target != aid {
				ab.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_NOTICE,
					&mobulav1.Notice{Alias: slices.Concat(aid[:], target[:])})
			}
		}
	}
}

// announceToHolders announces a new alias to the peers that have got its handle before it became one.
func (ab *actorTable) announceToHolders(handle *ownership.Object) {
	holders, _ := handle.Holders()
	for _, number := range holders {
		if s := ab.loop.session(number); s != nil && s.link != nil {
			ab.announceAliases(s.link, []*ownership.Object{handle})
		}
	}
}

// announceHeld announces the aliases that a peer holds, because announceToHolders may have missed that peer.
func (ab *actorTable) announceHeld(s *session, m *mobulav1.Hold) error {
	ids, err := id.Objects(m.GetObjectIds())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	for oid := range ids {
		if o := ab.dir.Lookup(oid); o != nil {
			ab.announceAliases(s.link, []*ownership.Object{o})
		}
	}
	return nil
}

// onAlias handles an announcement.
func (ab *actorTable) onAlias(ids []byte) error {
	if len(ids) != 2*id.TaskSize {
		return &wire.ProtocolError{Reason: "an alias needs two ids"}
	}
	if len(ab.peerAliases) >= aliasesMax {
		clear(ab.peerAliases)
	}
	alias, target := id.Actor(ids), id.Actor(ids[id.TaskSize:])
	if ab.targetOf(alias) != alias {
		return nil
	}
	ab.peerAliases[alias] = target
	if handle := ab.dir.Lookup(alias.Object(0)); handle != nil {
		ab.announceToHolders(handle)
	}
	return nil
}

// forgetAlias forgets what a peer's alias stands for, once its handle has been freed.
func (ab *actorTable) forgetAlias(handle *ownership.Object) {
	if len(ab.peerAliases) > 0 && ab.dir.Lookup(handle.ID) == nil {
		delete(ab.peerAliases, handle.ID.Task())
	}
}

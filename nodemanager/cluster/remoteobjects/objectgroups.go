package remoteobjects

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
)

// ObjectGroups collects objects by node.
type ObjectGroups struct {
	Messages []*mobulav1.ObjectsAt
	byPeer   map[peerref.Ref]*mobulav1.ObjectsAt
}

// Add lists a node, and the given objects for it.
func (g *ObjectGroups) Add(p peerref.Ref, ids ...id.Object) {
	m := g.byPeer[p]
	if m == nil {
		if g.byPeer == nil {
			g.byPeer = make(map[peerref.Ref]*mobulav1.ObjectsAt)
		}
		m = &mobulav1.ObjectsAt{Node: p.Encode()}
		g.byPeer[p], g.Messages = m, append(g.Messages, m)
	}
	for _, oid := range ids {
		m.ObjectIds = append(m.ObjectIds, oid[:]...)
	}
}

// PeersByObject reverses ObjectGroups.
func PeersByObject(messages []*mobulav1.ObjectsAt) map[id.Object]peerref.Ref {
	nodes := make(map[id.Object]peerref.Ref)
	for _, m := range messages {
		for oid := range peers.IDSet(m.GetObjectIds()) {
			nodes[oid] = peerref.Decode(m.GetNode())
		}
	}
	return nodes
}

package distribution

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/pure/objectpull"
)

// EncodeAsk returns the OP_ASK of a request, without the name of the value.
func EncodeAsk(r objectpull.Request) *mobulav1.Location {
	m := &mobulav1.Location{Op: mobulav1.Location_OP_ASK, Receiving: r.Receiving}
	for _, node := range r.Avoid {
		m.Avoid = append(m.Avoid, node[:]...)
	}
	if r.Gone != (id.Node{}) {
		m.NodeId = r.Gone[:]
	}
	return m
}

// DecodeAsk decodes an OP_ASK. It skips malformed node ids, which are only hints.
func DecodeAsk(from objectpull.Peer, m *mobulav1.Location) objectpull.Request {
	r := objectpull.Request{From: from, Number: m.GetNumber(), Receiving: m.GetReceiving()}
	r.Gone, _ = id.FromBytes[id.Node](m.GetNodeId())
	for b := range slices.Chunk(m.GetAvoid(), len(id.Node{})) {
		if node, err := id.FromBytes[id.Node](b); err == nil {
			r.Avoid = append(r.Avoid, node)
		}
	}
	return r
}

// EncodeSource returns an OP_FOUND or an OP_MOVE of the node self, without the name of the value.
func EncodeSource(op mobulav1.Location_Op, self id.Node, source objectpull.Peer) *mobulav1.Location {
	if source == (objectpull.Peer{}) {
		source.Node = self
	}
	return &mobulav1.Location{Op: op, NodeId: source.Node[:], Address: source.Address, OptionalSource: source.Optional}
}

// DecodeSource returns the source that an upstream has named to the node self.
func DecodeSource(upstream objectpull.Peer, self id.Node, m *mobulav1.Location) (objectpull.Peer, error) {
	node, err := id.FromBytes[id.Node](m.GetNodeId())
	if node == upstream.Node || node == self {
		// If the upstream names this node, its information is out of date, and it must relay the bytes.
		return upstream, nil
	}
	return objectpull.Peer{Node: node, Address: m.GetAddress(), Optional: m.GetOptionalSource()}, err
}

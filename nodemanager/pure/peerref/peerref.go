// Package peerref names one epoch of a node together with its address, as frames and records do.
package peerref

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// Ref names one epoch of a node. The zero value names no node.
type Ref struct {
	// Node is the node's id.
	Node id.Node
	// Address is where the node accepts connections.
	Address string
	// Epoch is the run of the node.
	Epoch uint64
}

// Known reports whether the ref names a node.
func (r Ref) Known() bool { return r.Node != id.Node{} }

// Encode returns the message that names the node in frames.
func (r Ref) Encode() *mobulav1.PeerAddress {
	return &mobulav1.PeerAddress{NodeId: r.Node[:], Address: r.Address, Epoch: r.Epoch}
}

// Decode reverses Encode. It returns the zero value for a malformed message.
func Decode(m *mobulav1.PeerAddress) Ref {
	node, err := id.FromBytes[id.Node](m.GetNodeId())
	if err != nil {
		return Ref{}
	}
	return Ref{Node: node, Address: m.GetAddress(), Epoch: m.GetEpoch()}
}

// Record returns the message that names the node in records.
func (r Ref) Record() *mobulav1.NodeRef { return &mobulav1.NodeRef{NodeId: r.Node[:], Epoch: r.Epoch} }

// OfRecord reverses Record. The result has no address.
func OfRecord(m *mobulav1.NodeRef) Ref {
	return Decode(&mobulav1.PeerAddress{NodeId: m.GetNodeId(), Epoch: m.GetEpoch()})
}

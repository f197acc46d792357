package cluster

import (
	"encoding/hex"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/orphan"
)

// summaryRequest asks a node for its summary.
type summaryRequest struct {
	// Path has the nodes to which the request is passed on, in order. The last of them answers. If it is empty, the
	// receiver answers.
	Path []orphan.Peer
	// Seeds has the ids of the objects at which the node starts.
	Seeds []string
}

// Package orphan names nodes and objects by their ids in hexadecimal, and messages name them by their bytes.

func (r summaryRequest) encode(idleActors bool) *mobulav1.PeerRequest {
	m := &mobulav1.SummarizeHolds{
		Path: encodeIDs(r.Path), Seeds: slices.Concat(encodeIDs(r.Seeds)...), IdleActors: idleActors,
	}
	return &mobulav1.PeerRequest{Kind: &mobulav1.PeerRequest_SummarizeHolds{SummarizeHolds: m}}
}

func decodeSummaryRequest(m *mobulav1.SummarizeHolds) summaryRequest {
	return summaryRequest{
		Path:  decodeIDs[orphan.Peer](m.GetPath()),
		Seeds: decodeIDs[string](slices.Collect(slices.Chunk(m.GetSeeds(), id.ObjectSize))),
	}
}

func encodeSummary(summary orphan.Summary) *mobulav1.HoldSummary {
	m := &mobulav1.HoldSummary{Holders: summary.Holders}
	for _, s := range summary.Suspects {
		m.Suspects = append(m.Suspects, &mobulav1.Suspect{
			ObjectId: encodeID(s.Object), Stamp: s.Stamp, Keeps: s.Keeps, Pinned: s.Pinned, Work: s.Work,
			Peers: encodeIDs(s.Peers), Upstreams: encodeIDs(s.Upstreams), Witnesses: encodeIDs(s.Witnesses),
		})
	}
	return m
}

func decodeSummary(m *mobulav1.HoldSummary) orphan.Summary {
	summary := orphan.Summary{Holders: m.GetHolders()}
	for _, s := range m.GetSuspects() {
		summary.Suspects = append(summary.Suspects, &orphan.Suspect{
			Object:    hex.EncodeToString(s.GetObjectId()),
			Stamp:     s.GetStamp(),
			Keeps:     s.GetKeeps(),
			Peers:     decodeIDs[orphan.Peer](s.GetPeers()),
			Upstreams: decodeIDs[orphan.Peer](s.GetUpstreams()),
			Witnesses: decodeIDs[orphan.Peer](s.GetWitnesses()),
			Pinned:    s.GetPinned(),
			Work:      s.GetWork(),
		})
	}
	return summary
}

func encodeID(text string) []byte {
	encoded, _ := hex.DecodeString(text) // The text is that of an id, or comes from decodeIDs.
	return encoded
}

func encodeIDs[T ~string](texts []T) (ids [][]byte) {
	for _, text := range texts {
		ids = append(ids, encodeID(string(text)))
	}
	return ids
}

func decodeIDs[T ~string](ids [][]byte) (texts []T) {
	for _, encoded := range ids {
		texts = append(texts, T(hex.EncodeToString(encoded)))
	}
	return texts
}

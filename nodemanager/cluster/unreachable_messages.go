package cluster

import (
	"bytes"
	"compress/flate"
	"encoding/hex"
	"fmt"
	"io"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/orphan"
)

const (
	// requestBytesMax leaves room in a frame for the query around a request.
	requestBytesMax = wire.MaxPayload - 64
	// decompressedBytesMax limits the seeds of a request and an encoded summary.
	decompressedBytesMax = 32 << 20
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
		Path: encodeIDs(r.Path), Seeds: compress(slices.Concat(encodeIDs(r.Seeds)...)), IdleActors: idleActors,
	}
	return &mobulav1.PeerRequest{Kind: &mobulav1.PeerRequest_SummarizeHolds{SummarizeHolds: m}}
}

func decodeSummaryRequest(m *mobulav1.SummarizeHolds) (summaryRequest, error) {
	seeds, err := decompress(m.GetSeeds())
	if err != nil {
		return summaryRequest{}, fmt.Errorf("decompress the seeds: %w", err)
	}
	return summaryRequest{
		Path:  decodeIDs[orphan.Peer](m.GetPath()),
		Seeds: decodeIDs[string](slices.Collect(slices.Chunk(seeds, id.ObjectSize))),
	}, nil
}

func encodeSummary(summary orphan.Summary) []byte {
	m := &mobulav1.HoldSummary{Holders: summary.Holders}
	for _, s := range summary.Suspects {
		m.Suspects = append(m.Suspects, &mobulav1.Suspect{
			ObjectId: encodeID(s.Object), Stamp: s.Stamp, Keeps: s.Keeps, Pinned: s.Pinned, Work: s.Work,
			Peers: encodeIDs(s.Peers), Upstreams: encodeIDs(s.Upstreams), Witnesses: encodeIDs(s.Witnesses),
		})
	}
	return compress(kernel.MustEncode(m))
}

func decodeSummary(compressed []byte) (orphan.Summary, error) {
	m := new(mobulav1.HoldSummary)
	encoded, err := decompress(compressed)
	if err == nil {
		err = m.UnmarshalVT(encoded)
	}
	if err != nil {
		return orphan.Summary{}, fmt.Errorf("decode a summary: %w", err)
	}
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
	return summary, nil
}

// compress lets a large summary fit into a frame, because its ids mostly repeat. Empty data stays empty.
func compress(data []byte) []byte {
	if len(data) == 0 {
		return nil
	}
	var compressed bytes.Buffer
	w, _ := flate.NewWriter(&compressed, flate.DefaultCompression) // The level is valid.
	_, _ = w.Write(data)                                           // Writing to a buffer cannot fail.
	_ = w.Close()
	return compressed.Bytes()
}

// decompress reverses compress. It fails beyond decompressedBytesMax.
func decompress(compressed []byte) ([]byte, error) {
	if len(compressed) == 0 {
		return nil, nil
	}
	data, err := io.ReadAll(io.LimitReader(flate.NewReader(bytes.NewReader(compressed)), decompressedBytesMax+1))
	if len(data) > decompressedBytesMax {
		return nil, fmt.Errorf("the data has more than %d bytes", decompressedBytesMax)
	}
	return data, err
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

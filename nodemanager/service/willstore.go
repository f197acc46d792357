package service

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"hash/crc32"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// Wills lie in the control plane's table of lineage, and so in all its shards. The text of one is its length and its CRC-32, four bytes each with the highest
// first, and the encoded mobulav1.Will. It is cut into pieces that fit a record.

const (
	willHeader = 8
	// willPiece is what a record takes.
	willPiece = 4 << 10
	// willPieces is how many are written with one command, or read with one call: 1 MiB.
	willPieces = 256
	// willMax is the longest text.
	willMax = willPiece * willPieces
)

// estate names the wills that one node leaves to another.
type estate struct {
	job         id.Job
	owner, heir id.Node
}

// key returns the id of the record with a piece of a will.
func (e estate) key(oid id.Object, piece int) []byte {
	sum := sha256.Sum256(binary.BigEndian.AppendUint32(slices.Concat(e.job[:], e.owner[:], e.heir[:], oid[:]), uint32(piece)))
	return sum[:id.TaskSize]
}

func sealWill(m *mobulav1.Will) []byte {
	body := mustEncode(m)
	text := binary.BigEndian.AppendUint32(make([]byte, 0, willHeader+len(body)), uint32(willHeader+len(body)))
	return append(binary.BigEndian.AppendUint32(text, crc32.ChecksumIEEE(body)), body...)
}

// willLength returns the length of the text that begins so, 0 when that is no will.
func willLength(text []byte) int {
	if len(text) < willHeader || binary.BigEndian.Uint32(text) > willMax {
		return 0
	}
	return int(binary.BigEndian.Uint32(text))
}

// openWill returns nil for a text that is not whole: its node was lost while it wrote or erased it.
func openWill(text []byte) *mobulav1.Will {
	m := new(mobulav1.Will)
	if len(text) < willHeader || willLength(text) != len(text) || binary.BigEndian.Uint32(text[4:]) != crc32.ChecksumIEEE(text[willHeader:]) ||
		m.UnmarshalVT(text[willHeader:]) != nil || len(m.GetNeeds())%id.ObjectSize != 0 || len(m.GetSubmit()) > 0 && len(m.GetNeeds()) == 0 {
		return nil
	}
	return m
}

// recordWill queues a will for the control plane, with those that it needs, and reports whether it is new there. While the control plane is away, nothing is.
func (n *Node) recordWill(j *job, w *will) bool {
	r := &n.recorder
	if w.recorded || j.wills[w.id] != w || r.trouble != "" || len(r.queue) >= recordQueue {
		return false
	}
	w.recorded = true
	for _, need := range w.needs {
		n.recordWill(j, need)
	}
	e := estate{j.id, n.id, j.home.node}
	for i, piece := range slices.Collect(slices.Chunk(w.text, willPiece)) {
		c := r.last().GetPutLineage()
		if c == nil || len(c.Records) == willPieces || id.Job(c.Records[0].GetJobId()) != j.id {
			c = new(mobulav1.PutLineage)
			n.record(&mobulav1.Command{Kind: &mobulav1.Command_PutLineage{PutLineage: c}}, nil)
		}
		c.Records = append(c.Records, &mobulav1.LineageRecord{TaskId: e.key(w.id, i), JobId: j.id[:], Spec: piece})
	}
	return true
}

// eraseWill forgets a will. Its records stay, until the job ends, when the heir is about to read them: all is freed here once that is gone.
func (n *Node) eraseWill(j *job, w *will) {
	if j.wills[w.id] != w {
		return
	}
	delete(j.wills, w.id)
	if !w.recorded || n.bereft(j) {
		return
	}
	e := estate{j.id, n.id, j.home.node}
	for i := 0; i*willPiece < len(w.text); i++ {
		c := n.recorder.last().GetDeleteLineage()
		if c == nil || len(c.TaskIds) == willPieces*id.TaskSize {
			c = new(mobulav1.DeleteLineage)
			n.record(&mobulav1.Command{Kind: &mobulav1.Command_DeleteLineage{DeleteLineage: c}}, nil)
		}
		c.TaskIds = append(c.TaskIds, e.key(w.id, i)...)
	}
}

// readWills returns the wills of objects, and all that these need; nil for those that have none.
func (n *Node) readWills(ctx context.Context, e estate, wanted []id.Object) (map[id.Object]*mobulav1.Will, error) {
	wills := make(map[id.Object]*mobulav1.Will, len(wanted))
	for _, oid := range wanted {
		wills[oid] = nil
	}
	for len(wanted) > 0 {
		texts, err := n.readTexts(ctx, e, wanted)
		if err != nil {
			return nil, err
		}
		var next []id.Object
		for i, oid := range wanted {
			wills[oid] = openWill(texts[i])
			for need := range slices.Chunk(wills[oid].GetNeeds(), id.ObjectSize) {
				if _, known := wills[id.Object(need)]; !known {
					wills[id.Object(need)] = nil
					next = append(next, id.Object(need))
				}
			}
		}
		wanted = next
	}
	return wills, nil
}

// readTexts reads the first pieces of wills, and then the others.
func (n *Node) readTexts(ctx context.Context, e estate, objects []id.Object) ([][]byte, error) {
	var first, others [][]byte
	for _, oid := range objects {
		first = append(first, e.key(oid, 0))
	}
	texts, err := n.readPieces(ctx, first)
	if err != nil {
		return nil, err
	}
	var of []int
	for i, oid := range objects {
		for piece := 1; piece*willPiece < willLength(texts[i]); piece++ {
			others, of = append(others, e.key(oid, piece)), append(of, i)
		}
	}
	pieces, err := n.readPieces(ctx, others)
	for i, piece := range pieces {
		texts[of[i]] = append(texts[of[i]], piece...)
	}
	return texts, err
}

func (n *Node) readPieces(ctx context.Context, keys [][]byte) ([][]byte, error) {
	pieces := make([][]byte, len(keys))
	for at := 0; at < len(keys); at += willPieces {
		q := new(mobulav1.GetRecordsRequest)
		for _, key := range keys[at:min(at+willPieces, len(keys))] {
			q.Keys = append(q.Keys, &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_LINEAGE, Id: key})
		}
		resp, err := n.recorder.client.GetRecords(ctx, q)
		if err != nil {
			return nil, err
		}
		for i, r := range resp.GetRecords()[:min(len(resp.GetRecords()), len(q.Keys))] {
			pieces[at+i] = slices.Clip(r.GetLineage().GetSpec())
		}
	}
	return pieces, nil
}

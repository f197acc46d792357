package ownertransfer

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"hash/crc32"
	"iter"
	"maps"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// This file defines the format of lineage records. They last only as long as their job.
//
// An encoded record consists of its total length, the CRC-32 of its body, and the body, which is an encoded
// mobulav1.Will. The length and the checksum have four bytes each, in big-endian order. The record is cut into pieces,
// and each piece is one entry of the control plane's lineage table. The keys are hashes, so the pieces are spread over
// all shards.

const (
	headerSize = 8
	// pieceSize is the most that one entry of the lineage table holds.
	pieceSize = 4 << 10
	// BatchPieces is the number of pieces that are written with one command or read with one call. They have at most 1
	// MiB.
	BatchPieces = 256
	// encodedMax is the length of the longest record.
	encodedMax = pieceSize * BatchPieces
)

// Key names the records of one node.
type Key struct {
	// Owner writes the records. The nodes that hold its objects read them if it is lost.
	Owner id.Node
}

// Claim returns the key of the entry that names the new owner of one of the node's objects. The first node that writes
// the entry wins. For a task that runs again, the object is the task's first result.
func (k Key) Claim(oid id.Object) []byte { return k.piece(oid, claimIndex) }

// claimIndex is an index that no piece has.
const claimIndex = -1

// Pieces yields the key and the bytes of each piece of an object's encoded record.
func (k Key) Pieces(oid id.Object, encoded []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, piece []byte) bool) {
		i := 0
		for piece := range slices.Chunk(encoded, pieceSize) {
			if !yield(k.piece(oid, i), piece) {
				return
			}
			i++
		}
	}
}

// piece returns the key of one piece in the lineage table.
func (k Key) piece(oid id.Object, index int) []byte {
	sum := sha256.Sum256(binary.BigEndian.AppendUint32(slices.Concat(k.Owner[:], oid[:]), uint32(index)))
	return sum[:id.TaskSize]
}

// TemplateID returns the id under which the record of a template is stored. templateKey identifies the template within
// its job.
func TemplateID(job id.Job, templateKey string) id.Object {
	sum := sha256.Sum256(append(job[:], templateKey...))
	return id.Object(sum[:id.ObjectSize])
}

// FullBudgetID returns the id of the record by which an owner says that a job's budget has refused some records.
func FullBudgetID(job id.Job) id.Object { return TemplateID(job, "\x00full budget") }

// Encode returns the stored form of a record.
func Encode(m *mobulav1.Will) []byte {
	body, err := m.MarshalVT()
	if err != nil {
		panic("invariant: a lineage record can be encoded: " + err.Error())
	}
	encoded := binary.BigEndian.AppendUint32(make([]byte, 0, headerSize+len(body)), uint32(headerSize+len(body)))
	return append(binary.BigEndian.AppendUint32(encoded, crc32.ChecksumIEEE(body)), body...)
}

// Decode is the inverse of Encode. It returns nil if the record is malformed or incomplete. A record is incomplete if
// its owner was lost while it wrote or deleted the pieces.
func Decode(encoded []byte) *mobulav1.Will {
	if len(encoded) < headerSize || encodedLength(encoded) != len(encoded) {
		return nil
	}
	m, body := new(mobulav1.Will), encoded[headerSize:]
	if binary.BigEndian.Uint32(encoded[4:]) != crc32.ChecksumIEEE(body) || m.UnmarshalVT(body) != nil {
		return nil
	}
	if len(m.GetNeeds())%id.ObjectSize != 0 || len(m.GetSubmit()) > 0 && len(m.GetNeeds()) == 0 {
		return nil
	}
	return m
}

// encodedLength returns the length of the record that starts with prefix, or 0 if prefix has no valid header.
func encodedLength(prefix []byte) int {
	if len(prefix) < headerSize || binary.BigEndian.Uint32(prefix) > encodedMax {
		return 0
	}
	return int(binary.BigEndian.Uint32(prefix))
}

// Loaded holds the records that Load has read, by object. The entry of an object without a valid record is nil.
type Loaded map[id.Object]*mobulav1.Will

// Fetch reads pieces from the lineage table. It returns one element for each key, which is empty if the piece does not
// exist.
type Fetch func(keys [][]byte) ([][]byte, error)

// Load reads the records of the wanted objects, and all records that those depend on.
func Load(k Key, wanted []id.Object, fetch Fetch) (Loaded, error) {
	records := make(Loaded, len(wanted))
	for _, oid := range wanted {
		records[oid] = nil
	}
	for len(wanted) > 0 {
		encoded, err := loadEncoded(k, wanted, fetch)
		if err != nil {
			return nil, err
		}
		var next []id.Object
		for i, oid := range wanted {
			records[oid] = Decode(encoded[i])
			for need := range slices.Chunk(records[oid].GetNeeds(), id.ObjectSize) {
				if _, known := records[id.Object(need)]; !known {
					records[id.Object(need)] = nil
					next = append(next, id.Object(need))
				}
			}
		}
		wanted = next
	}
	return records, nil
}

// loadEncoded reads the first piece of each record, which holds the length, and then the remaining pieces.
func loadEncoded(k Key, objects []id.Object, fetch Fetch) ([][]byte, error) {
	var firstKeys, otherKeys [][]byte
	for _, oid := range objects {
		firstKeys = append(firstKeys, k.piece(oid, 0))
	}
	encoded, err := fetch(firstKeys)
	if err != nil {
		return nil, err
	}
	var recordOf []int // for each of otherKeys, an index into objects
	for i, oid := range objects {
		encoded[i] = slices.Clip(encoded[i]) // Appending must not overwrite the caller's memory.
		for index := 1; index*pieceSize < encodedLength(encoded[i]); index++ {
			otherKeys, recordOf = append(otherKeys, k.piece(oid, index)), append(recordOf, i)
		}
	}
	pieces, err := fetch(otherKeys)
	for i, piece := range pieces {
		encoded[recordOf[i]] = append(encoded[recordOf[i]], piece...)
	}
	return encoded, err
}

// Actors yields the id and the template of each actor that has a record, in the order of the ids.
func (l Loaded) Actors() iter.Seq2[id.Actor, *mobulav1.Template] {
	return func(yield func(id.Actor, *mobulav1.Template) bool) {
		for _, oid := range sortedIDs(maps.Keys(l)) {
			if m := l.template(l[oid]); m.GetKind() == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR &&
				!yield(oid.Task(), m) {
				return
			}
		}
	}
}

// IsActor reports whether an object has the record of an actor.
func (l Loaded) IsActor(oid id.Object) bool {
	return l.template(l[oid]).GetKind() == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR
}

// template returns a new copy of the template of a task's record. It returns nil for other records, and if the template
// is missing.
func (l Loaded) template(r *mobulav1.Will) *mobulav1.Template {
	if len(r.GetSubmit()) == 0 {
		return nil
	}
	m, encoded := new(mobulav1.Template), l[id.Object(r.GetNeeds()[:id.ObjectSize])].GetTemplate()
	if len(encoded) == 0 || m.UnmarshalVT(encoded) != nil {
		return nil
	}
	return m
}

func compareIDs(a, b id.Object) int { return bytes.Compare(a[:], b[:]) }

func sortedIDs(ids iter.Seq[id.Object]) []id.Object {
	sorted := slices.Collect(ids)
	slices.SortFunc(sorted, compareIDs)
	return sorted
}

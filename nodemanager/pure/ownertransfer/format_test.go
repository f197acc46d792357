package ownertransfer

import (
	"bytes"
	"encoding/hex"
	"errors"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

var testKey = Key{Owner: id.Node{2}}

// Nodes of different versions read each other's records, so the bytes in this test must never change.
func TestTheStoredFormatIsFixed(t *testing.T) {
	t.Parallel()
	oid := id.Object{4}
	for want, m := range map[string]*mobulav1.Will{
		"0000000fb284beaa0a0576616c7565":       {Value: []byte("value")},
		"000000129a9c1ba51a0874656d706c617465": {Template: []byte("template")},
		"0000002449c7d17012047370656322140400000000000000000000000000000000000000": {
			Submit: []byte("spec"), Needs: oid[:],
		},
		"00000024efb71ad5321a0a02180212140400000000000000000000000000000000000000": {
			Owners: []*mobulav1.ObjectsAt{{Node: &mobulav1.PeerAddress{Epoch: 2}, ObjectIds: oid[:]}},
		},
	} {
		encoded := Encode(m)
		if got := hex.EncodeToString(encoded); got != want {
			t.Errorf("%v is encoded as %s, want %s", m, got, want)
		}
		if got := Decode(encoded); !proto.Equal(got, m) {
			t.Errorf("%v is decoded as %v", m, got)
		}
	}
	var keys []string
	var sizes []int
	for key, piece := range testKey.Pieces(oid, make([]byte, 4097)) {
		keys, sizes = append(keys, hex.EncodeToString(key)), append(sizes, len(piece))
	}
	if !slices.Equal(keys, []string{"26ed3105fe437830b5bc94bc67880087", "a6a99573ee1eed13e4ecd71c2d85bb6b"}) ||
		!slices.Equal(sizes, []int{4096, 1}) {
		t.Errorf("the pieces have keys %v and sizes %v", keys, sizes)
	}
	if got := TemplateID(id.Job{}, "key"); hex.EncodeToString(got[:]) != "feb3fd2b37b72e8e58208bd9f5683467f0c7aeb8" {
		t.Errorf("the id of the template is %x", got[:])
	}
}

func TestLoadFollowsDependenciesAndSkipsDamagedRecords(t *testing.T) {
	t.Parallel()
	top, long, incomplete, corrupt, missing := id.Object{1}, id.Object{2}, id.Object{3}, id.Object{4}, id.Object{5}
	value := bytes.Repeat([]byte("x"), 2*pieceSize)
	table := make(map[string][]byte)
	for oid, m := range map[id.Object]*mobulav1.Will{
		top:  {Value: []byte("top"), Needs: slices.Concat(long[:], incomplete[:], corrupt[:], missing[:])},
		long: {Value: value}, incomplete: {Value: value}, corrupt: {Value: value},
	} {
		for key, piece := range testKey.Pieces(oid, Encode(m)) {
			table[string(key)] = piece
		}
	}
	delete(table, string(testKey.piece(incomplete, 1)))
	table[string(testKey.piece(corrupt, 1))][0]++
	records, err := Load(testKey, []id.Object{top}, func(keys [][]byte) (pieces [][]byte, _ error) {
		for _, key := range keys {
			pieces = append(pieces, table[string(key)])
		}
		return pieces, nil
	})
	if err != nil || records[top] == nil || !bytes.Equal(records[long].GetValue(), value) {
		t.Errorf("the intact records were not loaded: %v", err)
	}
	if records[incomplete] != nil || records[corrupt] != nil || records[missing] != nil {
		t.Error("a damaged or missing record was loaded")
	}
	unavailable := errors.New("unavailable")
	if _, err := Load(testKey, []id.Object{top},
		func([][]byte) ([][]byte, error) { return nil, unavailable }); !errors.Is(err, unavailable) {
		t.Errorf("Load returned %v for a fetch that failed", err)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(Encode(&mobulav1.Will{Submit: []byte("spec"), Needs: make([]byte, id.ObjectSize)}))
	f.Add(Encode(&mobulav1.Will{Submit: []byte("spec")}))
	f.Fuzz(func(t *testing.T, encoded []byte) {
		if r := Decode(encoded); r != nil &&
			(Loaded(nil).template(r) != nil || Decode(encoded[:len(encoded)-1]) != nil) {
			t.Errorf("%v has a template that does not exist, or is valid without its last byte", r)
		}
	})
}

package state

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"os"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// storedHashes has, for each version, the hash of the state that the first build with that version has computed from
// testdata/version-N.jsonl. That file has one entry on each line. Never change a file or a hash: add both for a new
// version.
var storedHashes = map[int]string{
	1:  "f83c77e40ad85886c325427d3c9a133ce80b630347f0bbc9679b02ef0f458ba6",
	2:  "5da1c98d5f2fb539223d7fd105a41176298411ed2f3d17c6922fc4cca3dc375c",
	3:  "95edf86ff61374c5753ded78500020b2d6b337d9cd36620506e2d8de0fce9c5b",
	4:  "e053653e29812e7e862044701f760fc2bedffc0862b6b3c2de8895d9cf930ef4",
	5:  "5fe6ca6d4f96c1d2337892d1f3465df6d6cec0ec72d24a2491ddb043954d8ddf",
	6:  "d257db643af92f8782e43d5c9c65c7133687f1a2a67d3e1a7e7a3fee4f7754a2",
	7:  "b7d5fef55dbdd28b266dd80fd83393f3ba379385fd4feb62af99b2b415ee6d30",
	8:  "f4da33b354bf17f5a93aeb4b5822925dbb45164f781c91ea3101cb2d89c8ca96",
	9:  "d2b2480e856f8151459173e23e7c39b668b4a784df774624718f3527acf80592",
	10: "8a8acbe7cd222ee2f47d8bd506efef19f7d977ce96b53923f366b7ad4476674a",
}

func TestStoredEntriesReplayUnderTheRulesOfTheirVersion(t *testing.T) {
	t.Parallel()
	for version := 1; version <= EntryVersion; version++ {
		text, err := os.ReadFile(fmt.Sprintf("testdata/version-%d.jsonl", version))
		if err != nil {
			t.Fatal(err)
		}
		s := New(0, AllSlots())
		for line := range bytes.Lines(text) {
			entry := new(mobulav1.LogEntry)
			if err := protojson.Unmarshal(line, entry); err != nil {
				t.Fatal(err)
			}
			if _, err := s.Apply(entry); err != nil {
				t.Fatal(err)
			}
		}
		if hash := s.View().Hash(); hex.EncodeToString(hash[:]) != storedHashes[version] {
			t.Errorf("the entries of version %d give the hash %x, want %s", version, hash, storedHashes[version])
		}
	}
}

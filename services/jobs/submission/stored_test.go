package submission

import (
	"encoding/json"
	"errors"
	"os"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// A node of commit 70f1692 has written the sample. Never change it.
func TestARecordOfCommit70f1692KeepsEveryField(t *testing.T) {
	t.Parallel()
	sample, err := os.ReadFile("testdata/70f1692.json")
	if err != nil {
		t.Fatal(err)
	}
	r, err := Decode(sample)
	if err != nil || r.ID() != "nightly" || r.Status != Failed || r.ErrorType != CommandError {
		t.Fatalf("got %+v, %v", r, err)
	}
	encoded, err := r.Encode()
	var got, want any
	if err := errors.Join(err, r.Request.Check(), json.Unmarshal(encoded, &got),
		json.Unmarshal(sample, &want)); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

package httpapi

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"
)

// A node of commit 70f1692 has written the sample, and the secrets were discarded. Never change it.
func TestStoredTokensOfCommit70f1692KeepEveryField(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { // Its clock starts in 2000, before the tokens expire.
		path := filepath.Join(t.TempDir(), tokensFile)
		sample, err := os.ReadFile("testdata/tokens-70f1692.json")
		if err := errors.Join(err, os.WriteFile(path, sample, 0o600)); err != nil {
			t.Fatal(err)
		}
		store, err := readTokenFile(path)
		if err != nil {
			t.Fatal(err)
		}
		encoded, err := json.Marshal(store.Tokens)
		var got, want struct{ Tokens []any }
		if err := errors.Join(err, json.Unmarshal(encoded, &got.Tokens), json.Unmarshal(sample, &want)); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(want, got); diff != "" || len(got.Tokens) != 2 {
			t.Errorf("there are %d tokens, want 2:\n%s", len(got.Tokens), diff)
		}
	})
}

package autoscaler

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// An autoscaler of commit 70f1692 has written the sample. Never change it. The test opens no provider, because the pid may belong to any process.
func TestALedgerOfCommit70f1692KeepsEveryField(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, ledgerName), readFile(t, "testdata/instances-70f1692.json"))
	l, err := openLedger(dir, "local")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	launched := time.Date(2026, time.December, 27, 9, 25, 31, 925669065, time.UTC)
	want := []entry{{Name: "mobula-g-deymtsm7", Group: "g", Launched: launched, NodeDir: "/srv/nodes", PID: 195}}
	if diff := cmp.Diff(want, l.entries()); diff != "" {
		t.Error(diff)
	}
}

package autoscaler

import (
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/mobula-dev/mobula/services/autoscaler/decision"
)

// An autoscaler of commit 70f1692 has written the sample. Never change it. The test opens no provider, because the pid
// may belong to any process.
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

func TestALedgerIsRefusedIfItsInstancesMayRunInAnotherCluster(t *testing.T) {
	t.Parallel()
	const own, other, name = "5f1c0a9e7b3d42c68e0f1a2b3c4d5e6f", "00", "mobula-g-deymtsm7"
	for _, c := range []struct {
		sample, cluster, ended, joined string
		force, refused                 bool
	}{
		{sample: "v2", cluster: own},
		{sample: "v2", cluster: other, refused: true},
		{sample: "v2", cluster: other, force: true},
		{sample: "v2", cluster: other, ended: "it has exited"},
		{sample: "70f1692", cluster: own, joined: name},
		{sample: "70f1692", cluster: own, ended: "it has exited"},
		{sample: "70f1692", cluster: other, joined: "mobula-g-other", refused: true},
	} {
		dir, sample := t.TempDir(), readFile(t, "testdata/instances-"+c.sample+".json")
		writeFile(t, filepath.Join(dir, ledgerName), sample)
		l, err := openLedger(dir, "local")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
		o := decision.Observation{
			Instances: []decision.Instance{{Name: name, Ended: c.ended}}, Nodes: []decision.Node{{Instance: c.joined}},
		}
		if err := (&launcher{ledger: l}).bind(c.cluster, o, c.force); errors.Is(err, errOtherCluster) != c.refused {
			t.Errorf("%+v: the error is %v", c, err)
		}
		stored := &ledger{dir: dir}
		if err := stored.read("local"); err != nil || (stored.cluster() == c.cluster) == c.refused ||
			len(stored.entries()) != 1 {
			t.Errorf("%+v: the file has %+v, %v", c, stored.stored, err)
		}
	}
}

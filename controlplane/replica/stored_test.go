package replica

import (
	"archive/zip"
	"bytes"
	"cmp"
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/keyspace"
)

// testdata/README.md describes the samples.

// allRecords returns the records of every table.
func (r *rig) allRecords(m *machine) (records []*mobulav1.Record) {
	r.t.Helper()
	for table := mobulav1.Table_TABLE_NODES; table <= mobulav1.Table_TABLE_CHECKPOINTS; table++ {
		req := &mobulav1.ListRecordsRequest{Prefix: &mobulav1.RecordKey{Table: table}}
		for more := true; more; more = len(req.GetPageToken()) > 0 {
			page, err := m.control().ListRecords(r.t.Context(), req)
			r.must(err)
			records, req.PageToken = append(records, page.GetRecords()...), page.GetNextPageToken()
		}
	}
	return records
}

// wantSampleRecords compares every field of every record with what the version that wrote the samples has read from
// them.
func (r *rig) wantSampleRecords(m *machine, sample string, adjust ...func(got, want *mobulav1.Record)) {
	r.t.Helper()
	text, err := os.ReadFile("testdata/" + sample + ".json")
	r.must(err)
	want := new(mobulav1.ListRecordsResponse)
	r.must(protojson.Unmarshal(text, want))
	got := r.allRecords(m)
	want.Records = r.convertedGroups(want.GetRecords(), got)
	if len(got) != len(want.GetRecords()) {
		r.t.Fatalf("there are %d records, want %d: %v", len(got), len(want.GetRecords()), got)
	}
	for i, record := range want.GetRecords() {
		got[i] = proto.CloneOf(got[i])
		for _, f := range adjust {
			f(got[i], record)
		}
		if !proto.Equal(got[i], record) {
			r.t.Errorf("record %d is\n%v\nwant\n%v", i, got[i], record)
		}
	}
	if shards := r.servers(m).GetShards(); shards != 2 {
		r.t.Errorf("there are %d shards, want 2", shards)
	}
}

// convertedGroups replaces the keys of placement groups in a sample's records by the records of the same groups in got.
func (r *rig) convertedGroups(sample, got []*mobulav1.Record) (want []*mobulav1.Record) {
	r.t.Helper()
	var groups []*mobulav1.Record
	for _, record := range sample {
		switch record.GetKey().GetNamespace() {
		case keyspace.GroupNames:
		case keyspace.DetachedGroups:
			old := new(mobulav1.DetachedGroup)
			r.must(old.UnmarshalVT(record.GetKey().GetValue()))
			i := slices.IndexFunc(got, func(record *mobulav1.Record) bool {
				g, request := record.GetGroup(), new(mobulav1.CreatePlacementGroup)
				return request.UnmarshalVT(g.GetRequest()) == nil && proto.Equal(request, old.GetRequest()) &&
					g.GetDetached() && !g.GetRemoved() &&
					g.GetNamespace() == old.GetNamespace() && g.GetName() == request.GetName()
			})
			if i < 0 {
				r.t.Fatalf("the group %v has no record", old)
			}
			groups = append(groups, got[i])
		default:
			want = append(want, record)
		}
	}
	return append(want, groups...)
}

// wantSampleUsable checks that the server takes writes, and that they survive a restart together with the sample's
// keys.
func (r *rig) wantSampleUsable(m *machine) {
	r.t.Helper()
	r.apply(m, put("new", "value"))
	r.kill(m)
	r.start(m)
	r.wantKey(m, "new", "value")
	for key, want := range map[[2]string]string{
		{"shop", "model"}:   "version 2",
		{"shop", "bytes"}:   "\x00\x01\x02\xfe\xff",
		{"shop", "größe/表"}: strings.Repeat("0123456789", 30),
		{"office", "model"}: "of another namespace",
	} {
		record, err := get(r.t.Context(), m,
			&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_KEYS, Namespace: key[0], Name: key[1]})
		if got := string(record.GetKey().GetValue()); err != nil || got != want {
			r.t.Errorf("key %q has the value %q, %v; want %q", key, got, err, want)
		}
	}
}

func TestStoredDirectoryOfFormat2HasAllItsRecords(t *testing.T) {
	t.Parallel()
	for _, sample := range []string{"format-2", "70f1692"} {
		t.Run(sample, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				m := r.machine()
				stored, err := zip.OpenReader("testdata/" + sample + ".zip")
				r.must(err)
				control, err := fs.Sub(stored, "control")
				r.must(err)
				r.must(errors.Join(os.CopyFS(m.dir, control), stored.Close()))
				r.start(m)
				r.wantSampleRecords(m, sample)
				r.wantSampleUsable(m)
			})
		})
	}
}

func TestStoredBackupHasAllItsRecords(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		m := r.machine()
		backup, err := os.ReadFile("testdata/format-2.backup")
		r.must(err)
		info, err := RestoreWithDetached(m.dir, t.TempDir(), bytes.NewReader(backup))
		r.must(err)
		if got, want := info.String(),
			"backup of 2026-12-25T21:03:02Z (shards: 2, nodes: 2, jobs: 5, actors: 3, names: 1, keys: 5)"; got != want {
			t.Errorf("the backup is described as %q, want %q", got, want)
		}
		r.start(m)
		r.wantSampleRecords(m, "format-2", withoutEnd)
		r.wantLive(m, mobulav1.Table_TABLE_NODES, 0)
		r.wantLive(m, mobulav1.Table_TABLE_ACTORS, 0)
		r.wantSampleUsable(m)
	})
}

// withoutEnd leaves out of the comparison how a node, job or actor has ended if it was alive in the sample, because a
// restore ends it.
func withoutEnd(got, want *mobulav1.Record) {
	if g, w := got.GetNode(), want.GetNode(); g != nil && w.GetEndedRevision() == 0 {
		g.Status, g.Cause, g.EndedUnixNs, g.EndedRevision = w.GetStatus(), w.GetCause(), 0, 0
	}
	if g, w := got.GetJob(), want.GetJob(); g != nil && w.GetEndedRevision() == 0 {
		g.Status, g.Cause, g.EndedUnixNs, g.EndedRevision = w.GetStatus(), w.GetCause(), 0, 0
	}
	if g, w := cmp.Or(got.GetActor(), got.GetName().GetActor()),
		cmp.Or(want.GetActor(), want.GetName().GetActor()); g != nil && w.GetEndedRevision() == 0 {
		g.Status, g.Cause, g.EndedUnixNs, g.EndedRevision = w.GetStatus(), w.GetCause(), 0, 0
	}
}

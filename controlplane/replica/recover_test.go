package replica

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mobula-dev/mobula/controlplane/shard"
	serversv1 "github.com/mobula-dev/mobula/gen/mobula/servers/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

func TestRecoveryReportsWhatIsLost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		all := r.cluster(3, 2)
		survivor := all[2]
		r.apply(all[0], append(work(20), put("k", "kept"))...)
		r.converge()
		if _, err := Recover(survivor.dir, false); !errors.As(err, new(*shard.LockedError)) {
			t.Errorf("recover a server that runs: %v", err)
		}
		last := survivor.process().logged()[0]
		survivor.process().hanging.Store(true)
		r.apply(all[0], put("k", "lost"))
		lostVersion := r.apply(all[0], put("k", "lost too"))[0].GetVersion()
		time.Sleep(time.Second)
		r.kill(all...)

		for _, dry := range []bool{true, false} {
			report, err := Recover(survivor.dir, dry)
			r.must(err)
			for _, want := range []string{
				"actors: 20", fmt.Sprintf("Lost: entries %d to %d,", last+1, last+2), "No longer servers: a:1, b:1.",
			} {
				if !strings.Contains(report.String(), want) || dry != (report.OldDirectory == "") {
					t.Errorf("want %q in:\n%v", want, report)
				}
			}
		}
		r.must(os.Rename(survivor.dir, survivor.dir+readySuffix)) // As if it had been cut off before its last step.
		r.must(r.open(all[0]))
		r.start(survivor)
		r.wantKey(survivor, "k", "kept")
		if version := r.apply(survivor, put("k", "new"))[0].GetVersion(); version <= lostVersion {
			t.Errorf("version %d was given before", version)
		}
		r.kill(all[0])
		for _, m := range all[:2] {
			r.wantRefused(m, ErrRemoved)
			r.rejoin(m)
		}
		r.wantLive(all[0], mobulav1.Table_TABLE_ACTORS, 20)
		if list := r.servers(all[1]); list.GetShards() != 2 || len(list.GetServers()) != 3 {
			t.Errorf("servers: %v", list)
		}
	})
}

func TestRecoveryReportsWhatWasNeverAcknowledged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		all := r.cluster(3, 1)
		r.apply(all[0], put("k", "acknowledged"))
		r.kill(all[1:]...)
		if _, err := all[0].control().ApplyCommands(t.Context(), r.batch(put("k", "doubtful"))); err == nil ||
			notExecuted(err) {
			t.Errorf("write without a majority: %v", err)
		}
		r.kill(all[0])
		report, err := Recover(all[0].dir, false)
		r.must(err)
		if s := report.Shards[0]; s.Committed != s.Last-1 || s.Lost != 0 {
			t.Errorf("report:\n%v", report)
		}
		r.start(all[0])
		r.wantKey(all[0], "k", "doubtful")
	})
}

func TestBackupIsRestored(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		all := r.cluster(2, 3)
		r.apply(all[0], append(work(20), put("k", "v"))...)
		pieces := newStream[serversv1.BackupResponse](t.Context())
		r.must(all[1].admin().Backup(nil, pieces))
		var fresh []byte
		for len(pieces.sent) > 0 {
			fresh = append(fresh, (<-pieces.sent).GetData()...)
		}
		if _, err := Restore(all[0].dir, t.TempDir(), bytes.NewReader(fresh)); err == nil {
			t.Error("restored over a directory in use")
		}
		for _, backup := range [][]byte{fresh, storedBackup(t)} {
			m := r.machine()
			m.join = nil
			info, err := Restore(m.dir, t.TempDir(), bytes.NewReader(backup))
			r.must(err)
			r.start(m)
			r.wantKey(m, "k", "v")
			for _, table := range []mobulav1.Table{
				mobulav1.Table_TABLE_NODES, mobulav1.Table_TABLE_JOBS, mobulav1.Table_TABLE_ACTORS,
			} {
				r.wantLive(m, table, 0)
			}
			if list := r.servers(m); list.GetShards() != 3 || len(list.GetServers()) != 1 ||
				info.Contents.Actors != 20 {
				t.Errorf("%v gives %v", info, list)
			}
		}
	})
}

// storedBackup is one that the first version with backups has written.
func storedBackup(tb testing.TB) []byte {
	tb.Helper()
	data, err := os.ReadFile("testdata/version-1.backup")
	if err != nil {
		tb.Fatal(err)
	}
	return data
}

func TestDamagedBackupIsRefused(t *testing.T) {
	t.Parallel()
	wantDamageFound(t, storedBackup(t), func(at int) int { return 1 + at/20 })
}

// wantDamageFound changes a backup, and cuts it off, at some of its bytes.
func wantDamageFound(t *testing.T, whole []byte, step func(at int) int) {
	t.Helper()
	for at := 0; at < len(whole); at += step(at) {
		flipped := bytes.Clone(whole)
		flipped[at] ^= 1
		for _, backup := range [][]byte{flipped, whole[:at]} {
			if info, err := CheckBackup(bytes.NewReader(backup)); err == nil {
				t.Errorf("damage at byte %d: %v", at, info)
			}
		}
	}
}

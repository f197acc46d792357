package jobs

import (
	"archive/zip"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode/utf8"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/keystore"
	"github.com/mobula-dev/mobula/services/jobs/submission"
	"github.com/mobula-dev/mobula/tests/framework/directcontrol"
)

// The tests with real nodes and entrypoints are in clients/python/tests/submissions/test_submissions.py.

// newService returns a service that runs nothing, in the second epoch of the node "aa".
func newService(t *testing.T) (*service, *directcontrol.Client) {
	t.Helper()
	control := directcontrol.New(t)
	s := &service{store: newStore(control), self: submission.Owner{Node: "aa", Epoch: 2}, runs: map[string]*run{}}
	s.host.Control, s.running, s.storedPackages = control, t.Context(), newStoredPackages(control)
	return s, control
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func recordOf(id string, owner submission.Owner) submission.Record {
	return submission.New(submission.Request{SubmissionID: id}, "uid of "+id, owner, 1)
}

func TestACreationWhoseAnswerIsLostDoesNotCollideWithItself(t *testing.T) {
	t.Parallel()
	s, control := newService(t)
	control.LostAnswers.Store(2)
	must(t, s.store.create(t.Context(), recordOf("a", s.self)))
	if err := s.store.create(t.Context(), recordOf("a", s.self)); !errors.Is(err, errExists) {
		t.Errorf("the second creation: %v", err)
	}
}

func TestConcurrentEventsAreAllApplied(t *testing.T) {
	t.Parallel()
	s, _ := newService(t)
	for i := range 20 {
		record := recordOf(fmt.Sprint(i), s.self)
		must(t, s.store.create(t.Context(), record))
		var writers sync.WaitGroup
		for _, e := range []submission.Event{
			submission.Started{}, submission.StopRequested{}, submission.DriverConnected{},
		} {
			writers.Go(func() {
				if _, err := s.store.update(t.Context(), record, e); err != nil {
					t.Error(err)
				}
			})
		}
		writers.Wait()
		if got, err := s.store.get(t.Context(), record.ID()); err != nil || got.Status != submission.Running ||
			!got.StopRequested || got.Driver == nil {
			t.Fatalf("%+v, %v", got, err)
		}
	}
}

func TestAnEventDoesNotReachALaterSubmissionWithTheSameID(t *testing.T) {
	t.Parallel()
	s, _ := newService(t)
	earlier := recordOf("a", s.self)
	must(t, s.store.create(t.Context(), earlier))
	earlier.UID = "another"
	if _, err := s.store.update(t.Context(), earlier, submission.StopRequested{}); !errors.Is(err, errNotFound) {
		t.Errorf("got %v", err)
	}
}

func TestOnlySubmissionsWithALostOwnerFail(t *testing.T) {
	t.Parallel()
	s, _ := newService(t)
	live, dead := &mobulav1.NodeRef{NodeId: bytes.Repeat([]byte{1}, 16), Epoch: 2},
		&mobulav1.NodeRef{NodeId: bytes.Repeat([]byte{2}, 16), Epoch: 1}
	_, err := s.store.keys.Apply(t.Context(),
		&mobulav1.Command{Kind: &mobulav1.Command_RegisterNode{RegisterNode: &mobulav1.RegisterNode{Ref: live}}},
		&mobulav1.Command{Kind: &mobulav1.Command_RegisterNode{RegisterNode: &mobulav1.RegisterNode{Ref: dead}}},
		&mobulav1.Command{
			Kind: &mobulav1.Command_MarkNodeDead{
				MarkNodeDead: &mobulav1.MarkNodeDead{
					Ref: dead, Cause: &mobulav1.Cause{Kind: mobulav1.CauseKind_CAUSE_KIND_CRASHED},
				},
			},
		})
	must(t, err)
	for id, owner := range map[string]submission.Owner{
		"PENDING here":      s.self,
		"PENDING elsewhere": ownerOf(live),
		"PENDING in an epoch that is about to register": {Node: ownerOf(live).Node, Epoch: 3},
		"FAILED here without a run":                     s.self,
		"FAILED in an earlier epoch":                    {Node: "aa", Epoch: 1},
		"FAILED on a dead node":                         ownerOf(dead),
		"FAILED on a node that has restarted":           {Node: ownerOf(live).Node, Epoch: 1},
		"FAILED on a forgotten node":                    {Node: "bb", Epoch: 1},
	} {
		must(t, s.store.create(t.Context(), recordOf(id, owner)))
	}
	s.runs["uid of PENDING here"] = new(run)
	all, err := s.list(t.Context())
	if err != nil || len(all) != 8 {
		t.Fatalf("%d records, %v", len(all), err)
	}
	for _, r := range all {
		if !strings.HasPrefix(r.ID(), string(r.Status)) {
			t.Errorf("%q is %s", r.ID(), r.Status)
		}
	}
}

func TestTheNumberOfRecordsIsBounded(t *testing.T) {
	t.Parallel()
	s, _ := newService(t)
	for i := range finishedMax + 2 {
		record, _ := recordOf(fmt.Sprint(i), s.self).Apply(submission.Exited{})
		must(t, s.store.create(t.Context(), record))
	}
	must(t, s.prune(t.Context()))
	left, err := s.store.revisions(t.Context())
	if err != nil || len(left) != finishedMax || left["0"] != 0 || left["1"] != 0 {
		t.Errorf("%d records are left, %v", len(left), err)
	}
	for i := range unfinishedMax {
		s.runs[fmt.Sprint(i)] = new(run)
	}
	if err := s.submit(submission.Request{SubmissionID: "one more"}); !errors.Is(err, errBusy) {
		t.Errorf("got %v", err)
	}
}

func TestAFormerOwnerWithAnOldRecordLeavesTheTokenOfARunningAttempt(t *testing.T) {
	t.Parallel()
	s, _ := newService(t) // It has no tokens, so a revocation would panic.
	placed := submission.Placed{Supervisor: submission.Supervisor{Token: "token"}}
	old, _ := submission.New(submission.Request{SubmissionID: "a", CPUs: 1}, "UID", s.self, 1).Apply(placed)
	if failed, err := s.failIfLost(t.Context(), submission.Stored{Record: old}, nil); failed || err != nil {
		t.Errorf("got %v, %v", failed, err)
	}
}

type memoryLog struct{ strings.Builder }

func (*memoryLog) Close() error { return nil }

func TestTheLastLinesAreBoundedText(t *testing.T) {
	t.Parallel()
	w := newLogWriter(new(memoryLog))
	w.write([]byte(strings.Repeat("€", lastBytesMax)))
	if last := w.lastLines(); !utf8.ValidString(last) || len(last) != lastBytesMax/3*3 {
		t.Errorf("the last lines have %d bytes", len(last))
	}
}

func TestAPackageExpiresUnlessItIsRenewed(t *testing.T) {
	t.Parallel()
	var empty bytes.Buffer
	must(t, zip.NewWriter(&empty).Close())
	p := newPackageStore(filepath.Join(t.TempDir(), "packages"))
	for _, name := range []string{"old.zip", "renewed.zip"} {
		must(t, p.put(name, bytes.NewReader(empty.Bytes())))
	}
	for _, name := range []string{"old.zip", "renewed.zip"} {
		must(t, os.Chtimes(filepath.Join(p.dir, name), time.Time{}, time.Now().Add(-packageLifetime-time.Minute)))
	}
	p.renew("renewed.zip")
	if err := p.put("bad.zip", strings.NewReader("text")); !errors.Is(err, errBadPackage) {
		t.Errorf("got %v", err)
	}
	if left, err := os.ReadDir(p.dir); err != nil || len(left) != 1 || left[0].Name() != "renewed.zip" {
		t.Errorf("%v are left, %v", left, err)
	}
}

func TestAStoredPackageStaysWhileARecordNeedsIt(t *testing.T) {
	t.Parallel()
	s, _ := newService(t)
	p, ctx, content := s.storedPackages, t.Context(), strings.Repeat("abc", storedPartBytes)
	digest := fmt.Sprintf("%x", sha256.Sum256([]byte(content)))
	list := func() []*mobulav1.KeyRecord {
		keys, err := p.keys.Versions(ctx, "")
		must(t, err)
		return keys
	}
	must(t, p.put(ctx, digest, strings.NewReader(content)))
	before := list()
	must(t, p.collect(ctx, before, []submission.Stored{
		{Packages: map[string]string{"a.zip": digest}},
	}))
	// A submission arrives during a sweep. Its package is not written again.
	must(t, p.put(ctx, digest, strings.NewReader("")))
	must(t, p.collect(ctx, before, nil))
	var got strings.Builder
	if err := p.copyTo(ctx, digest, &got); err != nil || got.String() != content {
		t.Fatalf("%d bytes, %v", got.Len(), err)
	}
	if room := storedTotalMax - len(content); p.checkRoom(ctx, "other", room) != nil ||
		!errors.Is(p.checkRoom(ctx, "other", room+1), errStoredFull) {
		t.Errorf("the room is not %d bytes", room)
	}
	_, err := p.keys.Put(ctx, digest+"/1-262144", []byte("damaged"), keystore.Any)
	must(t, err)
	if err := p.copyTo(ctx, digest, io.Discard); !errors.Is(err, errPackageLost) {
		t.Errorf("a damaged package: %v", err)
	}
	if must(t, p.collect(ctx, list(), nil)); len(list()) != 0 {
		t.Errorf("%v are left", list())
	}
}

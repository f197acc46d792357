package jobs

import (
	"archive/zip"
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"pgregory.net/rapid"

	"github.com/mobula-dev/mobula/controlplane"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/services/jobs/submission"
)

// The tests with real nodes and entrypoints are in clients/python/tests/test_submissions.py.

// directControl calls a control plane in this process.
type directControl struct {
	mobulav1.ControlPlaneServiceClient
	server      mobulav1.ControlPlaneServiceServer
	lostAnswers atomic.Int32 // how many further commands are applied and then reported as failed
}

func (c *directControl) RegisterService(_ *grpc.ServiceDesc, service any) {
	if server, ok := service.(mobulav1.ControlPlaneServiceServer); ok {
		c.server = server
	}
}

func (c *directControl) ApplyCommands(ctx context.Context, q *mobulav1.ApplyCommandsRequest, _ ...grpc.CallOption) (*mobulav1.ApplyCommandsResponse, error) {
	answer, err := c.server.ApplyCommands(ctx, q)
	if c.lostAnswers.Add(-1) >= 0 {
		return nil, status.Error(codes.Unavailable, "the answer was lost")
	}
	return answer, err
}

func (c *directControl) GetRecords(ctx context.Context, q *mobulav1.GetRecordsRequest, _ ...grpc.CallOption) (*mobulav1.GetRecordsResponse, error) {
	return c.server.GetRecords(ctx, q)
}

func (c *directControl) ListRecords(ctx context.Context, q *mobulav1.ListRecordsRequest, _ ...grpc.CallOption) (*mobulav1.ListRecordsResponse, error) {
	return c.server.ListRecords(ctx, q)
}

// newService returns a service that runs nothing, in the second epoch of the node "aa".
func newService(t *testing.T) (*service, *directControl) {
	t.Helper()
	plane, err := controlplane.Open(t.Context(), controlplane.Config{InMemory: true, Logger: slog.New(slog.DiscardHandler)})
	must(t, err)
	t.Cleanup(func() { must(t, plane.Close()) })
	control := new(directControl)
	plane.Register(control)
	s := &service{store: newStore(control), self: submission.Owner{Node: "aa", Epoch: 2}, runs: map[string]*run{}}
	s.host.Control = control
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
	control.lostAnswers.Store(2)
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
		for _, e := range []submission.Event{submission.Started{}, submission.StopRequested{}, submission.DriverConnected{}} {
			writers.Go(func() {
				if _, err := s.store.update(t.Context(), record, e); err != nil {
					t.Error(err)
				}
			})
		}
		writers.Wait()
		if got, err := s.store.get(t.Context(), record.ID()); err != nil || got.Status != submission.Running || !got.StopRequested || got.Driver == nil {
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
	live, dead := &mobulav1.NodeRef{NodeId: bytes.Repeat([]byte{1}, 16), Epoch: 2}, &mobulav1.NodeRef{NodeId: bytes.Repeat([]byte{2}, 16), Epoch: 1}
	_, err := s.store.apply(t.Context(),
		&mobulav1.Command{Kind: &mobulav1.Command_RegisterNode{RegisterNode: &mobulav1.RegisterNode{Ref: live}}},
		&mobulav1.Command{Kind: &mobulav1.Command_RegisterNode{RegisterNode: &mobulav1.RegisterNode{Ref: dead}}},
		&mobulav1.Command{Kind: &mobulav1.Command_MarkNodeDead{MarkNodeDead: &mobulav1.MarkNodeDead{Ref: dead, Cause: &mobulav1.Cause{Kind: mobulav1.CauseKind_CAUSE_KIND_CRASHED}}}})
	must(t, err)
	for id, owner := range map[string]submission.Owner{
		"PENDING here": s.self, "PENDING elsewhere": ownerOf(live), "PENDING in an epoch that is about to register": {Node: ownerOf(live).Node, Epoch: 3},
		"FAILED here without a run": s.self, "FAILED in an earlier epoch": {Node: "aa", Epoch: 1}, "FAILED on a dead node": ownerOf(dead),
		"FAILED on a node that has restarted": {Node: ownerOf(live).Node, Epoch: 1}, "FAILED on a forgotten node": {Node: "bb", Epoch: 1},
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

type memoryLog struct{ strings.Builder }

func (*memoryLog) Close() error { return nil }

func TestALogIsTheSameTextHoweverTheOutputIsCut(t *testing.T) {
	t.Parallel()
	const output, want = "\x1e:a é€😀\n\x1e:b\x1e c\xffd\n\xf0", " \x1e:a é€😀\n \x1e:b\x1e c\ufffdd\n\ufffd"
	rapid.Check(t, func(t *rapid.T) {
		var log memoryLog
		w := newLogWriter(&log)
		for rest := output; rest != ""; {
			n := rapid.IntRange(1, len(rest)).Draw(t, "bytes")
			w.write([]byte(rest[:n]))
			rest = rest[n:]
		}
		if err := w.close(); err != nil || log.String() != want {
			t.Fatalf("%q, %v", log.String(), err)
		}
	})
}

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

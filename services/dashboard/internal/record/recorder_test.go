package record

import (
	"context"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/services/dashboard/internal/gateway"
	"github.com/mobula-dev/mobula/services/dashboard/internal/gateway/gatewaytest"
)

// fakeCluster has jobs, and answers all other requests with its function.
type fakeCluster struct {
	mu       sync.Mutex
	jobs     []*mobulav1.JobInfo // newest first
	captures int
	answer   func(request proto.Message) (proto.Message, error)
}

func (c *fakeCluster) source() Source {
	return Source{Version: "test", Gateway: gateway.New(gatewaytest.Node(func(
		_ context.Context, request proto.Message,
	) (proto.Message, error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		switch r := request.(type) {
		case *mobulav1.ListJobsRequest:
			return proto.Clone(&mobulav1.ListJobsResponse{Jobs: first(c.jobs, int(r.GetLimit()))}), nil
		case *mobulav1.GetProgressRequest:
			c.captures++
		}
		if c.answer == nil {
			return nil, nil
		}
		return c.answer(request)
	}))}
}

func (c *fakeCluster) start() *mobulav1.JobInfo {
	c.mu.Lock()
	defer c.mu.Unlock()
	jobID := id.Job{1, byte(len(c.jobs))}
	job := &mobulav1.JobInfo{
		Record: &mobulav1.JobRecord{
			JobId: jobID[:], Status: mobulav1.JobStatus_JOB_STATUS_RUNNING, StartedUnixNs: time.Now().UnixNano(),
		},
	}
	c.jobs = slices.Insert(c.jobs, 0, job)
	return job
}

func (c *fakeCluster) finish(job *mobulav1.JobInfo) *mobulav1.JobInfo {
	c.mu.Lock()
	defer c.mu.Unlock()
	job.Record.Status, job.Record.EndedUnixNs = mobulav1.JobStatus_JOB_STATUS_SUCCEEDED, time.Now().UnixNano()
	return job
}

func (c *fakeCluster) takeCaptures() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.captures
	c.captures = 0
	return n
}

func (c *fakeCluster) capture(t *testing.T, job *mobulav1.JobInfo, previous *Record) (*Record, string) {
	t.Helper()
	r, err := c.source().Capture(t.Context(), job, previous)
	if err != nil {
		t.Fatal(err)
	}
	var stored strings.Builder
	if err := r.Write(&stored); err != nil {
		t.Fatal(err)
	}
	return mustRead(t, stored.String()), stored.String()
}

func startRecorder(t *testing.T, c *fakeCluster, dir Dir) *Recorder {
	t.Helper()
	r, err := Start(c.source(), dir, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// wantRecord checks whether a job's record is "missing", "running" or "complete".
func wantRecord(t *testing.T, dir Dir, job *mobulav1.JobInfo, want string) {
	t.Helper()
	synctest.Wait()
	got := "missing"
	if h, err := dir.LoadHeader(JobID(job)); err == nil {
		got = map[bool]string{false: "running", true: "complete"}[h.Complete]
	}
	if got != want {
		t.Errorf("the record of %s is %s, want %s", JobID(job), got, want)
	}
}

func TestJobsAreRecordedAsTheyRun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, dir := new(fakeCluster), Dir(t.TempDir())
		before := c.finish(c.start())
		time.Sleep(time.Second)
		r := startRecorder(t, c, dir)
		long, short := c.start(), c.finish(c.start())
		time.Sleep(lookEvery)
		wantRecord(t, dir, before, "missing")
		wantRecord(t, dir, long, "running")
		wantRecord(t, dir, short, "complete")

		time.Sleep(2 * intervalMax)
		synctest.Wait()
		c.takeCaptures()
		time.Sleep(3 * intervalMax)
		synctest.Wait()
		if n := c.takeCaptures(); n != 3 {
			t.Errorf("%d captures in three intervals", n)
		}

		c.finish(long)
		time.Sleep(lookEvery)
		wantRecord(t, dir, long, "complete")
		last, unfinished := c.finish(c.start()), c.start()
		r.Close()
		wantRecord(t, dir, last, "complete")
		wantRecord(t, dir, unfinished, "running")
	})
}

func TestAJobBehindManyNewerOnesIsRecorded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, dir := new(fakeCluster), Dir(t.TempDir())
		old := c.start()
		for range recentJobs {
			c.finish(c.start())
		}
		time.Sleep(time.Second)
		defer startRecorder(t, c, dir).Close()
		time.Sleep(2 * lookEvery)
		wantRecord(t, dir, old, "running")
		c.finish(old)
		time.Sleep(lookEvery)
		wantRecord(t, dir, old, "complete")
	})
}

func TestRecordingResumesWhenTheDirectoryIsBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, dir := new(fakeCluster), Dir(t.TempDir()+"/history")
		defer startRecorder(t, c, dir).Close()
		if err := os.Remove(string(dir)); err != nil {
			t.Fatal(err)
		}
		job := c.finish(c.start())
		time.Sleep(3 * lookEvery)
		wantRecord(t, dir, job, "missing")
		if err := dir.Create(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(intervalMax)
		wantRecord(t, dir, job, "complete")
	})
}

func TestAFailedCallKeepsItsEarlierAnswer(t *testing.T) {
	t.Parallel()
	c := &fakeCluster{answer: func(request proto.Message) (proto.Message, error) {
		if _, ok := request.(*mobulav1.SearchLogsRequest); ok {
			return &mobulav1.SearchLogsResponse{Lines: []*mobulav1.LogLine{{Text: "last words"}}}, nil
		}
		return nil, nil
	}}
	job := c.start()
	earlier, _ := c.capture(t, job, nil)
	c.answer = func(proto.Message) (proto.Message, error) { return nil, status.Error(codes.Unavailable, "no leader") }
	if r, text := c.capture(t, job, earlier); !strings.Contains(text, "last words") || len(r.Notes) != 1 ||
		!strings.Contains(r.Notes[0], "SearchLogs") {
		t.Errorf("with an earlier record: %s", text)
	}
	if _, text := c.capture(t, job, nil); !strings.Contains(text, `"code":"unavailable"`) {
		t.Errorf("without an earlier record: %s", text)
	}
}

func TestARecordSurvivesTheLossOfTheDriversNode(t *testing.T) {
	t.Parallel()
	var progress *mobulav1.GetProgressResponse
	c := &fakeCluster{answer: func(request proto.Message) (proto.Message, error) {
		if _, ok := request.(*mobulav1.GetProgressRequest); ok {
			return progress, nil
		}
		return nil, nil
	}}
	job := c.start()
	var r *Record
	step := func(submitted uint64, missing int, want string, notes int) {
		t.Helper()
		progress = &mobulav1.GetProgressResponse{
			Jobs:     []*mobulav1.JobProgress{{Total: &mobulav1.FunctionProgress{Submitted: submitted}}},
			Coverage: &mobulav1.Coverage{Missing: slices.Repeat([]*mobulav1.MissingNode{{}}, missing)},
		}
		var text string
		r, text = c.capture(t, job, r)
		if !strings.Contains(text, `"submitted":"`+want+`"`) || len(r.Notes) != notes ||
			strings.Count(text, "JOB_STATUS_SUCCEEDED") != map[bool]int{true: 2}[Finished(job)] {
			t.Errorf("with %d tasks and %d missing nodes: %s", submitted, missing, text)
		}
	}
	step(9, 0, "9", 0)
	step(7, 0, "7", 0) // The job has lost a node and runs on.
	step(2, 1, "7", 1)
	c.finish(job)
	step(2, 0, "7", 1)
}

func TestTheFinalRecordSaysWhatWasStuck(t *testing.T) {
	t.Parallel()
	c := &fakeCluster{answer: func(request proto.Message) (proto.Message, error) {
		if _, ok := request.(*mobulav1.GetWaitingRequest); ok {
			return &mobulav1.GetWaitingResponse{Groups: []*mobulav1.WaitingGroup{
				{Function: "train", Reason: mobulav1.WaitReason_WAIT_REASON_INFEASIBLE, Detail: "short of GPU"},
				{Function: "load", Reason: mobulav1.WaitReason_WAIT_REASON_RESOURCES},
			}}, nil
		}
		return nil, nil
	}}
	job := c.start()
	running, _ := c.capture(t, job, nil)
	c.answer = nil
	if r, _ := c.capture(t, c.finish(job), running); len(r.Notes) != 1 ||
		!strings.HasSuffix(r.Notes[0], "no node could run train (short of GPU).") {
		t.Errorf("the notes are %q", r.Notes)
	}
}

func TestARecordHasNoUsageFromAfterTheJob(t *testing.T) {
	t.Parallel()
	c := new(fakeCluster)
	job := c.finish(c.start())
	ended := float64(job.GetRecord().GetEndedUnixNs() / 1e9)
	c.answer = func(request proto.Message) (proto.Message, error) {
		if _, ok := request.(*mobulav1.GetUsageRequest); ok {
			return &mobulav1.GetUsageResponse{
				Nodes: []*mobulav1.NodeUsage{{UnixS: []float64{ended, ended + 60}, CpusUsed: []float64{1.5, 2.5}}},
			}, nil
		}
		return nil, nil
	}
	if _, text := c.capture(t, job, nil); !strings.Contains(text, `"cpusUsed":[1.5]`) {
		t.Errorf("got %s", text)
	}
}

func TestARecordIsBounded(t *testing.T) {
	t.Parallel()
	c := &fakeCluster{answer: func(request proto.Message) (proto.Message, error) {
		if _, ok := request.(*mobulav1.SearchLogsRequest); ok {
			return &mobulav1.SearchLogsResponse{Cursor: make([]byte, BytesMax/4*3)}, nil
		}
		return nil, nil
	}}
	r, text := c.capture(t, c.start(), nil)
	if len(text) > BytesMax || len(r.Notes) != 1 || !strings.HasSuffix(r.Notes[0], "16 MiB: SearchLogs.") ||
		!strings.Contains(text, "GetUsage") {
		t.Errorf("the record has %d bytes and the notes %q", len(text), r.Notes)
	}
}

func TestAJobThatStopsWithItsNodeIsNotLeftRunning(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := &mobulav1.NodeRef{NodeId: []byte{1}}, &mobulav1.NodeRef{NodeId: []byte{2}}
		c, dir := &fakeCluster{answer: func(request proto.Message) (proto.Message, error) {
			if _, ok := request.(*mobulav1.GetStatusRequest); ok {
				return &mobulav1.GetStatusResponse{
					Node: &mobulav1.NodeInfo{Record: &mobulav1.NodeRecord{Ref: here}},
				}, nil
			}
			return nil, nil
		}}, Dir(t.TempDir())
		own, detached, other := c.start(), c.start(), c.start()
		own.Record.Node, detached.Record.Node, other.Record.Node = here, here, there
		own.Record.Pid, other.Record.Pid = 1, 2
		startRecorder(t, c, dir).Close()
		for job, want := range map[*mobulav1.JobInfo]string{own: "FAILED", detached: "STOPPED", other: "RUNNING"} {
			h, err := dir.LoadHeader(JobID(job))
			if err != nil || !strings.Contains(string(h.Info), want) ||
				h.Complete != (job == own) || len(h.Notes) != 1 {
				t.Errorf("the header is %s, complete %t, %q, %v; want the status %s", h.Info,
					h.Complete, h.Notes, err, want)
			}
		}

		c.finish(other)
		time.Sleep(time.Second)
		defer startRecorder(t, c, dir).Close()
		time.Sleep(lookEvery)
		wantRecord(t, dir, other, "complete")
	})
}

func TestAYoungJobIsRecordedWithoutScanningItsTasks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, dir := &fakeCluster{answer: func(request proto.Message) (proto.Message, error) {
			if _, ok := request.(*mobulav1.GetProgressRequest); ok {
				return &mobulav1.GetProgressResponse{Jobs: []*mobulav1.JobProgress{{}}}, nil
			}
			return nil, nil
		}}, Dir(t.TempDir())
		defer startRecorder(t, c, dir).Close()
		long, short := c.start(), c.start()
		step := func(after time.Duration, job *mobulav1.JobInfo, want bool) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			if r, err := dir.Load(JobID(job)); err != nil ||
				r.response("ListTasks", new(mobulav1.ListTasksResponse)) != want {
				t.Errorf("the record is %+v, %v; want tasks: %t", r, err, want)
			}
		}
		step(lookEvery, short, false)
		c.finish(short)
		step(lookEvery, short, true)
		step(0, long, false)
		step(intervalMax, long, true)
	})
}

package observation_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/observation"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// progress returns the progress of a driver's job, as the world's node reports it for the cluster.
func progress(w *nodetest.World, d *nodetest.Peer) *mobulav1.JobProgress {
	w.T.Helper()
	r, err := w.State().Activity().GetProgress(w.T.Context(),
		&mobulav1.GetProgressRequest{Scope: nodetest.WholeCluster, JobId: d.Welcome.GetJobId()})
	if err != nil || len(r.GetJobs()) != 1 {
		w.T.Fatalf("the progress is %v, %v", r, err)
	}
	return r.GetJobs()[0]
}

// awaitCounts waits until the functions of a job have these counts. Counts of zero are left out.
func awaitCounts(w *nodetest.World, d *nodetest.Peer, want string) {
	w.T.Helper()
	wait.UntilMet(w.T, func() string {
		var rows []string
		for _, f := range progress(w, d).GetFunctions() {
			row := f.GetFunction() + ":"
			for i, count := range []uint64{
				f.GetSubmitted(), f.GetWaiting(), f.GetQueued(), f.GetRunning(), f.GetFinished(),
				f.GetFailed(), f.GetRetries(),
			} {
				if count > 0 {
					row += fmt.Sprintf(" %d %s", count,
						[]string{"tasks", "waiting", "queued", "running", "finished", "failed", "retries"}[i])
				}
			}
			rows = append(rows, row)
		}
		if got := strings.Join(rows, "; "); got != want {
			return fmt.Sprintf("the counts are %q, want %q", got, want)
		}
		return ""
	})
}

// awaitWaiting waits until these groups of tasks wait, and returns the answer.
func awaitWaiting(w *nodetest.World, want ...string) (r *mobulav1.GetWaitingResponse) {
	w.T.Helper()
	wait.UntilMet(w.T, func() string {
		var err error
		if r, err = w.State().Activity().GetWaiting(w.T.Context(),
			&mobulav1.GetWaitingRequest{Scope: nodetest.WholeCluster}); err != nil {
			return err.Error()
		}
		var got []string
		for _, g := range r.GetGroups() {
			got = append(got, fmt.Sprintf("%d %s %s", g.GetCount(), g.GetFunction(),
				strings.TrimPrefix(g.GetReason().String(), "WAIT_REASON_")))
		}
		if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
			return fmt.Sprintf("%q wait, want %q", got, want)
		}
		return ""
	})
	return r
}

func describe(w *nodetest.World, c nodetest.Call) *mobulav1.GetTaskResponse {
	w.T.Helper()
	r, err := w.State().Activity().GetTask(w.T.Context(),
		&mobulav1.GetTaskRequest{Scope: nodetest.WholeCluster, TaskId: c.TaskId})
	if err != nil {
		w.T.Fatal(err)
	}
	return r
}

var retryErrors = nodetest.Options(func(o *mobulav1.Options) {
	o.RetryExceptions, o.MaxRetries, o.RetryDelayNs = true, new(int32(2)), new(int64)
})

func TestTasksAreCountedInEveryStateAndAfterTheirJob(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		f := d.Template(nodetest.AFunction)
		first, second := d.Submit(f), d.Submit(f)
		third := d.Submit(f, nodetest.Refs(first.Object(0), second.Object(0)))
		k := w.Worker()
		e := k.Executes(first)
		awaitCounts(w, d, "f: 3 tasks 1 waiting 1 queued 1 running")
		if r := describe(w, third); len(r.GetInputs()) != 2 || !r.GetInputs()[0].GetPending() ||
			!bytes.Equal(r.GetInputs()[1].GetTaskId(), second.TaskId) {
			t.Errorf("the waiting task is %v", r)
		}
		k.Done(e, "first")
		k.Failed(k.Executes(second))
		d.Results(first, second, third)
		d.Goodbye()
		w.Quiescent()

		awaitCounts(w, d, "f: 3 tasks 1 finished 2 failed")
		p := progress(w, d)
		if g := p.GetFailures(); len(g) != 2 || !bytes.Equal(g[0].GetError().GetTaskId(), second.TaskId) ||
			id.Node(g[0].GetNodeId()) != w.N.ID || !g[1].GetFromArgument() {
			t.Errorf("the failures are %v", g)
		}
		if e := p.GetEdges(); len(e) != 1 || e[0].GetProducer() != "f" || e[0].GetCount() != 2 {
			t.Errorf("the edges are %v", e)
		}
		if r := describe(w, first); len(r.GetConsumers()) != 1 ||
			!bytes.Equal(r.GetConsumers()[0].GetTaskId(), third.TaskId) {
			t.Errorf("the finished task is %v", r)
		}
	})
}

func TestAForwardedTaskThatIsRetriedCountsOnceFromEveryNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenBoth(t)
		d := here.Driver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Only("far"), retryErrors))
		k := there.Worker()
		k.Failed(k.Executes(c))
		k.Executes(c)
		awaitCounts(here, d, "f: 1 tasks 1 running 1 retries")
		k.Crash()
		k = there.Worker()
		k.Done(k.Executes(c), "at last")
		d.Result(c, 0)
		for _, w := range []*nodetest.World{here, there} {
			awaitCounts(w, d, "f: 1 tasks 1 finished 2 retries")
			r := describe(w, c)
			if a := r.GetFailedAttempts(); len(a) != 2 || a[0].GetError() != "the user's error" ||
				r.GetTask().GetAttempt() != 3 || r.GetTask().GetPid() != int32(k.Process.PID()) {
				t.Errorf("the task is %v", r)
			}
			stream, err := w.State().Activity().GetTaskStream(t.Context(),
				&mobulav1.GetTaskStreamRequest{Scope: nodetest.WholeCluster, JobId: d.Welcome.GetJobId()})
			var attempts, failed uint32
			for _, l := range stream.GetLanes() {
				for _, s := range l.GetSpans() {
					attempts, failed = attempts+s.GetCount(), failed+s.GetFailed()
				}
			}
			if err != nil || len(stream.GetLanes()) != 2 || attempts != 3 || failed != 2 {
				t.Errorf("the task stream is %v, %v", stream, err)
			}
		}
		wid := k.Process.Spec.Worker
		listed, err := here.State().ListTasks(t.Context(),
			&mobulav1.ListTasksRequest{Scope: nodetest.WholeCluster, WorkerId: wid[:]})
		if err != nil || len(listed.GetTasks()) != 1 {
			t.Errorf("the tasks of the other node's worker are %v, %v", listed, err)
		}
	})
}

func TestAConstructorThatCrashesCountsOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		made := d.Submit(d.Template(nodetest.AnActor,
			nodetest.Options(func(o *mobulav1.Options) { o.MaxRestarts = new(int32(1)) })))
		k := w.Worker()
		k.Executes(made)
		k.Crash()
		k = w.Worker()
		k.Done(k.Executes(made), "made")
		d.Result(made, 0)
		awaitCounts(w, d, "A: 1 tasks 1 finished 1 retries")
	})
}

func TestWaitingWorkIsGroupedByItsReason(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		f, nowhere := d.Template(nodetest.AFunction), d.Template(nodetest.AFunction, nodetest.Only("nowhere"))
		running := d.Submit(f)
		w.Worker().Executes(running)
		queued := d.Submit(f)
		d.Submit(f)
		waiting := d.Submit(f, nodetest.Refs(queued.Object(0)))
		stuck := d.Submit(nowhere)
		actor := d.Submit(d.Template(nodetest.AnActor, nodetest.Only("nowhere")))
		d.Submit(d.Template(nodetest.AMethod), nodetest.On(actor))
		r := awaitWaiting(w, "2 f RESOURCES", "1 f ARGUMENTS", "1 f INFEASIBLE", "1 A INFEASIBLE", "1 A ACTOR_STARTING")
		if first := r.GetGroups()[0]; first.GetReason() != mobulav1.WaitReason_WAIT_REASON_INFEASIBLE {
			t.Errorf("the first group is %v", first)
		}
		if x := r.GetDemands(); len(x) != 2 || !x[0].GetInfeasible() || x[0].GetCount() != 2 ||
			x[0].GetResources()["nowhere"] != kernel.Unit || x[1].GetInfeasible() || x[1].GetCount() != 2 {
			t.Errorf("the demands are %v", x)
		}
		explained, err := w.State().Explain(t.Context(), &mobulav1.ExplainRequest{Id: waiting.TaskId})
		if s := explained.GetSteps(); err != nil || len(s) != 3 ||
			s[0].GetReason() != mobulav1.WaitReason_WAIT_REASON_ARGUMENTS || s[2].GetDepth() != 2 ||
			s[1].GetReason() != mobulav1.WaitReason_WAIT_REASON_RESOURCES ||
			!bytes.Equal(s[1].GetTaskId(), queued.TaskId) {
			t.Errorf("the explanation is %v, %v", explained, err)
		}
		events, err := w.State().ListEvents(t.Context(),
			&mobulav1.ListEventsRequest{JobId: d.Welcome.GetJobId(), ProblemsOnly: true})
		if e := events.GetEvents(); err != nil || len(e) != 1 ||
			e[0].GetKind() != mobulav1.EventKind_EVENT_KIND_DRIVER_WARNING {
			t.Fatalf("the problems are %v, %v", e, err)
		}
		if later, err := w.State().ListEvents(t.Context(),
			&mobulav1.ListEventsRequest{AfterUnixNs: events.GetEvents()[0].GetUnixNs()}); err != nil ||
			later.GetTotal() != 0 {
			t.Errorf("the later events are %v, %v", later, err)
		}
		d.Cancel(stuck, false)
		d.Cancel(waiting, false)
		awaitWaiting(w, "2 f RESOURCES", "1 A INFEASIBLE", "1 A ACTOR_STARTING")
	})
}

func TestDemandIsFeasibleIfAnotherNodeCouldMeetIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, _ := nodetest.OpenTwo(t)
		d := here.Driver()
		d.Submit(d.Template(nodetest.AFunction, nodetest.Only("nowhere")))
		awaitWaiting(here, "1 f INFEASIBLE")
		joined := nodetest.NodeRecord(id.Node{2})
		joined.GetNode().Resources = []*mobulav1.Quantity{{Name: "nowhere", Units: kernel.Unit}}
		here.Control.Mu.Lock()
		here.Control.Servers = append(here.Control.Servers, joined)
		here.Control.Mu.Unlock()
		if r := awaitWaiting(here, "1 f RESOURCES"); r.GetDemands()[0].GetInfeasible() {
			t.Errorf("the demand is %v", r.GetDemands())
		}
	})
}

func TestADeadlockIsListedWhileItLasts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		parent := d.Submit(d.Template(nodetest.AFunction))
		k := w.Worker()
		e := k.Executes(parent)
		k.Hold(parent.Object(0))
		child := k.Submit(k.Template(nodetest.AFunction), nodetest.Refs(parent.Object(0)),
			func(m *mobulav1.Submit) { m.Parent = e.GetHandle() })
		k.Send(nodetest.Awaiting(e, 0, child.Object(0)))
		d.Warning()
		if got := awaitWaiting(w, "1 f GET", "1 f ARGUMENTS").GetDeadlocks(); len(got) != 1 ||
			len(got[0].GetCycle()) != 2 || !bytes.Equal(got[0].GetCycle()[1].GetTaskId(), child.TaskId) {
			t.Errorf("the deadlocks are %v", got)
		}
		for want, r := range map[id.Task]*mobulav1.ListTasksRequest{
			child.ID: {ParentTaskId: parent.TaskId}, parent.ID: {NodeId: w.N.ID[:]},
		} {
			if listed, err := w.State().ListTasks(t.Context(), r); err != nil || len(listed.GetTasks()) != 1 ||
				id.Task(listed.GetTasks()[0].GetTaskId()) != want {
				t.Errorf("%v lists %v, %v", r, listed, err)
			}
		}
		if listed, err := w.State().ListTasks(t.Context(),
			&mobulav1.ListTasksRequest{NewestFirst: true, Limit: 1}); err != nil ||
			id.Task(listed.GetTasks()[0].GetTaskId()) != child.ID {
			t.Errorf("the newest task is %v, %v", listed, err)
		}
		k.Send(&mobulav1.Unblocked{Handle: e.GetHandle()})
		if got := awaitWaiting(w, "1 f ARGUMENTS").GetDeadlocks(); len(got) != 0 {
			t.Errorf("after the get has returned, the deadlocks are %v", got)
		}
	})
}

func TestTheFirstTaskOfAGroupOfFailuresOutlivesTheHistory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		made := d.Submit(d.Template(nodetest.AnActor))
		k := w.Worker()
		k.Done(k.Executes(made), "made")
		d.Result(made, 0)
		refused := d.Template(nodetest.AFunction,
			nodetest.Options(func(o *mobulav1.Options) { o.NumCpus = new(int64(-1)) }))
		var calls []nodetest.Call
		for range observation.HistoryMax + observation.FailedMax + observation.NotableMax {
			c := d.Submit(refused)
			d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT)
			d.Release(c.Object(0))
			calls = append(calls, c)
		}
		d.Silence()
		awaitCounts(w, d, fmt.Sprintf("A: 1 tasks 1 finished; f: %d tasks %[1]d failed", len(calls)))
		if r := describe(w, made); r.GetTask().GetEndedUnixNs() == 0 {
			t.Errorf("the phases of the constructor are forgotten: %v", r)
		}
		for _, kept := range []nodetest.Call{calls[0], calls[observation.NotableMax]} {
			if r := describe(w, kept); r.GetError().GetKind() != mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT {
				t.Errorf("the task is %v", r)
			}
		}
		if _, err := w.State().Activity().GetTask(t.Context(),
			&mobulav1.GetTaskRequest{TaskId: calls[1].TaskId}); status.Code(err) != codes.NotFound {
			t.Errorf("a forgotten task: %v", err)
		}
		listed, err := w.State().ListTasks(t.Context(),
			&mobulav1.ListTasksRequest{State: mobulav1.TaskState_TASK_STATE_FAILED, Limit: 1})
		if err != nil || listed.GetTotal() != observation.HistoryMax+observation.FailedMax+1 ||
			id.Task(listed.GetTasks()[0].GetTaskId()) != calls[0].ID {
			t.Errorf("the failed tasks are %v, %v", listed, err)
		}
	})
}

func TestUsageIsSampled(t *testing.T) {
	t.Parallel()
	w := nodetest.Open(t)
	d := w.Driver()
	c := d.Submit(d.Template(nodetest.AFunction))
	w.Worker().Executes(c)
	wait.UntilMet(t, func() string {
		r, err := w.State().Activity().GetUsage(t.Context(), &mobulav1.GetUsageRequest{Workers: true})
		if err != nil {
			return err.Error()
		}
		if u := r.GetNodes()[0]; !slices.Contains(u.GetCpusReserved(), 1) || u.GetGpus() != 1 ||
			len(u.GetWorkers()) != 1 || u.GetStoreCapacityBytes() != 64<<20 {
			return fmt.Sprint("the use is ", u)
		}
		return ""
	})
}

func TestInvalidActivityRequestsAreRejected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a, ctx, job, short := nodetest.Open(t).State().Activity(), t.Context(), make([]byte, 16), []byte("short")
		failure := func(_ any, err error) error { return err }
		for name, err := range map[string]error{
			"a short job":     failure(a.GetProgress(ctx, &mobulav1.GetProgressRequest{JobId: short})),
			"a short filter":  failure(a.GetWaiting(ctx, &mobulav1.GetWaitingRequest{JobId: short})),
			"a short task":    failure(a.GetTask(ctx, &mobulav1.GetTaskRequest{TaskId: short})),
			"no job":          failure(a.GetTaskStream(ctx, &mobulav1.GetTaskStreamRequest{})),
			"too many pixels": failure(a.GetTaskStream(ctx, &mobulav1.GetTaskStreamRequest{JobId: job, Pixels: 4001})),
			"a reversed window": failure(a.GetTaskStream(ctx,
				&mobulav1.GetTaskStreamRequest{JobId: job, FromUnixNs: 2, ToUnixNs: 1})),
		} {
			if status.Code(err) != codes.InvalidArgument {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

func TestATaskWhoseLaterResultIsAnErrorCountsAsFailed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Returns(2)))
		k := w.Worker()
		late := errorvalue.Encode(&mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED,
			Message:   "late",
			Execution: mobulav1.Execution_EXECUTION_FAILED,
		})
		k.Send(&mobulav1.Done{Handle: k.Executes(c).GetHandle(), Results: [][]byte{nodetest.Value("first"), late}})
		awaitCounts(w, d, "f: 1 tasks 1 failed")
		if r := describe(w, c); r.GetTask().GetState() != mobulav1.TaskState_TASK_STATE_FAILED ||
			r.GetError().GetMessage() != "late" {
			t.Errorf("the task is %v", r)
		}
		stream, err := w.State().Activity().GetTaskStream(t.Context(),
			&mobulav1.GetTaskStreamRequest{JobId: d.Welcome.GetJobId()})
		if err != nil || stream.GetLanes()[0].GetSpans()[0].GetFailed() != 1 {
			t.Errorf("the task stream is %v, %v", stream, err)
		}
	})
}

func TestAJobIsListedByItsID(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		older, _ := w.Driver(), w.Driver()
		r, err := w.State().ListJobs(t.Context(), &mobulav1.ListJobsRequest{JobId: older.Welcome.GetJobId(), Limit: 1})
		if err != nil || r.GetTotal() != 1 ||
			!bytes.Equal(r.GetJobs()[0].GetRecord().GetJobId(), older.Welcome.GetJobId()) {
			t.Errorf("the jobs are %v, %v", r, err)
		}
	})
}

package service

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
	"github.com/mobula-dev/mobula/nodemanager/stateapi"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

const wholeCluster = mobulav1.Scope_SCOPE_CLUSTER

// state returns a state API of the world's node.
func (w *world) state() *stateapi.Server {
	s := stateapi.New(stateapi.Config{})
	w.n.AttachState(s)
	return s
}

// progress returns the progress of a driver's job, as the world's node reports it for the cluster.
func (w *world) progress(d *peer) *mobulav1.JobProgress {
	w.t.Helper()
	r, err := w.state().Activity().GetProgress(w.t.Context(),
		&mobulav1.GetProgressRequest{Scope: wholeCluster, JobId: d.welcome.GetJobId()})
	if err != nil || len(r.GetJobs()) != 1 {
		w.t.Fatalf("the progress is %v, %v", r, err)
	}
	return r.GetJobs()[0]
}

// awaitCounts waits until the functions of a job have these counts. Counts of zero are left out.
func (w *world) awaitCounts(d *peer, want string) {
	w.t.Helper()
	wait.UntilMet(w.t, func() string {
		var rows []string
		for _, f := range w.progress(d).GetFunctions() {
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
func (w *world) awaitWaiting(want ...string) (r *mobulav1.GetWaitingResponse) {
	w.t.Helper()
	wait.UntilMet(w.t, func() string {
		var err error
		if r, err = w.state().Activity().GetWaiting(w.t.Context(),
			&mobulav1.GetWaitingRequest{Scope: wholeCluster}); err != nil {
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

func (w *world) describe(c call) *mobulav1.GetTaskResponse {
	w.t.Helper()
	r, err := w.state().Activity().GetTask(w.t.Context(),
		&mobulav1.GetTaskRequest{Scope: wholeCluster, TaskId: c.TaskId})
	if err != nil {
		w.t.Fatal(err)
	}
	return r
}

var retryErrors = options(func(o *mobulav1.Options) {
	o.RetryExceptions, o.MaxRetries, o.RetryDelayNs = true, new(int32(2)), new(int64)
})

func TestTasksAreCountedInEveryStateAndAfterTheirJob(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d := w.driver()
		f := d.template(aFunction)
		first, second := d.submit(f), d.submit(f)
		third := d.submit(f, refs(first.object(0), second.object(0)))
		k := w.worker()
		e := k.executes(first)
		w.awaitCounts(d, "f: 3 tasks 1 waiting 1 queued 1 running")
		if r := w.describe(third); len(r.GetInputs()) != 2 || !r.GetInputs()[0].GetPending() ||
			!bytes.Equal(r.GetInputs()[1].GetTaskId(), second.TaskId) {
			t.Errorf("the waiting task is %v", r)
		}
		k.done(e, "first")
		k.failed(k.executes(second))
		d.results(first, second, third)
		d.goodbye()
		w.quiescent()

		w.awaitCounts(d, "f: 3 tasks 1 finished 2 failed")
		p := w.progress(d)
		if g := p.GetFailures(); len(g) != 2 || !bytes.Equal(g[0].GetError().GetTaskId(), second.TaskId) ||
			id.Node(g[0].GetNodeId()) != w.n.id || !g[1].GetFromArgument() {
			t.Errorf("the failures are %v", g)
		}
		if e := p.GetEdges(); len(e) != 1 || e[0].GetProducer() != "f" || e[0].GetCount() != 2 {
			t.Errorf("the edges are %v", e)
		}
		if r := w.describe(first); len(r.GetConsumers()) != 1 ||
			!bytes.Equal(r.GetConsumers()[0].GetTaskId(), third.TaskId) {
			t.Errorf("the finished task is %v", r)
		}
	})
}

func TestAForwardedTaskThatIsRetriedCountsOnceFromEveryNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openBoth(t)
		d := here.driver()
		c := d.submit(d.template(aFunction, only("far"), retryErrors))
		k := there.worker()
		k.failed(k.executes(c))
		k.executes(c)
		here.awaitCounts(d, "f: 1 tasks 1 running 1 retries")
		k.crash()
		k = there.worker()
		k.done(k.executes(c), "at last")
		d.result(c, 0)
		for _, w := range []*world{here, there} {
			w.awaitCounts(d, "f: 1 tasks 1 finished 2 retries")
			r := w.describe(c)
			if a := r.GetFailedAttempts(); len(a) != 2 || a[0].GetError() != "the user's error" ||
				r.GetTask().GetAttempt() != 3 || r.GetTask().GetPid() != int32(k.process.PID()) {
				t.Errorf("the task is %v", r)
			}
			stream, err := w.state().Activity().GetTaskStream(t.Context(),
				&mobulav1.GetTaskStreamRequest{Scope: wholeCluster, JobId: d.welcome.GetJobId()})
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
		wid := k.process.spec.Worker
		listed, err := here.state().ListTasks(t.Context(),
			&mobulav1.ListTasksRequest{Scope: wholeCluster, WorkerId: wid[:]})
		if err != nil || len(listed.GetTasks()) != 1 {
			t.Errorf("the tasks of the other node's worker are %v, %v", listed, err)
		}
	})
}

func TestAConstructorThatCrashesCountsOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d := w.driver()
		made := d.submit(d.template(anActor, options(func(o *mobulav1.Options) { o.MaxRestarts = new(int32(1)) })))
		k := w.worker()
		k.executes(made)
		k.crash()
		k = w.worker()
		k.done(k.executes(made), "made")
		d.result(made, 0)
		w.awaitCounts(d, "A: 1 tasks 1 finished 1 retries")
	})
}

func TestWaitingWorkIsGroupedByItsReason(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d := w.driver()
		f, nowhere := d.template(aFunction), d.template(aFunction, only("nowhere"))
		running := d.submit(f)
		w.worker().executes(running)
		queued := d.submit(f)
		d.submit(f)
		waiting := d.submit(f, refs(queued.object(0)))
		stuck := d.submit(nowhere)
		actor := d.submit(d.template(anActor, only("nowhere")))
		d.submit(d.template(aMethod), on(actor))
		r := w.awaitWaiting("2 f RESOURCES", "1 f ARGUMENTS", "1 f INFEASIBLE", "1 A INFEASIBLE", "1 A ACTOR_STARTING")
		if first := r.GetGroups()[0]; first.GetReason() != mobulav1.WaitReason_WAIT_REASON_INFEASIBLE {
			t.Errorf("the first group is %v", first)
		}
		if x := r.GetDemands(); len(x) != 2 || !x[0].GetInfeasible() || x[0].GetCount() != 2 ||
			x[0].GetResources()["nowhere"] != unit || x[1].GetInfeasible() || x[1].GetCount() != 2 {
			t.Errorf("the demands are %v", x)
		}
		explained, err := w.state().Explain(t.Context(), &mobulav1.ExplainRequest{Id: waiting.TaskId})
		if s := explained.GetSteps(); err != nil || len(s) != 3 ||
			s[0].GetReason() != mobulav1.WaitReason_WAIT_REASON_ARGUMENTS || s[2].GetDepth() != 2 ||
			s[1].GetReason() != mobulav1.WaitReason_WAIT_REASON_RESOURCES ||
			!bytes.Equal(s[1].GetTaskId(), queued.TaskId) {
			t.Errorf("the explanation is %v, %v", explained, err)
		}
		events, err := w.state().ListEvents(t.Context(),
			&mobulav1.ListEventsRequest{JobId: d.welcome.GetJobId(), ProblemsOnly: true})
		if e := events.GetEvents(); err != nil || len(e) != 1 ||
			e[0].GetKind() != mobulav1.EventKind_EVENT_KIND_DRIVER_WARNING {
			t.Fatalf("the problems are %v, %v", e, err)
		}
		if later, err := w.state().ListEvents(t.Context(),
			&mobulav1.ListEventsRequest{AfterUnixNs: events.GetEvents()[0].GetUnixNs()}); err != nil ||
			later.GetTotal() != 0 {
			t.Errorf("the later events are %v, %v", later, err)
		}
		d.cancel(stuck, false)
		d.cancel(waiting, false)
		w.awaitWaiting("2 f RESOURCES", "1 A INFEASIBLE", "1 A ACTOR_STARTING")
	})
}

func TestDemandIsFeasibleIfAnotherNodeCouldMeetIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, _ := openTwo(t)
		d := here.driver()
		d.submit(d.template(aFunction, only("nowhere")))
		here.awaitWaiting("1 f INFEASIBLE")
		joined := nodeRecord(id.Node{2})
		joined.GetNode().Resources = []*mobulav1.Quantity{{Name: "nowhere", Units: unit}}
		here.control.mu.Lock()
		here.control.servers = append(here.control.servers, joined)
		here.control.mu.Unlock()
		if r := here.awaitWaiting("1 f RESOURCES"); r.GetDemands()[0].GetInfeasible() {
			t.Errorf("the demand is %v", r.GetDemands())
		}
	})
}

func TestADeadlockIsListedWhileItLasts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d := w.driver()
		parent := d.submit(d.template(aFunction))
		k := w.worker()
		e := k.executes(parent)
		k.hold(parent.object(0))
		child := k.submit(k.template(aFunction), refs(parent.object(0)),
			func(m *mobulav1.Submit) { m.Parent = e.GetHandle() })
		k.send(awaiting(e, 0, child.object(0)))
		d.warning()
		if got := w.awaitWaiting("1 f GET", "1 f ARGUMENTS").GetDeadlocks(); len(got) != 1 ||
			len(got[0].GetCycle()) != 2 || !bytes.Equal(got[0].GetCycle()[1].GetTaskId(), child.TaskId) {
			t.Errorf("the deadlocks are %v", got)
		}
		for want, r := range map[id.Task]*mobulav1.ListTasksRequest{
			child.id: {ParentTaskId: parent.TaskId}, parent.id: {NodeId: w.n.id[:]},
		} {
			if listed, err := w.state().ListTasks(t.Context(), r); err != nil || len(listed.GetTasks()) != 1 ||
				id.Task(listed.GetTasks()[0].GetTaskId()) != want {
				t.Errorf("%v lists %v, %v", r, listed, err)
			}
		}
		if listed, err := w.state().ListTasks(t.Context(),
			&mobulav1.ListTasksRequest{NewestFirst: true, Limit: 1}); err != nil ||
			id.Task(listed.GetTasks()[0].GetTaskId()) != child.id {
			t.Errorf("the newest task is %v, %v", listed, err)
		}
		k.send(&mobulav1.Unblocked{Handle: e.GetHandle()})
		if got := w.awaitWaiting("1 f ARGUMENTS").GetDeadlocks(); len(got) != 0 {
			t.Errorf("after the get has returned, the deadlocks are %v", got)
		}
	})
}

func TestTheFirstTaskOfAGroupOfFailuresOutlivesTheHistory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d := w.driver()
		made := d.submit(d.template(anActor))
		k := w.worker()
		k.done(k.executes(made), "made")
		d.result(made, 0)
		refused := d.template(aFunction, options(func(o *mobulav1.Options) { o.NumCpus = new(int64(-1)) }))
		var calls []call
		for range historyMax + failedMax + notableMax {
			c := d.submit(refused)
			d.failure(c, mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT)
			d.release(c.object(0))
			calls = append(calls, c)
		}
		d.silence()
		w.awaitCounts(d, fmt.Sprintf("A: 1 tasks 1 finished; f: %d tasks %[1]d failed", len(calls)))
		if r := w.describe(made); r.GetTask().GetEndedUnixNs() == 0 {
			t.Errorf("the phases of the constructor are forgotten: %v", r)
		}
		for _, kept := range []call{calls[0], calls[notableMax]} {
			if r := w.describe(kept); r.GetError().GetKind() != mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT {
				t.Errorf("the task is %v", r)
			}
		}
		if _, err := w.state().Activity().GetTask(t.Context(),
			&mobulav1.GetTaskRequest{TaskId: calls[1].TaskId}); status.Code(err) != codes.NotFound {
			t.Errorf("a forgotten task: %v", err)
		}
		listed, err := w.state().ListTasks(t.Context(),
			&mobulav1.ListTasksRequest{State: mobulav1.TaskState_TASK_STATE_FAILED, Limit: 1})
		if err != nil || listed.GetTotal() != historyMax+failedMax+1 ||
			id.Task(listed.GetTasks()[0].GetTaskId()) != calls[0].id {
			t.Errorf("the failed tasks are %v, %v", listed, err)
		}
	})
}

func TestUsageIsSampled(t *testing.T) {
	t.Parallel()
	w := open(t)
	d := w.driver()
	c := d.submit(d.template(aFunction))
	w.worker().executes(c)
	wait.UntilMet(t, func() string {
		r, err := w.state().Activity().GetUsage(t.Context(), &mobulav1.GetUsageRequest{Workers: true})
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
		a, ctx, job, short := open(t).state().Activity(), t.Context(), make([]byte, 16), []byte("short")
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
		w := open(t)
		d := w.driver()
		c := d.submit(d.template(aFunction, returns(2)))
		k := w.worker()
		late := errorvalue.Encode(&mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED,
			Message:   "late",
			Execution: mobulav1.Execution_EXECUTION_FAILED,
		})
		k.send(&mobulav1.Done{Handle: k.executes(c).GetHandle(), Results: [][]byte{value("first"), late}})
		w.awaitCounts(d, "f: 1 tasks 1 failed")
		if r := w.describe(c); r.GetTask().GetState() != mobulav1.TaskState_TASK_STATE_FAILED ||
			r.GetError().GetMessage() != "late" {
			t.Errorf("the task is %v", r)
		}
		stream, err := w.state().Activity().GetTaskStream(t.Context(),
			&mobulav1.GetTaskStreamRequest{JobId: d.welcome.GetJobId()})
		if err != nil || stream.GetLanes()[0].GetSpans()[0].GetFailed() != 1 {
			t.Errorf("the task stream is %v, %v", stream, err)
		}
	})
}

func TestAJobIsListedByItsID(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		older, _ := w.driver(), w.driver()
		r, err := w.state().ListJobs(t.Context(), &mobulav1.ListJobsRequest{JobId: older.welcome.GetJobId(), Limit: 1})
		if err != nil || r.GetTotal() != 1 ||
			!bytes.Equal(r.GetJobs()[0].GetRecord().GetJobId(), older.welcome.GetJobId()) {
			t.Errorf("the jobs are %v, %v", r, err)
		}
	})
}

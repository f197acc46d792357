package workers_test

import (
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/logdir"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestOutputOfWorkersReachesTheirDriver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d, deaf := w.Driver(func(h *mobulav1.Hello) { h.WantsLogs = true }), w.Driver()
		d.Submit(d.Template(nodetest.AFunction))
		wk := w.Worker()
		wk.Execute()
		workers.OnLine(w.N.Output, wk.Process.Spec.Worker, workerpool.Stdout, []byte("hello"))
		m := nodetest.Expect[*mobulav1.Notice](d)
		if m.GetKind() != mobulav1.Notice_KIND_STDOUT || m.GetPid() != int32(wk.Process.PID()) ||
			strings.Join(m.GetLines(), "|") != "hello" {
			t.Errorf("%v", m)
		}
		deaf.Silence()
	})
}

func TestOutputReachesTheDriverInTheOrderInWhichItCame(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver(func(h *mobulav1.Hello) { h.WantsLogs = true })
		d.Submit(d.Template(nodetest.AFunction))
		wk := w.Worker()
		wk.Execute()
		const lines = 40 // within one batch
		for i := range lines {
			workers.OnLine(
				w.N.Output,
				wk.Process.Spec.Worker,
				[]workerpool.Stream{workerpool.Stdout, workerpool.Stderr}[i%2],
				[]byte(strconv.Itoa(i)),
			)
		}
		for i := range lines {
			if m := nodetest.Expect[*mobulav1.Notice](d); strings.Join(m.GetLines(), "|") != strconv.Itoa(i) {
				t.Fatalf("%v came as number %d", m, i)
			}
		}
	})
}

func TestManyLongLinesOfOutputAreSplit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver(func(h *mobulav1.Hello) { h.WantsLogs = true })
		d.Submit(d.Template(nodetest.AFunction))
		wk := w.Worker()
		wk.Execute()
		const lines = 300
		long := []byte(strings.Repeat("x", 16<<10))
		for range lines {
			workers.OnLine(w.N.Output, wk.Process.Spec.Worker, workerpool.Stderr, long)
		}
		for got := 0; got < lines; {
			got += len(nodetest.Expect[*mobulav1.Notice](d).GetLines())
		}
	})
}

func TestALogIsFoundByWorkerPidOrActor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		logs, err := logdir.Open(filepath.Join(t.TempDir(), "logs"), logdir.Limits{})
		if err != nil {
			t.Fatal(err)
		}
		w := nodetest.Open(t, func(c *kernel.Config) { c.Logs = logs })
		state := stateapi.New(stateapi.Config{})
		w.N.AttachState(state)
		d := w.Driver()
		own := nodetest.Options(func(o *mobulav1.Options) { o.Isolation = mobulav1.Isolation_ISOLATION_PROCESS })
		made := d.Submit(d.Template(nodetest.AnActor, own))
		k := w.Worker()
		k.Done(k.Executes(made), "made")
		d.Result(made, 0)
		read := func(r *mobulav1.ReadLogRequest) (string, codes.Code) {
			t.Helper()
			page, err := state.ReadLog(t.Context(), r)
			return string(page.GetData()), status.Code(err)
		}
		wid, pid := k.Process.Worker(), k.Process.PID()
		ways := map[string]*mobulav1.ReadLogRequest{
			"worker": {WorkerId: wid[:]}, "pid": {Pid: int32(pid)}, "actor": {ActorId: made.ID[:]},
		}
		for name, r := range ways {
			if text, code := read(r); text != "" || code != codes.OK {
				t.Errorf("by %s, of a worker that has printed nothing: %q, %v", name, text, code)
			}
		}
		f := logs.Create(workerpool.LogName(workers.WorkerLog, wid, pid, workerpool.Stderr))
		if _, err := f.Write(append(logdir.TaskMark(made.ID.String(), "f"), "hello\n"...)); err != nil {
			t.Fatal(err)
		}
		check := func(when string) {
			t.Helper()
			for name, r := range ways {
				r.Stream = mobulav1.LogStream_LOG_STREAM_ERR
				if text, code := read(r); text != "hello\n" || code != codes.OK {
					t.Errorf("%s, by %s: %q, %v", when, name, text, code)
				}
				r.Stream = mobulav1.LogStream_LOG_STREAM_OUT
				if text, code := read(r); text != "" || code != codes.OK {
					t.Errorf("%s, by %s, the other stream: %q, %v", when, name, text, code)
				}
			}
		}
		check("while the worker is alive")
		k.Crash()
		wait.UntilMet(t, func() string {
			r, err := state.ListWorkers(t.Context(),
				&mobulav1.ListWorkersRequest{WorkerId: wid[:], State: mobulav1.WorkerState_WORKER_STATE_ENDED})
			if err != nil || len(r.GetWorkers()) != 1 {
				return "the worker has not exited"
			}
			return ""
		})
		check("after the worker has exited")
		w.Locked(func(n *nodetest.Node) { workers.ForgetExits(n.Workers) })
		delete(ways, "actor")
		for name, r := range ways {
			r.Stream = mobulav1.LogStream_LOG_STREAM_ERR
			if text, code := read(r); text != "hello\n" || code != codes.OK {
				t.Errorf("when the node has forgotten the worker, by %s: %q, %v", name, text, code)
			}
		}
		if text, code := read(&mobulav1.ReadLogRequest{TaskId: made.ID[:]}); code != codes.FailedPrecondition {
			t.Errorf("the output of a Go function, which cannot be separated: %q, %v", text, code)
		}
		if text, code := read(&mobulav1.ReadLogRequest{
			TaskId: made.ID[:], Pid: int32(k.Process.PID()), Stream: mobulav1.LogStream_LOG_STREAM_ERR,
		}); text != "hello\n" {
			t.Errorf("the output of a Go function's process: %q, %v", text, code)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

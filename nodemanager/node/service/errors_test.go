package service_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

// A caller decides from an error whether to repeat the work. Every error therefore says whether the work may have run.

const ran = mobulav1.Execution_EXECUTION_FAILED

// fate describes one way in which a call fails, and what its error must say.
type fate struct {
	name      string
	kind      mobulav1.ErrorKind
	execution mobulav1.Execution
	// bring makes the call fail and returns its error.
	bring func(t *testing.T) *mobulav1.ErrorValue
}

// says makes a worker finish a call with an error of its own.
func says(p *nodetest.Peer, e *mobulav1.Execute, kind mobulav1.ErrorKind, x mobulav1.Execution) {
	p.T.Helper()
	v := errorvalue.Encode(&mobulav1.ErrorValue{Kind: kind, Message: "the worker's words", Execution: x})
	p.Send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1000, Failed: true, Results: [][]byte{v}})
}

// submitted is the fate of a call that fails without a worker.
func submitted(kind mobulav1.TemplateKind, change ...func(*mobulav1.Template)) func(*testing.T) *mobulav1.ErrorValue {
	return func(t *testing.T) *mobulav1.ErrorValue {
		t.Helper()
		d := nodetest.Open(t).Driver()
		return d.Outcome(d.Submit(d.Template(kind, change...)))
	}
}

// taken is the fate of a call that a worker has.
func taken(
	end func(d, wk *nodetest.Peer, c nodetest.Call, e *mobulav1.Execute), change ...func(*mobulav1.Template),
) func(*testing.T) *mobulav1.ErrorValue {
	return func(t *testing.T) *mobulav1.ErrorValue {
		t.Helper()
		w := nodetest.Open(t)
		d := w.Driver()
		c := d.Submit(d.Template(nodetest.AFunction, change...))
		wk := w.Worker()
		end(d, wk, c, wk.Executes(c))
		return d.Outcome(c)
	}
}

// called is the fate of a call of an actor.
func called(
	end func(d, wk *nodetest.Peer, made, c nodetest.Call), change ...func(*mobulav1.Template),
) func(*testing.T) *mobulav1.ErrorValue {
	return func(t *testing.T) *mobulav1.ErrorValue {
		t.Helper()
		_, d, wk, made := nodetest.ActorWorld(t, change...)
		c := d.Submit(d.Template(nodetest.AMethod), nodetest.On(made))
		wk.Executes(c)
		end(d, wk, made, c)
		return d.Outcome(c)
	}
}

var fates = []fate{
	{"it exceeds its time limit", nodetest.Overran,
		mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED, func(t *testing.T) *mobulav1.ErrorValue {
			t.Helper()
			w := nodetest.Open(t)
			d := w.Driver()
			c := d.Submit(d.Template(nodetest.AFunction, nodetest.TimeLimit(1)))
			wk := w.ReportingWorker()
			wk.Send(&mobulav1.Unblocked{Handle: wk.Executes(c).GetHandle(), Started: true})
			return d.Outcome(c)
		}},
	{"an argument that failed", mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED,
		nodetest.NotExecuted, func(t *testing.T) *mobulav1.ErrorValue {
			t.Helper()
			w := nodetest.Open(t)
			d := w.Driver()
			f := d.Template(nodetest.AFunction)
			arg := d.Submit(f)
			wk := w.Worker()
			wk.Failed(wk.Executes(arg))
			d.Failure(arg, mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED)
			return d.Outcome(d.Submit(f, nodetest.Refs(arg.Object(0))))
		}},
	{
		"the user's error", mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED, ran,
		taken(func(_, wk *nodetest.Peer, _ nodetest.Call, e *mobulav1.Execute) { wk.Failed(e) }),
	},
	{"a worker that does not say", mobulav1.ErrorKind_ERROR_KIND_BAD_VALUE,
		nodetest.MayHave, taken(func(_, wk *nodetest.Peer, _ nodetest.Call, e *mobulav1.Execute) {
			says(wk, e, mobulav1.ErrorKind_ERROR_KIND_BAD_VALUE, 0)
		})},
	{
		"a crash",
		nodetest.Crashed,
		nodetest.MayHave,
		taken(func(_, wk *nodetest.Peer, _ nodetest.Call, _ *mobulav1.Execute) { wk.Crash() }, nodetest.Retries(0)),
	},
	{"a second attempt that did not begin", mobulav1.ErrorKind_ERROR_KIND_NOT_FOUND,
		nodetest.MayHave, func(t *testing.T) *mobulav1.ErrorValue {
			t.Helper()
			w := nodetest.Open(t)
			d := w.Driver()
			c := d.Submit(d.Template(nodetest.AFunction, nodetest.Retries(1)))
			wk := w.Worker()
			wk.Executes(c)
			wk.Crash()
			wk = w.Worker()
			says(wk, wk.Executes(c), mobulav1.ErrorKind_ERROR_KIND_NOT_FOUND, nodetest.NotExecuted)
			return d.Outcome(c)
		}},
	{
		"an outcome that breaks the protocol", mobulav1.ErrorKind_ERROR_KIND_INTERNAL, ran,
		taken(func(_, wk *nodetest.Peer, _ nodetest.Call, e *mobulav1.Execute) { wk.Done(e, "one", "too many") }),
	},
	{"cancelled while it waits", mobulav1.ErrorKind_ERROR_KIND_CANCELLED,
		nodetest.NotExecuted, func(t *testing.T) *mobulav1.ErrorValue {
			t.Helper()
			d := nodetest.Open(t).Driver()
			c := d.Submit(d.Template(nodetest.AFunction))
			d.Cancel(c, false)
			return d.Outcome(c)
		}},
	{"cancelled while it runs", mobulav1.ErrorKind_ERROR_KIND_CANCELLED,
		nodetest.MayHave, taken(func(d, wk *nodetest.Peer, c nodetest.Call, e *mobulav1.Execute) {
			d.Cancel(c, false)
			nodetest.Expect[*mobulav1.CancelTask](wk)
			wk.Failed(e)
		})},
	{"cancelled at a worker before it began", mobulav1.ErrorKind_ERROR_KIND_CANCELLED,
		nodetest.NotExecuted, taken(func(d, wk *nodetest.Peer, c nodetest.Call, e *mobulav1.Execute) {
			d.Cancel(c, false)
			nodetest.Expect[*mobulav1.CancelTask](wk)
			says(wk, e, mobulav1.ErrorKind_ERROR_KIND_CANCELLED, nodetest.NotExecuted)
		})},
	{"too late while it waits", nodetest.Expired, nodetest.NotExecuted, func(t *testing.T) *mobulav1.ErrorValue {
		t.Helper()
		d := nodetest.Open(t).Driver()
		return d.Outcome(d.Submit(d.Template(nodetest.AFunction), nodetest.Within(time.Millisecond)))
	}},
	{
		"too much asked for", mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, nodetest.NotExecuted,
		submitted(nodetest.AFunction, nodetest.Options(func(o *mobulav1.Options) { o.NumCpus = new(int64(-1)) })),
	},
	{
		"code that is lost", mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST, nodetest.NotExecuted,
		submitted(nodetest.AFunction, func(m *mobulav1.Template) { m.Definition = make([]byte, 20) }),
	},
	{"a node that is not there", mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE,
		nodetest.NotExecuted, submitted(nodetest.AFunction, nodetest.Options(func(o *mobulav1.Options) {
			o.SchedulingStrategy = &mobulav1.SchedulingStrategy{Kind: &mobulav1.SchedulingStrategy_NodeAffinity_{
				NodeAffinity: &mobulav1.SchedulingStrategy_NodeAffinity{NodeId: make([]byte, 16)},
			}}
		}))},
	{
		"no process",
		mobulav1.ErrorKind_ERROR_KIND_WORKER_START,
		nodetest.NotExecuted,
		func(t *testing.T) *mobulav1.ErrorValue {
			t.Helper()
			w := nodetest.Open(t, func(c *kernel.Config) { c.Scheduler.StartBackoffNs = 1 })
			w.Procs.Mu.Lock()
			w.Procs.Refuse = errors.New("there is no process")
			w.Procs.Mu.Unlock()
			d := w.Driver()
			return d.Outcome(d.Submit(d.Template(nodetest.AFunction)))
		},
	},
	{"stubs that do not match", mobulav1.ErrorKind_ERROR_KIND_STALE_STUBS,
		nodetest.NotExecuted, func(t *testing.T) *mobulav1.ErrorValue {
			t.Helper()
			w := nodetest.Open(t, func(c *kernel.Config) { c.Scheduler.StartBackoffNs = 1 })
			d := w.Driver()
			c := d.Submit(d.Template(nodetest.AFunction))
			for range 3 {
				x := w.Process()
				p, h := x.Peer(w), x.Hello()
				h.Functions = nil
				p.Send(h)
				nodetest.Expect[*mobulav1.Refused](p)
			}
			return d.Outcome(c)
		}},
	{
		"no environment",
		mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV,
		nodetest.NotExecuted,
		func(t *testing.T) *mobulav1.ErrorValue {
			t.Helper()
			w := nodetest.Open(t)
			d, _ := w.PythonDriver()
			c := d.Submit(d.Template(nodetest.AFunction, nodetest.InPython, nodetest.InEnvironment))
			w.Builder().Exit(nodetest.Refused("there is no x"))
			return d.Outcome(c)
		},
	},
	{
		"no memory",
		mobulav1.ErrorKind_ERROR_KIND_OUT_OF_MEMORY,
		nodetest.MayHave,
		func(t *testing.T) *mobulav1.ErrorValue {
			t.Helper()
			w, m := nodetest.OpenWithFakeMemory(t, 0)
			d, wk := w.PythonDriver()
			c := d.Submit(d.Template(nodetest.AFunction, nodetest.InPython, nodetest.Retries(0)))
			wk.Execute()
			m.Set(96 << 30)
			return d.Outcome(c)
		},
	},
	{"no placement group", mobulav1.ErrorKind_ERROR_KIND_PLACEMENT_GROUP_REMOVED,
		nodetest.NotExecuted, func(t *testing.T) *mobulav1.ErrorValue {
			t.Helper()
			d := nodetest.Open(t, nodetest.FourCPUs).Driver()
			gid, _ := d.Group(1, nil, 1)
			f := d.Template(nodetest.AFunction, nodetest.InGroup(gid, 0))
			d.Silence()
			d.Ungroup(gid)
			return d.Outcome(d.Submit(f))
		}},
	{
		"an actor that died with the call", mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED, nodetest.MayHave,
		called(func(_, wk *nodetest.Peer, _, _ nodetest.Call) { wk.Crash() }),
	},
	{"an actor that was dead", mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED,
		nodetest.NotExecuted, func(t *testing.T) *mobulav1.ErrorValue {
			t.Helper()
			_, d, wk, made := nodetest.ActorWorld(t)
			wk.Crash()
			return d.Outcome(d.Submit(d.Template(nodetest.AMethod), nodetest.On(made)))
		}},
	{
		"an actor that restarts", mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE, nodetest.MayHave,
		called(func(_, wk *nodetest.Peer, _, _ nodetest.Call) { wk.Crash() }, nodetest.Restarts(1)),
	},
	{"too many calls", mobulav1.ErrorKind_ERROR_KIND_PENDING_CALLS_LIMIT,
		nodetest.NotExecuted, func(t *testing.T) *mobulav1.ErrorValue {
			t.Helper()
			noCalls := nodetest.Options(func(o *mobulav1.Options) { o.MaxPendingCalls = new(int32(0)) })
			_, d, _, made := nodetest.ActorWorld(t, noCalls)
			return d.Outcome(d.Submit(d.Template(nodetest.AMethod), nodetest.On(made)))
		}},
	{"a name that is taken", mobulav1.ErrorKind_ERROR_KIND_ALREADY_EXISTS,
		nodetest.NotExecuted, func(t *testing.T) *mobulav1.ErrorValue {
			t.Helper()
			_, d, _, _ := nodetest.ActorWorld(t, nodetest.Named("n", false))
			return d.Outcome(d.Submit(d.Template(nodetest.AnActor, nodetest.Named("n", false), nodetest.Returns(1))))
		}},
	{"a name that is not decided on", mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE,
		nodetest.NotExecuted, func(t *testing.T) *mobulav1.ErrorValue {
			t.Helper()
			w := nodetest.Open(t)
			w.Locked(func(n *nodetest.Node) { n.Limits.Claim = time.Millisecond })
			d := w.Driver()
			defer w.Control.Hold()()
			return d.Outcome(d.Submit(d.Template(nodetest.AnActor, nodetest.Named("n", false))))
		}},
}

// elsewhere lists the error kinds that no call fails with on the node. It says where each comes from and what tests it.
var elsewhere = map[mobulav1.ErrorKind]string{
	mobulav1.ErrorKind_ERROR_KIND_UNSPECIFIED: "is none",
	mobulav1.ErrorKind_ERROR_KIND_QUEUE_FULL:  "a client that has no credit sends nothing",
	mobulav1.ErrorKind_ERROR_KIND_STORE_FULL: "TestWhatCanNeverFitTheStoreIsRefused of tests/integration: a " +
		"result for which there is no room",
	mobulav1.ErrorKind_ERROR_KIND_NODE_LOST:         "a client whose node has ended knows nothing of its calls",
	mobulav1.ErrorKind_ERROR_KIND_SESSION_CLOSED:    "TestWhatAJobLeavesBehindSaysWhetherItRan",
	mobulav1.ErrorKind_ERROR_KIND_OUT_OF_DISK:       "the control plane: no call needs its disk",
	mobulav1.ErrorKind_ERROR_KIND_PERMISSION_DENIED: "a refused session has no calls",
}

func TestEveryErrorSaysWhetherTheWorkMayHaveRun(t *testing.T) {
	t.Parallel()
	known := make(map[mobulav1.ErrorKind]bool)
	for _, f := range fates {
		known[f.kind] = true
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			if e := f.bring(t); e.GetKind() != f.kind || e.GetExecution() != f.execution {
				t.Errorf("the error is %v, %v, want %v, %v: %s", e.GetKind(), e.GetExecution(), f.kind,
					f.execution, e.GetMessage())
			}
		})
	}
	for number, name := range mobulav1.ErrorKind_name {
		if kind := mobulav1.ErrorKind(number); !known[kind] && elsewhere[kind] == "" {
			t.Errorf("no call ends with %s here: add how it comes about to fates", name)
		}
	}
}

func TestWhatAJobLeavesBehindSaysWhetherItRan(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		f := d.Template(nodetest.AFunction)
		runs, waits := d.Submit(f), d.Submit(f)
		w.Worker().Executes(runs)
		d.Silence()
		other := w.Driver()
		for _, o := range []id.Object{runs.Object(0), waits.Object(0)} {
			w.Locked(func(n *nodetest.Node) { n.Dir.Lookup(o).SharedAcrossJobs = true })
			other.Hold(o)
			other.Get(o)
		}
		other.Silence()
		d.Goodbye()
		for range 2 {
			r := nodetest.Expect[*mobulav1.Result](other)
			want := nodetest.NotExecuted
			if first := runs.Object(0); string(r.GetObjectId()) == string(first[:]) {
				want = nodetest.MayHave
			}
			if e := errorvalue.Decode(r.GetValue()); e.GetKind() != mobulav1.ErrorKind_ERROR_KIND_SESSION_CLOSED ||
				e.GetExecution() != want {
				t.Errorf("%v, %v, want %v", e.GetKind(), e.GetExecution(), want)
			}
		}
	})
}

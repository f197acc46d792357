package service

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"iter"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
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

// outcome is the error of a call, of whatever kind it is.
func (p *peer) outcome(c call) *mobulav1.ErrorValue {
	p.t.Helper()
	for {
		if r := expect[*mobulav1.Result](p); r.GetSequence() == c.GetSequence() {
			return errorvalue.Decode(r.GetValue())
		}
	}
}

// says makes a worker finish a call with an error of its own.
func (p *peer) says(e *mobulav1.Execute, kind mobulav1.ErrorKind, x mobulav1.Execution) {
	p.t.Helper()
	v := errorvalue.Encode(&mobulav1.ErrorValue{Kind: kind, Message: "the worker's words", Execution: x})
	p.send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1000, Failed: true, Results: [][]byte{v}})
}

// submitted is the fate of a call that fails without a worker.
func submitted(kind mobulav1.TemplateKind, change ...func(*mobulav1.Template)) func(*testing.T) *mobulav1.ErrorValue {
	return func(t *testing.T) *mobulav1.ErrorValue {
		t.Helper()
		d := open(t).driver()
		return d.outcome(d.submit(d.template(kind, change...)))
	}
}

// taken is the fate of a call that a worker has.
func taken(
	end func(d, wk *peer, c call, e *mobulav1.Execute), change ...func(*mobulav1.Template),
) func(*testing.T) *mobulav1.ErrorValue {
	return func(t *testing.T) *mobulav1.ErrorValue {
		t.Helper()
		w := open(t)
		d := w.driver()
		c := d.submit(d.template(aFunction, change...))
		wk := w.worker()
		end(d, wk, c, wk.executes(c))
		return d.outcome(c)
	}
}

// called is the fate of a call of an actor.
func called(
	end func(d, wk *peer, made, c call), change ...func(*mobulav1.Template),
) func(*testing.T) *mobulav1.ErrorValue {
	return func(t *testing.T) *mobulav1.ErrorValue {
		t.Helper()
		_, d, wk, made := actorWorld(t, change...)
		c := d.submit(d.template(aMethod), on(made))
		wk.executes(c)
		end(d, wk, made, c)
		return d.outcome(c)
	}
}

var fates = []fate{
	{"it exceeds its time limit", overran,
		mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED, func(t *testing.T) *mobulav1.ErrorValue {
			t.Helper()
			w := open(t)
			d := w.driver()
			c := d.submit(d.template(aFunction, timeLimit(1)))
			wk := w.reportingWorker()
			wk.send(&mobulav1.Unblocked{Handle: wk.executes(c).GetHandle(), Started: true})
			return d.outcome(c)
		}},
	{"an argument that failed", mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED,
		notExecuted, func(t *testing.T) *mobulav1.ErrorValue {
			t.Helper()
			w := open(t)
			d := w.driver()
			f := d.template(aFunction)
			arg := d.submit(f)
			wk := w.worker()
			wk.failed(wk.executes(arg))
			d.failure(arg, mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED)
			return d.outcome(d.submit(f, refs(arg.object(0))))
		}},
	{
		"the user's error", mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED, ran,
		taken(func(_, wk *peer, _ call, e *mobulav1.Execute) { wk.failed(e) }),
	},
	{"a worker that does not say", mobulav1.ErrorKind_ERROR_KIND_BAD_VALUE,
		mayHave, taken(func(_, wk *peer, _ call, e *mobulav1.Execute) {
			wk.says(e, mobulav1.ErrorKind_ERROR_KIND_BAD_VALUE, 0)
		})},
	{"a crash", crashed, mayHave, taken(func(_, wk *peer, _ call, _ *mobulav1.Execute) { wk.crash() }, retries(0))},
	{"a second attempt that did not begin", mobulav1.ErrorKind_ERROR_KIND_NOT_FOUND,
		mayHave, func(t *testing.T) *mobulav1.ErrorValue {
			t.Helper()
			w := open(t)
			d := w.driver()
			c := d.submit(d.template(aFunction, retries(1)))
			wk := w.worker()
			wk.executes(c)
			wk.crash()
			wk = w.worker()
			wk.says(wk.executes(c), mobulav1.ErrorKind_ERROR_KIND_NOT_FOUND, notExecuted)
			return d.outcome(c)
		}},
	{
		"an outcome that breaks the protocol", mobulav1.ErrorKind_ERROR_KIND_INTERNAL, ran,
		taken(func(_, wk *peer, _ call, e *mobulav1.Execute) { wk.done(e, "one", "too many") }),
	},
	{"cancelled while it waits", mobulav1.ErrorKind_ERROR_KIND_CANCELLED,
		notExecuted, func(t *testing.T) *mobulav1.ErrorValue {
			t.Helper()
			d := open(t).driver()
			c := d.submit(d.template(aFunction))
			d.cancel(c, false)
			return d.outcome(c)
		}},
	{"cancelled while it runs", mobulav1.ErrorKind_ERROR_KIND_CANCELLED,
		mayHave, taken(func(d, wk *peer, c call, e *mobulav1.Execute) {
			d.cancel(c, false)
			expect[*mobulav1.CancelTask](wk)
			wk.failed(e)
		})},
	{"cancelled at a worker before it began", mobulav1.ErrorKind_ERROR_KIND_CANCELLED,
		notExecuted, taken(func(d, wk *peer, c call, e *mobulav1.Execute) {
			d.cancel(c, false)
			expect[*mobulav1.CancelTask](wk)
			wk.says(e, mobulav1.ErrorKind_ERROR_KIND_CANCELLED, notExecuted)
		})},
	{"too late while it waits", expired, notExecuted, func(t *testing.T) *mobulav1.ErrorValue {
		t.Helper()
		d := open(t).driver()
		return d.outcome(d.submit(d.template(aFunction), within(time.Millisecond)))
	}},
	{
		"too much asked for", mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, notExecuted,
		submitted(aFunction, options(func(o *mobulav1.Options) { o.NumCpus = new(int64(-1)) })),
	},
	{
		"code that is lost", mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST, notExecuted,
		submitted(aFunction, func(m *mobulav1.Template) { m.Definition = make([]byte, 20) }),
	},
	{"a node that is not there", mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE,
		notExecuted, submitted(aFunction, options(func(o *mobulav1.Options) {
			o.SchedulingStrategy = &mobulav1.SchedulingStrategy{Kind: &mobulav1.SchedulingStrategy_NodeAffinity_{
				NodeAffinity: &mobulav1.SchedulingStrategy_NodeAffinity{NodeId: make([]byte, 16)},
			}}
		}))},
	{"no process", mobulav1.ErrorKind_ERROR_KIND_WORKER_START, notExecuted, func(t *testing.T) *mobulav1.ErrorValue {
		t.Helper()
		w := open(t, func(c *Config) { c.Scheduler.StartBackoffNs = 1 })
		w.procs.mu.Lock()
		w.procs.refuse = errors.New("there is no process")
		w.procs.mu.Unlock()
		d := w.driver()
		return d.outcome(d.submit(d.template(aFunction)))
	}},
	{"stubs that do not match", mobulav1.ErrorKind_ERROR_KIND_STALE_STUBS,
		notExecuted, func(t *testing.T) *mobulav1.ErrorValue {
			t.Helper()
			w := open(t, func(c *Config) { c.Scheduler.StartBackoffNs = 1 })
			d := w.driver()
			c := d.submit(d.template(aFunction))
			for range 3 {
				x := w.process()
				p, h := x.peer(w), x.hello()
				h.Functions = nil
				p.send(h)
				expect[*mobulav1.Refused](p)
			}
			return d.outcome(c)
		}},
	{"no environment", mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV, notExecuted, func(t *testing.T) *mobulav1.ErrorValue {
		t.Helper()
		w := open(t)
		d, _ := w.pythonDriver()
		c := d.submit(d.template(aFunction, inPython, inEnvironment))
		w.builder().exit(refused("there is no x"))
		return d.outcome(c)
	}},
	{"no memory", mobulav1.ErrorKind_ERROR_KIND_OUT_OF_MEMORY, mayHave, func(t *testing.T) *mobulav1.ErrorValue {
		t.Helper()
		w, m := openWithFakeMemory(t, 0)
		d, wk := w.pythonDriver()
		c := d.submit(d.template(aFunction, inPython, retries(0)))
		wk.execute()
		m.set(96 << 30)
		return d.outcome(c)
	}},
	{"no placement group", mobulav1.ErrorKind_ERROR_KIND_PLACEMENT_GROUP_REMOVED,
		notExecuted, func(t *testing.T) *mobulav1.ErrorValue {
			t.Helper()
			d := open(t, fourCPUs).driver()
			gid, _ := d.group(1, nil, 1)
			f := d.template(aFunction, inGroup(gid, 0))
			d.silence()
			d.ungroup(gid)
			return d.outcome(d.submit(f))
		}},
	{
		"an actor that died with the call", mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED, mayHave,
		called(func(_, wk *peer, _, _ call) { wk.crash() }),
	},
	{"an actor that was dead", mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED,
		notExecuted, func(t *testing.T) *mobulav1.ErrorValue {
			t.Helper()
			_, d, wk, made := actorWorld(t)
			wk.crash()
			return d.outcome(d.submit(d.template(aMethod), on(made)))
		}},
	{
		"an actor that restarts", mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE, mayHave,
		called(func(_, wk *peer, _, _ call) { wk.crash() }, restarts(1)),
	},
	{"too many calls", mobulav1.ErrorKind_ERROR_KIND_PENDING_CALLS_LIMIT,
		notExecuted, func(t *testing.T) *mobulav1.ErrorValue {
			t.Helper()
			_, d, _, made := actorWorld(t, options(func(o *mobulav1.Options) { o.MaxPendingCalls = new(int32(0)) }))
			return d.outcome(d.submit(d.template(aMethod), on(made)))
		}},
	{"a name that is taken", mobulav1.ErrorKind_ERROR_KIND_ALREADY_EXISTS,
		notExecuted, func(t *testing.T) *mobulav1.ErrorValue {
			t.Helper()
			_, d, _, _ := actorWorld(t, named("n", false))
			return d.outcome(d.submit(d.template(anActor, named("n", false), returns(1))))
		}},
	{"a name that is not decided on", mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE,
		notExecuted, func(t *testing.T) *mobulav1.ErrorValue {
			t.Helper()
			w := open(t)
			w.locked(func(n *Node) { n.limits.claim = time.Millisecond })
			d := w.driver()
			defer w.control.hold()()
			return d.outcome(d.submit(d.template(anActor, named("n", false))))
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
		w := open(t)
		d := w.driver()
		f := d.template(aFunction)
		runs, waits := d.submit(f), d.submit(f)
		w.worker().executes(runs)
		d.silence()
		other := w.driver()
		for _, o := range []id.Object{runs.object(0), waits.object(0)} {
			w.locked(func(n *Node) { n.dir.Lookup(o).SharedAcrossJobs = true })
			other.hold(o)
			other.get(o)
		}
		other.silence()
		d.goodbye()
		for range 2 {
			r := expect[*mobulav1.Result](other)
			want := notExecuted
			if first := runs.object(0); string(r.GetObjectId()) == string(first[:]) {
				want = mayHave
			}
			if e := errorvalue.Decode(r.GetValue()); e.GetKind() != mobulav1.ErrorKind_ERROR_KIND_SESSION_CLOSED ||
				e.GetExecution() != want {
				t.Errorf("%v, %v, want %v", e.GetKind(), e.GetExecution(), want)
			}
		}
	})
}

// aboutNoWork are the functions whose errors need not say it.
var aboutNoWork = []string{
	// These answer queries.
	"queryServer.answer", "badRequest", "explainer.onQuery", "actorResolver.find", "queryServer.keyValue",
	"Node.onQuery", "refuse", "lister.stateCall",
	// These say why something was stopped. The lifecycle package adds the execution for each call.
	"taskTable.cancel", "Actor.errorOf", "actorTable.aliasTo", "placementGroups.stop",
	// The callers of these add the execution.
	"ObjectLost", "notStoredError", "workerTable.startError", "workerTable.startFailed", "unreadable",
}

// qualifiedName returns the name of a function, with the name of its receiver's type if it is a method.
func qualifiedName(fn *ast.FuncDecl) string {
	if fn.Recv == nil {
		return fn.Name.Name
	}
	return strings.TrimPrefix(types.ExprString(fn.Recv.List[0].Type), "*") + "." + fn.Name.Name
}

// Every function that creates an error says whether the work may have run, unless it is listed above.
func TestEveryErrorLiteralSetsItsExecution(t *testing.T) {
	t.Parallel()
	sources, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	lives, err := filepath.Glob("../lifecycle/*.go")
	if err != nil {
		t.Fatal(err)
	}
	sources = append(append(sources, lives...), "../errorreason/errorreason.go")
	silent := make(map[string]string)
	files := token.NewFileSet()
	for _, name := range sources {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		f, err := parser.ParseFile(files, name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range f.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok {
				for lit := range errorsMadeIn(fn) {
					if !setsExecution(lit) {
						silent[qualifiedName(fn)] = files.Position(lit.Pos()).String()
					}
				}
			}
		}
	}
	for name, where := range silent {
		if !slices.Contains(aboutNoWork, name) {
			t.Errorf("%s: %s makes an error that does not say whether the work may have run", where, name)
		}
	}
	for _, name := range aboutNoWork {
		if silent[name] == "" {
			t.Errorf("%s makes no such error any more", name)
		}
	}
}

// errorsMadeIn yields the literals of error values in a function.
func errorsMadeIn(fn *ast.FuncDecl) iter.Seq[*ast.CompositeLit] {
	return func(yield func(*ast.CompositeLit) bool) {
		for n := range ast.Preorder(fn) {
			lit, ok := n.(*ast.CompositeLit)
			if !ok {
				continue
			}
			if s, ok := lit.Type.(*ast.SelectorExpr); ok && s.Sel.Name == "ErrorValue" && !yield(lit) {
				return
			}
		}
	}
}

func setsExecution(lit *ast.CompositeLit) bool {
	return slices.ContainsFunc(lit.Elts, func(e ast.Expr) bool {
		kv, ok := e.(*ast.KeyValueExpr)
		if !ok {
			return false
		}
		key, ok := kv.Key.(*ast.Ident)
		return ok && key.Name == "Execution"
	})
}

package execution_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/reflect/protoreflect"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

// decision says where an option is accepted and what implements it, because no option is ignored. A kind that is not
// listed refuses the option.
type decision struct {
	set     func(*mobulav1.Options)
	honours map[mobulav1.TemplateKind]string
}

// This table names the code that implements each accepted option, and the test that shows it.
func decisions() map[protoreflect.Name]decision {
	one, some := int64(kernel.Unit), int32(2)
	f, a, m := nodetest.AFunction, nodetest.AnActor, nodetest.AMethod
	type by = map[mobulav1.TemplateKind]string
	return map[protoreflect.Name]decision{
		"num_cpus": {func(o *mobulav1.Options) { o.NumCpus = &one }, by{f: "classify", a: "classify"}},
		"num_gpus": {func(o *mobulav1.Options) { o.NumGpus = &one }, by{f: "classify", a: "classify"}},
		"memory":   {func(o *mobulav1.Options) { o.Memory = &one }, by{f: "classify", a: "classify"}},
		"resources": {
			func(o *mobulav1.Options) { o.Resources = map[string]int64{"pump": kernel.Unit} },
			by{f: "classify", a: "classify"},
		},
		"env": {
			func(o *mobulav1.Options) { o.Env = map[string]string{"X": "y"} }, by{f: "workerEnv", a: "workerEnv"},
		},
		"isolation": {
			func(o *mobulav1.Options) { o.Isolation = mobulav1.Isolation_ISOLATION_PROCESS },
			by{f: "classify", a: "classify"},
		},
		"max_retries": {func(o *mobulav1.Options) { o.MaxRetries = &some },
			by{f: "TestTasksRunAgainWhenTheirProcessDies"}},
		"retry_exceptions": {func(o *mobulav1.Options) { o.RetryExceptions = true },
			by{f: "TestAUsersErrorIsRetriedAsTheOptionsSay", m: "TestARetriedUsersErrorOfACallComesFirst"}},
		"retry_exception_names": {func(o *mobulav1.Options) {
			o.RetryExceptions, o.RetryExceptionNames = true, []string{"x"}
		},
			by{f: "TestAUsersErrorIsRetriedAsTheOptionsSay", m: "TestARetriedUsersErrorOfACallComesFirst"}},
		"max_restarts": {
			func(o *mobulav1.Options) { o.MaxRestarts = &some }, by{
				a: "TestARestartedActorRunsItsConstructorAndRepeatsNoCall",
			},
		},
		"max_task_retries": {
			func(o *mobulav1.Options) { o.MaxTaskRetries = &some }, by{
				a: "callActor: the default of its methods", m: "TestCallsWithRetriesRunAgainInTheirOrder",
			},
		},
		"max_pending_calls": {
			func(o *mobulav1.Options) { o.MaxPendingCalls = &some }, by{a: "TestPendingCallsAreLimited"},
		},
		"max_concurrency": {
			func(o *mobulav1.Options) { o.MaxConcurrency = 2 }, by{
				a: "the worker; TestActorsReleaseTheirCPUWhileAllTheirCallsAreBlocked",
			},
		},
		"allow_out_of_order_execution": {func(o *mobulav1.Options) { o.AllowOutOfOrderExecution = true },
			by{a: "TestOutOfOrderCallsDoNotWaitForEachOther"}},
		"lifetime": {
			func(o *mobulav1.Options) { o.Lifetime = mobulav1.Lifetime_LIFETIME_NON_DETACHED }, by{
				f: "it is the default", a: "it is the default", m: "it is the default",
			},
		},
		"get_if_exists": {
			func(o *mobulav1.Options) { o.Name, o.GetIfExists = "n", true },
			by{a: "TestAnExistingActorIsUsedThroughAHandleOfItsOwn"},
		},
		"namespace": {func(o *mobulav1.Options) { o.Name, o.Namespace = "n", "s" }, by{a: "claimName"}},
		"name": {
			func(o *mobulav1.Options) { o.Name = "n" }, by{f: "taskRow", a: "TestNamesAreUnique", m: "taskRow"},
		},

		"retry_delay_max_ns": {
			func(o *mobulav1.Options) { o.RetryDelayMaxNs = 1e10 },
			by{f: "TestRetriesBackOff", m: "TestRetriesBackOff"},
		},

		"memory_limit": {func(o *mobulav1.Options) { o.MemoryLimit = 1 << 30 }, by{
			f: "TestATaskIsKilledOnlyAboveItsMemoryLimitAndIsNotRetried",
			a: "TestTheKernelStopsAnActorAtItsLimitAndTheActorRestarts",
		}},
		"time_limit_ns": {func(o *mobulav1.Options) { o.TimeLimitNs = 1 }, by{f: "timeLimiter"}},
		"speculative_attempts": {
			func(o *mobulav1.Options) { o.SpeculativeAttempts = &some }, by{f: "forward.Speculator; the simulator"},
		},
		"retry_delay_ns": {
			func(o *mobulav1.Options) { o.RetryDelayNs = &one }, by{
				f: "TestAPausedTaskHoldsNoResources", m: "TestPausedCallsKeepTheirOrder",
			},
		},
		"priority": {
			func(o *mobulav1.Options) { o.Priority = &some }, by{
				f: "classify; the scheduler's model test", a: "classify; the scheduler's model test",
			},
		},
		"num_returns": {
			func(o *mobulav1.Options) { o.NumReturns = &some }, by{
				f: "TestTheOptionNumReturnsCounts", m: "TestTheOptionNumReturnsCounts",
			},
		},
		"labels": {
			func(o *mobulav1.Options) { o.Labels = map[string]string{"k": "v"} },
			by{f: "taskRow", a: "actorRow", m: "taskRow"},
		},
		"no_task_events": {
			func(o *mobulav1.Options) { o.NoTaskEvents = true }, by{f: "ListTasks", a: "ListTasks", m: "ListTasks"},
		},
		"accelerator_type": {func(o *mobulav1.Options) { o.AcceleratorType = "H200" },
			by{f: "TestATypeOfAcceleratorIsAResource", a: "TestATypeOfAcceleratorIsAResource"}},
		"label_selector": {func(o *mobulav1.Options) { o.LabelSelector = map[string]string{"zone": "!a"} },
			by{f: "TestNodesAreChosenByIDAndLabels", a: "TestNodesAreChosenByIDAndLabels"}},
		"fallback_strategy": {func(o *mobulav1.Options) { o.FallbackStrategy = []string{"zone=b"} },
			by{f: "TestNodesAreChosenByIDAndLabels", a: "TestNodesAreChosenByIDAndLabels"}},
		"scheduling_strategy": {func(o *mobulav1.Options) { o.SchedulingStrategy = new(mobulav1.SchedulingStrategy) },
			by{f: "TestNodesAreChosenByIDAndLabels", a: "TestNodesAreChosenByIDAndLabels"}},
		"streaming": {func(o *mobulav1.Options) { o.Streaming = true },
			by{f: "TestItemsArriveWhileTheirTaskRuns", m: "TestItemsArriveWhileTheirTaskRuns"}},
		"generator_backpressure": {func(o *mobulav1.Options) { o.Streaming, o.GeneratorBackpressure = true, 1 },
			by{f: "TestTheProducerIsToldWhatWasRead", m: "TestTheProducerIsToldWhatWasRead"}},
		"durable": {
			func(o *mobulav1.Options) { o.Durable, o.MaxRestarts = true, new(int32(-1)) },
			by{a: "TestADurableCallIsAnsweredAfterItsCommit"},
		},
		"replace": {func(o *mobulav1.Options) {
			o.Replace, o.Name, o.MaxRestarts, o.Lifetime = true, "n", &some, mobulav1.Lifetime_LIFETIME_DETACHED
		}, by{a: "replaceCode"}},
		"max_calls": {set: func(o *mobulav1.Options) { o.MaxCalls = 1 }},
		"concurrency_groups": {
			func(o *mobulav1.Options) { o.ConcurrencyGroups = map[string]int32{"io": 2} }, by{a: "the worker"},
		},
		"concurrency_group":   {func(o *mobulav1.Options) { o.ConcurrencyGroup = "io" }, by{m: "the worker"}},
		"runtime_env":         {set: func(o *mobulav1.Options) { o.RuntimeEnv = "{}" }},
		"tensor_transport":    {set: func(o *mobulav1.Options) { o.TensorTransport = true }},
		"object_store_memory": {set: func(o *mobulav1.Options) { o.ObjectStoreMemory = 1 }},
	}
}

// A new field of Options fails this test until it has a decision.
func TestEveryOptionIsHonouredOrRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, new(nodetest.FakeProcesses).Use)
		all := decisions()
		fields := new(mobulav1.Options).ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			name := fields.Get(i).Name()
			decided, ok := all[name]
			if !ok {
				t.Errorf("option %s: is it honoured or refused?", name)
				continue
			}
			for kind := nodetest.AFunction; kind <= nodetest.AMethod; kind++ {
				refused := w.RefusalOf(t, kind, nodetest.Options(decided.set))
				honoured := decided.honours[kind] != ""
				switch {
				case honoured && refused != "":
					t.Errorf("option %s of %s is refused: %s", name, execution.KindName(kind), refused)
				case !honoured && refused == "":
					t.Errorf("option %s of %s is accepted, and nothing honours it", name, execution.KindName(kind))
				case !honoured && !strings.Contains(refused,
					strings.TrimSuffix(strings.TrimSuffix(string(name), "_names"), "_ns")):
					t.Errorf("option %s of %s is refused without being named: %s", name, execution.KindName(kind),
						refused)
				}
			}
		}
	})
}

func TestTemplatesThatMakeNoSenseAreRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		long := strings.Repeat("x", 257)
		below := int32(-2)
		for name, change := range map[string]func(*mobulav1.Template){
			"no kind":                  func(m *mobulav1.Template) { m.Kind = 0 },
			"a kind that nobody knows": func(m *mobulav1.Template) { m.Kind = 9 },
			"no name":                  func(m *mobulav1.Template) { m.Name = "" },
			"a long name":              func(m *mobulav1.Template) { m.Name = long },
			"an unknown function":      func(m *mobulav1.Template) { m.Name = "g" },
			"another signature":        func(m *mobulav1.Template) { m.Fingerprint = 8 },
			"a language without workers": func(m *mobulav1.Template) {
				m.Language = mobulav1.Language_LANGUAGE_UNSPECIFIED
			},
			"a program that is none":  func(m *mobulav1.Template) { m.Executable = "/bin" },
			"a long name of an actor": func(m *mobulav1.Template) { m.Kind, m.Options.Name = nodetest.AnActor, long },
			"a long namespace": func(m *mobulav1.Template) {
				m.Kind, m.Options.Name, m.Options.Namespace = nodetest.AnActor, "n", long
			},
			"a namespace without name": func(m *mobulav1.Template) { m.Kind, m.Options.Namespace = nodetest.AnActor, "s" },
			"get_if_exists of no name": func(m *mobulav1.Template) { m.Kind, m.Options.GetIfExists = nodetest.AnActor, true },
			"retries below -1":         func(m *mobulav1.Template) { m.Options.MaxRetries = &below },
			"restarts below -1":        func(m *mobulav1.Template) { m.Kind, m.Options.MaxRestarts = nodetest.AnActor, &below },
			"task retries below -1": func(m *mobulav1.Template) {
				m.Kind, m.Options.MaxTaskRetries = nodetest.AMethod, &below
			},
			"pending calls below -1": func(m *mobulav1.Template) {
				m.Kind, m.Options.MaxPendingCalls = nodetest.AnActor, &below
			},
			"negative concurrency": func(m *mobulav1.Template) { m.Kind, m.Options.MaxConcurrency = nodetest.AnActor, -1 },
			"negative CPUs":        func(m *mobulav1.Template) { q := int64(-1); m.Options.NumCpus = &q },
			"one GPU and a half":   func(m *mobulav1.Template) { q := int64(kernel.Unit * 3 / 2); m.Options.NumGpus = &q },
			"a GPU in a shared process": func(m *mobulav1.Template) {
				q := int64(kernel.Unit)
				m.Options.NumGpus, m.Options.Isolation = &q, mobulav1.Isolation_ISOLATION_SHARED
			},
			"an unknown isolation": func(m *mobulav1.Template) { m.Options.Isolation = 9 },
			"an unknown lifetime":  func(m *mobulav1.Template) { m.Kind, m.Options.Lifetime = nodetest.AnActor, 9 },
			"a detached task": func(m *mobulav1.Template) {
				m.Options.Lifetime = mobulav1.Lifetime_LIFETIME_DETACHED
			},
			"a variable of no name": func(m *mobulav1.Template) { m.Options.Env = map[string]string{"": "x"} },
			"a variable with =":     func(m *mobulav1.Template) { m.Options.Env = map[string]string{"A=B": "x"} },
		} {
			if w.RefusalOf(t, nodetest.AFunction, change) == "" {
				t.Errorf("%s is accepted", name)
			}
		}
	})
}

func TestACallOfARefusedTemplateSaysWhy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		c := d.Submit(d.Template(nodetest.AFunction, func(m *mobulav1.Template) { m.Name = "unknown" }))
		if e := d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT); !strings.Contains(e.GetMessage(),
			"unknown") || e.GetExecution() != nodetest.NotExecuted {
			t.Errorf("%v", e)
		}
		d.Goodbye()
		w.Quiescent()
	})
}

func TestTasksAreToldWhatTheyWereGiven(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		gpu, half := int64(kernel.Unit), int64(kernel.Unit/2)
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Options(func(o *mobulav1.Options) {
			o.NumGpus, o.NumCpus, o.Env, o.Resources = &gpu, &half, map[string]string{"MODE": "fast"},
				map[string]int64{"pump": kernel.Unit}
		})))
		wk := w.Worker()
		if s := wk.Process.Spec; !s.Isolated || s.Env["MODE"] != "fast" || s.Env["GOMAXPROCS"] != "1" {
			t.Errorf("started as %v", s)
		}
		e := wk.Executes(c)
		if r := e.GetResources(); len(e.GetGpus()) != 1 || r["GPU"] != gpu || r["CPU"] != half ||
			r["pump"] != kernel.Unit {
			t.Errorf("given %v, GPUs %v", r, e.GetGpus())
		}
	})
}

// A call that asks for too much fails, each of its results, and the session goes on.
func TestACallWithTooManyResultsFailsAlone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := nodetest.Open(t).Driver()
		for _, many := range []func(*mobulav1.Template){
			nodetest.Returns(10_001), nodetest.Options(func(o *mobulav1.Options) { o.NumReturns = new(int32(10_001)) }),
		} {
			c := d.Submit(d.Template(nodetest.AFunction, many))
			for range 10_001 {
				if e := d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT); !strings.Contains(e.GetMessage(),
					"10001") {
					t.Fatal(e)
				}
			}
		}
		d.Silence()
	})
}

func TestTheSignatureOfAMethodWithAContractIsLeftToTheActor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		otherSignature := func(m *mobulav1.Template) { m.Fingerprint = 8 }
		if w.RefusalOf(t, nodetest.AMethod, otherSignature) == "" {
			t.Error("a method with another signature and no contract is accepted")
		}
		if why := w.RefusalOf(t, nodetest.AMethod, otherSignature,
			func(m *mobulav1.Template) { m.Contract = "f()" }); why != "" {
			t.Error(why)
		}
	})
}

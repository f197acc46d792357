package workers_test

import (
	"io"
	"slices"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/system/runtimeenv"
)

func TestAGoDriverCallsPythonFunctions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver(func(h *mobulav1.Hello) {
			h.WorkingDir, h.WorkerEnv = "/work", map[string]string{
				workers.InterpreterVariable: "/opt/python",
				"PYTHONPATH":                "/lib",
			}
		})
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.InPython, func(m *mobulav1.Template) {
			m.Name, m.Portable = "package.function", true
		}))
		wk := w.PythonWorker()
		s := wk.Process.Spec
		if want := []string{"/opt/python", "-P", "-m", "mobula._zygote"}; !s.Fork || !s.Isolated ||
			s.Path != "/opt/python" || !slices.Equal(s.Args, want) {
			t.Errorf("started as %+v", s)
		}
		if s.Env[runtimeenv.PathVariable] != "/work" || s.Env["PYTHONPATH"] != "/lib" || s.Env["GOMAXPROCS"] != "" {
			t.Errorf("environment %v", s.Env)
		}
		wk.Done(wk.Executes(c), "from Python")
		if got := d.Result(c, 0); got != "from Python" {
			t.Error(got)
		}
		own := d.Submit(d.Template(nodetest.AFunction))
		gopher := w.Worker()
		gopher.Done(gopher.Executes(own), "from Go")
		if got := d.Result(own, 0); got != "from Go" {
			t.Error(got)
		}
		d.Goodbye()
		w.Quiescent()
	})
}

// inTypeScript makes a template one of TypeScript.
func inTypeScript(m *mobulav1.Template) {
	m.Name, m.Language, m.Fingerprint = "./tools.js#square", mobulav1.Language_LANGUAGE_TYPESCRIPT, 0
}

func TestWorkersInNodeJSAreStartedAsTheirDriverSays(t *testing.T) {
	t.Parallel()
	own := []string{"/bin/node", "-e", "serve"}
	for name, c := range map[string]struct {
		language mobulav1.Language
		args     []string
		want     []string
	}{
		"a driver in Node.js": {mobulav1.Language_LANGUAGE_TYPESCRIPT, own, own},
		"one that does not say how": {
			mobulav1.Language_LANGUAGE_TYPESCRIPT, nil, []string{"/opt/node", "-e", workers.ServeNode},
		},
		"a driver of another language": {mobulav1.Language_LANGUAGE_GO, nil, []string{"/opt/node", "-e", workers.ServeNode}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := nodetest.Open(t)
				d := w.Driver(func(h *mobulav1.Hello) {
					h.Language, h.Functions, h.WorkerArgs, h.WorkingDir = c.language, nil, c.args, "/work"
					h.WorkerEnv = map[string]string{workers.NodeVariable: "/opt/node"}
				})
				call := d.Submit(d.Template(nodetest.AFunction, inTypeScript))
				wk := w.WorkerIn(mobulav1.Language_LANGUAGE_TYPESCRIPT)
				if s := wk.Process.Spec; s.Fork || !s.Isolated || s.Path != c.want[0] ||
					!slices.Equal(s.Args, c.want) || s.Dir != "/work" {
					t.Errorf("started as %+v", s)
				}
				wk.Done(wk.Executes(call), "squared")
				if got := d.Result(call, 0); got != "squared" {
					t.Error(got)
				}
				d.Goodbye()
				w.Quiescent()
			})
		})
	}
}

func TestWorkersInNodeJSStartWhereTheirRuntimeEnvironmentSays(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver(func(h *mobulav1.Hello) { h.WorkingDir = "/work" })
		in := func(env string) func(*mobulav1.Template) {
			return func(m *mobulav1.Template) { m.Options.RuntimeEnv = env }
		}
		for _, env := range []string{
			`{"pip": ["numpy"]}`, `{"working_dir": "file:///tools.zip"}`, `{"py_modules": ["file:///tools"]}`,
		} {
			d.Failure(
				d.Submit(d.Template(nodetest.AFunction, inTypeScript, in(env))),
				mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV,
			)
		}
		c := d.Submit(d.Template(nodetest.AFunction, inTypeScript,
			in(`{"working_dir": "file:///tools", "env_vars": {"COLOUR": "blue"}}`)))
		wk := w.WorkerIn(mobulav1.Language_LANGUAGE_TYPESCRIPT)
		if s := wk.Process.Spec; s.Dir != "/tools" || s.Env["COLOUR"] != "blue" {
			t.Errorf("started in %q with %v", s.Dir, s.Env)
		}
		wk.Done(wk.Executes(c), "there")
		d.Result(c, 0)
	})
}

func TestAPythonDriverCallsGoFunctions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d, _ := w.PythonDriver()
		c := d.Submit(
			d.Template(nodetest.AFunction, func(m *mobulav1.Template) { m.Executable, m.Fingerprint = "/bin/sh", 0 }),
		)
		var wk *nodetest.Peer
		for wk == nil {
			if x := w.Process(); x.Spec.Path == "/bin/sh" {
				if x.Spec.Fork || x.Spec.Isolated || !slices.Equal(x.Spec.Args, []string{"sh"}) ||
					x.Spec.Env["GOMAXPROCS"] != "1" {
					t.Errorf("started as %+v", x.Spec)
				}
				wk = x.Peer(w)
				wk.Send(x.Hello())
				wk.Welcome = nodetest.Expect[*mobulav1.Welcome](wk)
			}
		}
		wk.Done(wk.Executes(c), "from Go")
		if got := d.Result(c, 0); got != "from Go" {
			t.Error(got)
		}
		for _, program := range []string{"", "sh", "/does/not/exist", "/tmp", "/etc/passwd"} {
			c := d.Submit(d.Template(nodetest.AFunction, func(m *mobulav1.Template) { m.Executable = program }))
			d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT)
		}
	})
}

func TestAWorkerOfAnotherLanguageThanWasStartedIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		w.Driver(nodetest.InPythonHello)
		x := w.Process()
		p := x.Peer(w)
		p.Send(x.Hello())
		if r := nodetest.Expect[*mobulav1.Refused](
			p,
		); r.GetError().
			GetKind() !=
			mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT {
			t.Error(r)
		}
	})
}

func TestAProgramIsSentToANodeOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenBoth(t)
		e, ok := here.N.Config.Network.(nodetest.Port)
		if !ok {
			t.Fatalf("the network is a %T", here.N.Config.Network)
		}
		for i, run := range []struct {
			content string
			fetched bool
		}{
			{"ten bytes.", true},
			{"ten bytes.", false},
			{"ten others", true},
			{"ten bytes.", false},
		} {
			before := e.Fetches.Load()
			d := here.DriverOf(run.content)
			c := d.Submit(d.Template(nodetest.AFunction, nodetest.Only("far")))
			w := there.Worker()
			started := w.Process.Spec.Executable
			if got, err := io.ReadAll(io.NewSectionReader(started, 0, 1<<20)); err != nil ||
				string(got) != run.content {
				t.Errorf("job %d: the worker is started from %q, %v", i, got, err)
			}
			if fetched := e.Fetches.Load() > before; fetched != run.fetched {
				t.Errorf("job %d: fetched %v, want %v", i, fetched, run.fetched)
			}
			w.Done(w.Executes(c), "done")
			d.Result(c, 0)
			d.Goodbye()
			there.Quiescent()
		}
		here.Quiescent()
	})
}

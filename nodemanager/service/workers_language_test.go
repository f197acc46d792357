package service

import (
	"slices"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Jobs that call functions of other languages than their driver's.

func TestAGoDriverCallsPythonFunctions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d := w.driver(func(h *mobulav1.Hello) {
			h.WorkingDir, h.WorkerEnv = "/work", map[string]string{envInterpreter: "/opt/python", "PYTHONPATH": "/lib"}
		})
		c := d.submit(d.template(aFunction, inPython, func(m *mobulav1.Template) {
			m.Name, m.Portable = "package.function", true
		}))
		wk := w.pythonWorker()
		s := wk.process.spec
		if want := []string{"/opt/python", "-P", "-m", "mobula._zygote"}; !s.Fork || !s.Isolated ||
			s.Path != "/opt/python" || !slices.Equal(s.Args, want) {
			t.Errorf("started as %+v", s)
		}
		if s.Env[envPath] != "/work" || s.Env["PYTHONPATH"] != "/lib" || s.Env["GOMAXPROCS"] != "" {
			t.Errorf("environment %v", s.Env)
		}
		wk.done(wk.executes(c), "from Python")
		if got := d.result(c, 0); got != "from Python" {
			t.Error(got)
		}
		own := d.submit(d.template(aFunction))
		gopher := w.worker()
		gopher.done(gopher.executes(own), "from Go")
		if got := d.result(own, 0); got != "from Go" {
			t.Error(got)
		}
		d.goodbye()
		w.quiescent()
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
			mobulav1.Language_LANGUAGE_TYPESCRIPT, nil, []string{"/opt/node", "-e", serveNode},
		},
		"a driver of another language": {mobulav1.Language_LANGUAGE_GO, nil, []string{"/opt/node", "-e", serveNode}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := open(t)
				d := w.driver(func(h *mobulav1.Hello) {
					h.Language, h.Functions, h.WorkerArgs, h.WorkingDir = c.language, nil, c.args, "/work"
					h.WorkerEnv = map[string]string{envNode: "/opt/node"}
				})
				call := d.submit(d.template(aFunction, inTypeScript))
				wk := w.workerIn(mobulav1.Language_LANGUAGE_TYPESCRIPT)
				if s := wk.process.spec; s.Fork || !s.Isolated || s.Path != c.want[0] ||
					!slices.Equal(s.Args, c.want) || s.Dir != "/work" {
					t.Errorf("started as %+v", s)
				}
				wk.done(wk.executes(call), "squared")
				if got := d.result(call, 0); got != "squared" {
					t.Error(got)
				}
				d.goodbye()
				w.quiescent()
			})
		})
	}
}

func TestWorkersInNodeJSStartWhereTheirRuntimeEnvironmentSays(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d := w.driver(func(h *mobulav1.Hello) { h.WorkingDir = "/work" })
		in := func(env string) func(*mobulav1.Template) {
			return func(m *mobulav1.Template) { m.Options.RuntimeEnv = env }
		}
		for _, env := range []string{
			`{"pip": ["numpy"]}`, `{"working_dir": "file:///tools.zip"}`, `{"py_modules": ["file:///tools"]}`,
		} {
			d.failure(d.submit(d.template(aFunction, inTypeScript, in(env))), mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV)
		}
		c := d.submit(d.template(aFunction, inTypeScript,
			in(`{"working_dir": "file:///tools", "env_vars": {"COLOUR": "blue"}}`)))
		wk := w.workerIn(mobulav1.Language_LANGUAGE_TYPESCRIPT)
		if s := wk.process.spec; s.Dir != "/tools" || s.Env["COLOUR"] != "blue" {
			t.Errorf("started in %q with %v", s.Dir, s.Env)
		}
		wk.done(wk.executes(c), "there")
		d.result(c, 0)
	})
}

func TestADriverInNodeJSGetsAWorkerAheadIfItHasFunctions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		w.driver(func(h *mobulav1.Hello) {
			h.Language, h.WorkerArgs = mobulav1.Language_LANGUAGE_TYPESCRIPT, []string{"/bin/node"}
			h.Functions = []*mobulav1.FunctionInfo{{Name: "./tools.js#square"}}
		})
		w.workerIn(mobulav1.Language_LANGUAGE_TYPESCRIPT)
	})
}

func TestAPythonDriverCallsGoFunctions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d, _ := w.pythonDriver()
		c := d.submit(d.template(aFunction, func(m *mobulav1.Template) { m.Executable, m.Fingerprint = "/bin/sh", 0 }))
		var wk *peer
		for wk == nil {
			if x := w.process(); x.spec.Path == "/bin/sh" {
				if x.spec.Fork || x.spec.Isolated || !slices.Equal(x.spec.Args, []string{"sh"}) ||
					x.spec.Env["GOMAXPROCS"] != "1" {
					t.Errorf("started as %+v", x.spec)
				}
				wk = x.peer(w)
				wk.send(x.hello())
				wk.welcome = expect[*mobulav1.Welcome](wk)
			}
		}
		wk.done(wk.executes(c), "from Go")
		if got := d.result(c, 0); got != "from Go" {
			t.Error(got)
		}
		for _, program := range []string{"", "sh", "/does/not/exist", "/tmp", "/etc/passwd"} {
			c := d.submit(d.template(aFunction, func(m *mobulav1.Template) { m.Executable = program }))
			d.failure(c, mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT)
		}
	})
}

func TestAWorkerOfAnotherLanguageThanWasStartedIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		w.driver(inPythonHello)
		x := w.process()
		p := x.peer(w)
		p.send(x.hello())
		if r := expect[*mobulav1.Refused](p); r.GetError().GetKind() != mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT {
			t.Error(r)
		}
	})
}

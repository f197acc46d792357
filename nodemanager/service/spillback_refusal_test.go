package service

import (
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// failStarts makes every start of a worker fail with err. If err is nil, workers start again.
func (w *world) failStarts(err error) {
	w.procs.mu.Lock()
	defer w.procs.mu.Unlock()
	w.procs.refuse = err
}

// openApart is openBoth for nodes that store files, each in its own directory.
func openApart(t *testing.T) (here, there *world) {
	t.Helper()
	return openTwo(t, onlyThere, func(here, there *Config) {
		here.Address, there.Address = "unix:"+filepath.Join(t.TempDir(), "socket"),
			"unix:"+filepath.Join(t.TempDir(), "socket")
	})
}

func TestATaskRunsElsewhereIfItsNodeCannotStartAWorker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openTwo(t)
		here.failStarts(errors.New("no interpreter here"))
		d := here.driver()
		c := d.submit(d.template(aFunction))
		w := there.worker()
		w.done(w.executes(c), "there")
		if got := d.result(c, 0); got != "there" {
			t.Errorf("the result is %q", got)
		}
	})
}

func TestATaskThatNoNodeCanStartFailsAndNamesTheNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openBoth(t)
		here.failStarts(errors.New("no interpreter here"))
		there.failStarts(errors.New("no interpreter there"))
		d := here.driver()
		message := d.failure(d.submit(d.template(aFunction)), mobulav1.ErrorKind_ERROR_KIND_WORKER_START).GetMessage()
		for _, want := range []string{
			here.n.id.String(), "no interpreter here", there.n.id.String(), "no interpreter there",
		} {
			if !strings.Contains(message, want) {
				t.Errorf("%q does not say %q", message, want)
			}
		}

		far := d.template(aFunction, only("far"))
		if e := d.failure(d.submit(far),
			mobulav1.ErrorKind_ERROR_KIND_WORKER_START); e.GetNode() != there.n.id.String() {
			t.Errorf("the error is %v", e)
		}
		there.failStarts(nil)
		again := d.submit(far)
		there.worker().executes(again)
	})
}

// The other node has the resource but never has room, so only the node that has refused can run the task.
func TestANodeIsTriedAgainAfterItCouldNotStartAWorker(t *testing.T) {
	t.Parallel()
	for _, failing := range []string{"origin", "middle"} {
		t.Run(failing, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := openThreeNodes(t)
				origin := c.nodes["origin"]
				holder := c.d.submit(c.d.template(anActor, options(func(o *mobulav1.Options) {
					o.NumCpus, o.Resources = new(int64),
						map[string]int64{"third": unit, "member": unit, "pump": 2 * unit}
				})))
				c.worker("third").done(c.worker("third").executes(holder), "created")
				c.d.result(holder, 0)
				origin.knows(relayNodes[failing], relayNodes["third"])
				origin.locked(func(n *Node) { n.limits.refusal = 10 * time.Millisecond })

				c.nodes[failing].failStarts(errors.New("too many open files"))
				resource := map[string]string{"origin": "pump", "middle": "member"}[failing]
				task := c.d.submit(c.d.template(aFunction, only(resource),
					options(func(o *mobulav1.Options) { o.Isolation = mobulav1.Isolation_ISOLATION_PROCESS })))
				wait.UntilMet(t, func() (why string) {
					why = "no refusal has expired"
					origin.locked(func(n *Node) {
						if o := n.dir.Lookup(task.object(0)); o != nil &&
							taskOfObject(o).tmpl.routing.refusals.expired > 0 {
							why = ""
						}
					})
					return why
				})
				c.nodes[failing].failStarts(nil)
				c.nodes[failing].worker().executes(task)
			})
		})
	}
}

func TestANestedTaskGoesToAThirdNodeWhenAnActorHoldsItsResource(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := &fakeNetwork{t: t, nodes: make(map[id.Node]*Node)}
		var worlds []*world
		for i, custom := range []map[string]int64{nil, {"far": unit, "second": unit}, {"far": unit}} {
			w := open(t, func(c *Config) {
				c.NodeID, c.Network = id.Node{byte(i + 1)}, port{network, id.Node{byte(i + 1)}}
				maps.Copy(c.Resources.Custom, custom)
			})
			network.nodes[w.n.id], worlds = w.n, append(worlds, w)
		}
		first, second, third := worlds[0], worlds[1], worlds[2]
		first.knows(second.n.id)
		second.knows(third.n.id)
		third.knows(second.n.id)
		d := first.driver()
		holder := d.submit(d.template(anActor, only("far")))
		w := second.worker()
		w.done(w.executes(holder), "created")
		d.result(holder, 0)
		outer := d.submit(d.template(aFunction, only("second")))
		w = second.worker()
		w.executes(outer)
		inner := w.submit(w.template(aFunction, only("far")))
		third.worker().executes(inner)
	})
}

// startedProgram returns the downloaded file from which a member starts a worker, or nil if the member uses its own
// file.
func startedProgram(t *testing.T, membersBuild, driversBuild string) *os.File {
	t.Helper()
	here, there := openApart(t)
	d := here.driver()
	dir := t.TempDir()
	path, driversCopy := filepath.Join(dir, "program"), filepath.Join(dir, "copy")
	for name, content := range map[string]string{path: membersBuild, driversCopy: driversBuild} {
		if err := os.WriteFile(name, []byte(content), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	// The nodes share a file system, so the driver's node is made to offer another file under that path.
	here.locked(func(n *Node) {
		for _, j := range n.jobs.byID {
			j.code.shipped.hashes[path] = func() (string, error) {
				return n.shipper.offer(j, &mobulav1.OfferCode{Path: driversCopy})
			}
		}
	})
	d.submit(d.template(aFunction, only("far"), func(m *mobulav1.Template) { m.Executable, m.Fingerprint = path, 0 }))
	return there.process().spec.Executable
}

func TestANodeKeepsItsOwnProgramIfTheDriversIsForAnotherProcessor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		header := "\x7fELF" + strings.Repeat("\x00", 14)
		if startedProgram(t, header+"\xb7\x00", header+"\x3e\x00") != nil {
			t.Error("an arm64 node starts its worker from the driver's build for amd64")
		}
	})
}

func TestAProgramThatATemplateNamesIsCopiedToANodeThatLacksIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		started := startedProgram(t, "an older build", "the driver's build")
		if started == nil {
			t.Fatal("the worker is started from the node's own file")
		}
		if got, err := io.ReadAll(io.NewSectionReader(started, 0, 1<<20)); err != nil ||
			string(got) != "the driver's build" {
			t.Errorf("the worker is started from %q, %v", got, err)
		}
	})
}

func TestADirectoryIsCopiedToANodeThatLacksItsModule(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openApart(t)
		project, missing := t.TempDir(), filepath.Join(t.TempDir(), "project")
		if err := os.WriteFile(filepath.Join(project, "main.mjs"), []byte("the module"), 0o600); err != nil {
			t.Fatal(err)
		}
		square := func(m *mobulav1.Template) {
			m.Language, m.Name, m.Fingerprint = mobulav1.Language_LANGUAGE_TYPESCRIPT, "./main.mjs#square", 0
		}
		inMissing := func(h *mobulav1.Hello) { h.WorkingDir = missing }

		d := here.driver(inMissing)
		e := d.failure(d.submit(d.template(aFunction, only("far"), square)), mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV)
		if !strings.Contains(e.GetMessage(), missing+" are missing on node "+there.n.id.String()) {
			t.Errorf("the error is %q", e.GetMessage())
		}

		d = here.driver(inMissing)
		// The nodes share a file system, so the driver's node is made to offer another directory under that path.
		here.locked(func(n *Node) {
			j := n.jobs.get(id.Job(d.welcome.GetJobId()))
			j.code.shipped.hashes[missing] = func() (string, error) {
				return n.shipper.offer(j, &mobulav1.OfferCode{Path: project, Directory: true})
			}
		})
		d.submit(d.template(aFunction, only("far"), square))
		dir := there.process().spec.Dir
		if got, err := os.ReadFile(filepath.Join(dir, "main.mjs")); err != nil || string(got) != "the module" {
			t.Errorf("the worker starts in %s, which has %q, %v", dir, got, err)
		}
	})
}

func TestNoDirectoryIsCopiedForAModuleOutsideIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openApart(t)
		d := here.driver(func(h *mobulav1.Hello) { h.WorkingDir = filepath.Join(t.TempDir(), "missing") })
		d.submit(d.template(aFunction, only("far"), func(m *mobulav1.Template) {
			m.Language, m.Name, m.Fingerprint = mobulav1.Language_LANGUAGE_TYPESCRIPT, "/installed/main.mjs#square", 0
		}))
		if source := there.process().spec.Env[envSource]; source != "" {
			t.Errorf("the worker starts in a copy of %s", source)
		}
	})
}

func TestPathsInTheCommandOfAWorkerFollowTheCopy(t *testing.T) {
	t.Parallel()
	command := []string{
		"/my app/node", "-r", "/my app/a.js", "--import=/my app/b.js", "-e",
		`f("file:///my%20app/c.js", "/my app/d.js", "/my apps/e.js")`, "--", "/my app/f",
	}
	want := `/my app/node -r /copy/a.js --import=/copy/b.js -e f("file:///copy/c.js", "/copy/d.js", "/my apps/e.js") -- /my app/f`
	if got := strings.Join(movePaths(command, "/my app", "/copy"), " "); got != want {
		t.Errorf("the command is %s", got)
	}
}

package peers_test

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/system/runtimeenv"
)

// openApart starts two nodes that store files, each in its own directory.
func openApart(t *testing.T) (here, there *nodetest.World) {
	t.Helper()
	return nodetest.OpenTwo(t, nodetest.OnlyThere, func(here, there *kernel.Config) {
		here.Address, there.Address = "unix:"+filepath.Join(t.TempDir(), "socket"),
			"unix:"+filepath.Join(t.TempDir(), "socket")
	})
}

// startedProgram returns the downloaded file from which a member starts a worker, or nil if the member uses its own
// file.
func startedProgram(t *testing.T, membersBuild, driversBuild string) *os.File {
	t.Helper()
	here, there := openApart(t)
	d := here.Driver()
	dir := t.TempDir()
	path, driversCopy := filepath.Join(dir, "program"), filepath.Join(dir, "copy")
	for name, content := range map[string]string{path: membersBuild, driversCopy: driversBuild} {
		if err := os.WriteFile(name, []byte(content), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	// The nodes share a file system, so the driver's node is made to offer another file under that path.
	here.Locked(func(n *nodetest.Node) {
		for j := range n.Jobs.Values() {
			j.Code.Shipped.Hashes[path] = func() (string, error) {
				return n.Shipper.Offer(j, &mobulav1.OfferCode{Path: driversCopy})
			}
		}
	})
	d.Submit(d.Template(nodetest.AFunction, nodetest.Only("far"),
		func(m *mobulav1.Template) { m.Executable, m.Fingerprint = path, 0 }))
	return there.Process().Spec.Executable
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

		d := here.Driver(inMissing)
		e := d.Failure(d.Submit(d.Template(nodetest.AFunction, nodetest.Only("far"), square)),
			mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV)
		if !strings.Contains(e.GetMessage(), missing+" are missing on node "+there.N.ID.String()) {
			t.Errorf("the error is %q", e.GetMessage())
		}

		d = here.Driver(inMissing)
		// The nodes share a file system, so the driver's node is made to offer another directory under that path.
		here.Locked(func(n *nodetest.Node) {
			j := n.Jobs.Get(id.Job(d.Welcome.GetJobId()))
			j.Code.Shipped.Hashes[missing] = func() (string, error) {
				return n.Shipper.Offer(j, &mobulav1.OfferCode{Path: project, Directory: true})
			}
		})
		d.Submit(d.Template(nodetest.AFunction, nodetest.Only("far"), square))
		dir := there.Process().Spec.Dir
		if got, err := os.ReadFile(filepath.Join(dir, "main.mjs")); err != nil || string(got) != "the module" {
			t.Errorf("the worker starts in %s, which has %q, %v", dir, got, err)
		}
	})
}

func TestNoDirectoryIsCopiedForAModuleOutsideIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openApart(t)
		d := here.Driver(func(h *mobulav1.Hello) { h.WorkingDir = filepath.Join(t.TempDir(), "missing") })
		d.Submit(d.Template(nodetest.AFunction, nodetest.Only("far"), func(m *mobulav1.Template) {
			m.Language, m.Name, m.Fingerprint = mobulav1.Language_LANGUAGE_TYPESCRIPT, "/installed/main.mjs#square", 0
		}))
		if source := there.Process().Spec.Env[runtimeenv.SourceVariable]; source != "" {
			t.Errorf("the worker starts in a copy of %s", source)
		}
	})
}

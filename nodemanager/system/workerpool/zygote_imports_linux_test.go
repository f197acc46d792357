//go:build !portable

package workerpool

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// importingSpecs installs some packages, and returns their directory and a function that creates the specs of workers
// that wait for them.
func importingSpecs(t *testing.T, p *pool) (site string, spec func(imports ...string) Spec) {
	t.Helper()
	python, home := pythonHome(t)
	site = filepath.Join(home, "site-packages")
	for name, text := range map[string]string{
		"one": "", "two": "", "opens": "file = open('/dev/zero')", "dies": "import os; os._exit(7)",
		"hangs": "import time; open(__file__ + '.began', 'w').close(); time.sleep(600)",
	} {
		if err := errors.Join(os.MkdirAll(site, 0o755),
			os.WriteFile(filepath.Join(site, name+".py"), []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return site, func(imports ...string) Spec {
		s := p.forkedSpec(python, home+":"+site, "serve")
		s.Imports = imports
		return s
	}
}

func TestImportsShareTheirFirstZygotesAndDieWithThem(t *testing.T) {
	t.Parallel()
	p := open(t, Config{})
	_, spec := importingSpecs(t, p)
	short := p.startSpec(spec("one"))
	p.ready(short)
	long := p.startSpec(spec("one", "two"))
	p.ready(long)
	shared := short.forked.zygote
	if long.forked.zygote.parent != shared {
		t.Fatal("the second package was not added to the zygote of the first")
	}
	if err := syscall.Kill(shared.parent.proc.pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	for range 2 { // The workers exit in any order.
		select {
		case e := <-p.events:
			if e.Exit == nil || e.Exit.Cause != CauseZygote {
				t.Errorf("the worker's exit: %v", e.Exit)
			}
		case <-time.After(waitLimit):
			t.Fatal("a worker has outlived its zygote")
		}
	}
	next := p.startSpec(spec("one"))
	p.ready(next)
	if z := next.forked.zygote; z == shared || z.parent == nil {
		t.Error("the package was not imported again")
	}
}

func TestAFailedImportIsLoggedOnceAndLeftOut(t *testing.T) {
	t.Parallel()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = log.Close() })
	p := open(t, Config{Logger: slog.New(slog.NewTextHandler(log, nil))})
	_, spec := importingSpecs(t, p)
	for range 2 {
		pr := p.startSpec(spec("opens", "dies", "missing", "one"))
		p.ready(pr)
		if parent := pr.forked.zygote.parent; parent == nil || parent.parent != nil {
			t.Error("the worker's zygote does not have exactly one package")
		}
	}
	text, err := os.ReadFile(log.Name())
	for _, want := range []string{
		"open files: /dev/zero", "package=dies", "no installed package has that import name",
	} {
		if err != nil || strings.Count(string(text), want) != 1 {
			t.Errorf("want %q once in the log (%v):\n%s", want, err, text)
		}
	}
}

func TestTheEndOfAJobStopsItsImport(t *testing.T) {
	t.Parallel()
	p := open(t, Config{})
	site, spec := importingSpecs(t, p)
	s := spec("hangs", "one")
	go func() {
		if z, err := p.awaitZygote(t.Context(), s); err == nil {
			z.release()
		}
	}()
	wait.Until(t, "the import has begun", func() bool {
		_, err := os.Stat(filepath.Join(site, "hangs.py.began"))
		return err == nil
	})
	p.Forget(s.Job)
	wait.Until(t, "no zygote is left", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return len(p.zygotes) == 0 && len(p.zygoteSlots) == 0
	})
}

func TestAWorkerWithOnlyImportsNeverDescendsFromThePreloadedZygote(t *testing.T) {
	t.Parallel()
	p := open(t, Config{})
	_, spec := importingSpecs(t, p)
	start := func(only bool, imports ...string) *zygote {
		s := spec(imports...)
		s.OnlyImports = only
		pr := p.startSpec(s)
		p.ready(pr)
		return pr.forked.zygote
	}
	first := start(false)
	if start(true) != first {
		t.Error("a further zygote was started although nothing is preloaded")
	}
	preloading := spec()
	preloading.Preload = map[string]string{"MOBULA_PRELOAD": "two", "MOBULA_CHURN": "1"}
	p.Preload(preloading)
	wait.Until(t, "the preloaded zygote has replaced the first", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.zygoteSlots[zygoteKey(preloading)].zygote != first
	})
	if !start(false, "one").parent.hasPreload {
		t.Fatal("an ordinary worker does not descend from the preloaded zygote")
	}
	own := start(true)
	if own.hasPreload || start(true, "one").parent != own {
		t.Error("a worker has packages that it has not asked for")
	}
}

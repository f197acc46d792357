//go:build !portable

//nolint:paralleltest // The tests move this process between control groups.
package cgroup

import (
	"cmp"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
)

var isolation = Config{Isolate: true, CPUs: 4, ReservedCPUs: 1, MemoryBytes: 2 << 30, ReservedBytes: 512 << 20}

// enterScope moves this process into a new group that has some controllers, as "systemd-run --scope" does. At the end,
// the test fails unless the group is as it was.
func enterScope(t *testing.T, controllers string) string {
	t.Helper()
	spare := os.Getenv("MOBULA_TEST_SPARE_GROUP")
	if spare == "" {
		t.Skip("no control groups can be created without moving the processes of other tests")
	}
	home, slice := groupOfThisProcess(t), filepath.Join(spare, "slice")
	scope := filepath.Join(slice, "scope")
	if err := cmp.Or(write(spare, subtreeFile, "+memory +cpu"), os.MkdirAll(scope, dirMode),
		write(slice, subtreeFile, controllers), move(os.Getpid(), scope)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if left := slices.Concat(subgroups(scope), words(scope, subtreeFile)); len(left) > 0 {
			t.Errorf("%v are left", left)
		}
		if err := errors.Join(move(os.Getpid(), home), killAndRemove(slice)); err != nil {
			t.Error(err)
		}
	})
	return scope
}

func groupOfThisProcess(t *testing.T) string {
	t.Helper()
	l, err := readLayout(Config{})
	if err != nil {
		t.Fatal(err)
	}
	return l.Home
}

// openNode returns the groups of a node, which exist.
func openNode(t *testing.T, cfg Config) *tree {
	t.Helper()
	groups, err := Open(cfg, slog.New(slog.NewTextHandler(t.Output(), nil)))
	node, ok := groups.(*tree)
	if err != nil || !ok {
		t.Fatal(err)
	}
	if err := node.prepare(); err != nil {
		t.Fatal(err)
	}
	return node
}

func TestIsolationWithoutTheControllerCPUKeepsTheMemoryLimits(t *testing.T) {
	enterScope(t, "+memory")
	if way, err := Probe(isolation); way != Version2WithoutCPU {
		t.Errorf("the way is %s: %v", way, err)
	}
	node, worker := openNode(t, isolation), startInGroup(t, 0)
	g := node.New(64 << 20)
	g.Enter(worker)
	dir := node.layout.workerDirs("1")[0]
	if limit := words(dir, "memory.max"); !slices.Equal(limit, []string{"67108864"}) || len(members(dir)) != 1 {
		t.Errorf("the group of %v has the limit %v", members(dir), limit)
	}
	// Linux returns 20 minus the nice value.
	if got, err := syscall.Getpriority(syscall.PRIO_PROCESS, worker); 20-got != min(ownNice()+niceStep, niceMax) {
		t.Errorf("the worker's nice value is %d: %v", 20-got, err)
	}
	if err := node.Close(); err != nil {
		t.Error(err)
	}
}

func TestTwoNodesOfOneShellAreSiblingsAndMayExitInAnyOrder(t *testing.T) {
	for _, order := range []string{"first second", "second first", "together"} {
		for name, cfg := range map[string]Config{"with isolation": isolation, "without": {}} {
			t.Run(order+" "+name, func(t *testing.T) {
				scope := enterScope(t, "+memory +cpu")
				shell, first := startInGroup(t, 0), openNode(t, isolation)
				// This process now stands for the shell's next child.
				if err := move(os.Getpid(), filepath.Join(first.layout.Memory, othersName)); err != nil {
					t.Fatal(err)
				}
				second := openNode(t, cfg)
				if filepath.Dir(second.layout.Memory) != scope {
					t.Errorf("the second node has the directory %s", second.layout.Memory)
				}
				closeInOrder(t, order, first, second)
				if got := members(scope); !slices.Contains(got, shell) || !slices.Contains(got, os.Getpid()) {
					t.Errorf("the shell %d and this process are not both among %v", shell, got)
				}
			})
		}
	}
}

func closeInOrder(t *testing.T, order string, first, second *tree) {
	t.Helper()
	nodes := []*tree{first, second}
	if strings.HasPrefix(order, "second") {
		slices.Reverse(nodes)
	}
	var closing sync.WaitGroup
	for _, node := range nodes {
		closing.Go(func() {
			if err := node.Close(); err != nil {
				t.Error(err)
			}
		})
		if order != "together" {
			closing.Wait()
		}
	}
	closing.Wait()
}

// Ordinary files stand for the group, because the check only reads.
func TestOnlyTheNodesDriverAndItsDescendantsMayBeMovedWithoutIsolation(t *testing.T) {
	base, driver := t.TempDir(), os.Getppid()
	for _, c := range []struct {
		what            string
		driver, process int
		allowed         bool
	}{
		{"the node", 0, os.Getpid(), true},
		{"the shell of a standing node", 0, driver, false},
		{"the driver", driver, driver, true},
		{"a subprocess of the driver", driver, os.Getpid(), true},
		{"the driver's shell", os.Getpid(), driver, false},
	} {
		files := map[string]string{
			"cgroup.type": "domain", "cgroup.controllers": "memory", procsFile: strconv.Itoa(c.process),
		}
		for name, text := range files {
			if err := os.WriteFile(filepath.Join(base, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		v := version2{layout{Way: Version2, Memory: filepath.Join(base, topPrefix+"A")}}
		if err := v.check(Config{Driver: c.driver}); (err == nil) != c.allowed {
			t.Errorf("with %s, the error is %v", c.what, err)
		}
	}
}

//go:build linux && !portable

//nolint:paralleltest // The tests set variables, and move this process between control groups.
package greedy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/internal/cgroup"
	"github.com/mobula-dev/mobula/internal/machine"
	"github.com/mobula-dev/mobula/tests/framework/fixture"
	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/framework/long"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// limit is the memory limit of the annotated functions.
const limit = 256 << 20

// envSpareGroup names an empty group of version 2 that the tests may use. It also says that no other tests run in this
// process's group, so that a node may move its processes.
const envSpareGroup = "MOBULA_TEST_SPARE_GROUP"

func TestMain(m *testing.M) { os.Exit(harness.Main(m, nil)) }

// needGroups skips a test unless a node with isolation can create control groups.
func needGroups(t *testing.T) {
	t.Helper()
	way, err := cgroup.Probe(cgroup.Config{Isolate: true})
	switch spare := os.Getenv(envSpareGroup); {
	case spare != "" && way != cgroup.Version2:
		t.Fatalf("the way is %s: %v", way, err)
	case err != nil:
		t.Skipf("no control groups can be created: %v", err)
	case way != cgroup.Version1 && spare == "":
		t.Skip("no control groups can be created without moving the processes of other tests")
	}
}

func start(t *testing.T, isolation agent.Isolation) (*harness.Node, context.Context) {
	t.Helper()
	node := harness.StartNode(t, agent.Config{CPUs: 4, StoreBytes: 512 << 20, Isolation: isolation})
	ctx := harness.Open(t, mobula.WithAddress(node.Address))
	return node, ctx
}

// inEachWay runs a test on a node with whatever the machine offers, on one that polls, and on one with isolation.
func inEachWay(t *testing.T, test func(ctx context.Context, t *testing.T)) {
	t.Helper()
	for _, way := range []string{"default", "polling", "isolation"} {
		t.Run(way, func(t *testing.T) {
			switch way {
			case "polling":
				t.Setenv(cgroup.Variable, "0")
			case "isolation":
				needGroups(t)
			}
			_, ctx := start(t, agent.Isolation{Enabled: way == "isolation"})
			test(ctx, t)
		})
	}
}

// groupsOf returns the control groups of a process, as /proc shows them.
func groupsOf(t *testing.T, pid int) string {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// workerDirs returns the directories of a worker's own groups.
func workerDirs(t *testing.T, pid int) (dirs []string) {
	t.Helper()
	line := regexp.MustCompile(`(?m)^\d+:([\w,]*):.*(/mobula-node-\w+/workers/\d+)$`)
	for _, m := range line.FindAllStringSubmatch(groupsOf(t, pid), -1) {
		// In a container, the mount shows only the end of the path.
		_ = filepath.WalkDir("/sys/fs/cgroup/"+m[1], func(dir string, _ fs.DirEntry, _ error) error {
			if !strings.HasSuffix(dir, m[2]) {
				return nil // Other tests remove their groups meanwhile, so errors are ignored.
			}
			dirs = append(dirs, dir)
			return fs.SkipAll
		})
	}
	return dirs
}

func TestATaskOverItsLimitFailsAloneAndIsNotRetried(t *testing.T) {
	inEachWay(t, func(ctx context.Context, t *testing.T) {
		t.Helper()
		neighbour := NewTenantRemote(ctx)
		pid := harness.Get(t, neighbour.TakeRemote(ctx, 0))
		e := harness.Failure(t, KeepRemote(ctx, 400, time.Hour), mobula.OutOfMemory)
		if e.MemoryLimit != limit || e.PeakMemory < limit || e.Attempt > 1 ||
			!strings.Contains(e.Error(), "Keep did not finish: it exceeded its memory limit of 256") {
			t.Errorf("attempt %d has a peak of %d and a limit of %d: %v", e.Attempt, e.PeakMemory, e.MemoryLimit, e)
		}
		if got := harness.Get(t, neighbour.TakeRemote(ctx, 0)); got != pid {
			t.Errorf("the neighbour has moved from process %d to %d", pid, got)
		}
		failed, err := mobula.ListTasks(ctx, mobula.Filter{State: "FAILED"})
		if err != nil || len(failed) != 1 || failed[0].Use.PeakMemory != uint64(e.PeakMemory) {
			t.Errorf("the failed tasks are %+v, with the error %v", failed, err)
		}
		wait.Until(t, "the neighbour is listed with its memory", func() bool {
			actors, _ := mobula.ListActors(ctx, mobula.Filter{State: "ALIVE"})
			return len(actors) == 1 && actors[0].Use.PeakMemory > 0
		})
	})
}

func TestMemoryThatATaskLeavesDoesNotCountAgainstTheNext(t *testing.T) {
	inEachWay(t, func(ctx context.Context, t *testing.T) {
		t.Helper()
		first := harness.Get(t, KeepRemote(ctx, 140, 0))
		if second := harness.Get(t, KeepRemote(ctx, 140, 0)); second == first {
			t.Errorf("both tasks ran in process %d", first)
		}
	})
}

func TestStoredValuesDoNotCountAgainstTheirWriter(t *testing.T) {
	inEachWay(t, func(ctx context.Context, t *testing.T) {
		t.Helper()
		if refs := harness.Get(t, StoreRemote(ctx, 80)); len(refs) != 80 {
			t.Errorf("there are %d refs", len(refs))
		}
	})
}

// Polling would let the call finish, because it returns as soon as it has its memory.
func TestTheKernelStopsAnActorAtItsLimitAndTheActorRestarts(t *testing.T) {
	needGroups(t)
	_, ctx := start(t, agent.Isolation{Enabled: true})
	a := NewTenantRemote(ctx, mobula.MemoryLimit(limit), mobula.MaxRestarts(1))
	first := harness.Get(t, a.TakeRemote(ctx, 0))
	dirs := workerDirs(t, first)
	for _, name := range []string{"memory.max", "memory.limit_in_bytes"} {
		if text, err := os.ReadFile(filepath.Join(dirs[0], name)); err == nil && string(text) != "268435456\n" {
			t.Errorf("%s is %q", name, text)
		}
	}
	_, err := a.TakeRemote(ctx, 300).Get(ctx)
	if err == nil {
		t.Fatal("the actor has taken more than its limit")
	}
	wait.Until(t, "the actor has restarted", func() bool {
		pid, err := a.TakeRemote(ctx, 0).Get(ctx)
		return err == nil && pid != first
	})
	awaitRemoval(t, dirs...)
	if e := harness.Failure(t, a.TakeRemote(ctx, 300), mobula.ActorDied); e.MemoryLimit != limit {
		t.Errorf("the actor has died with the limit %d: %v", e.MemoryLimit, e)
	}
}

func TestATaskFailsIfTheKernelHasKilledItsSubprocess(t *testing.T) {
	needGroups(t)
	_, ctx := start(t, agent.Isolation{Enabled: true})
	for range 8 { // Polling would notice the kill in some of the runs.
		if e := harness.Failure(t, OutliveRemote(ctx), mobula.OutOfMemory); e.MemoryLimit != limit || e.Attempt > 1 {
			t.Errorf("attempt %d has failed with the limit %d: %v", e.Attempt, e.MemoryLimit, e)
		}
	}
}

func TestStoredValuesMakeNoRoomForOtherSharedMemory(t *testing.T) {
	needGroups(t)
	_, ctx := start(t, agent.Isolation{Enabled: true})
	if e := harness.Failure(t, ShareRemote(ctx, 16), mobula.OutOfMemory); e.MemoryLimit != limit {
		t.Errorf("the task has failed with the limit %d: %v", e.MemoryLimit, e)
	}
}

func TestWithoutIsolationOnlyALimitedWorkerGetsAGroup(t *testing.T) {
	needGroups(t)
	node, ctx := start(t, agent.Isolation{})
	own := groupsOf(t, os.Getpid())
	a := NewTenantRemote(ctx, mobula.MemoryLimit(limit))
	limited := harness.Get(t, a.TakeRemote(ctx, 0))
	// In version 2, the node may not move this process out of the way.
	way, _ := cgroup.Probe(cgroup.Config{})
	if want := way == cgroup.Version1 || own == "0::/\n"; (len(workerDirs(t, limited)) == 1) != want {
		t.Errorf("the limited worker is in %s", groupsOf(t, limited))
	}
	b := NewTenantRemote(ctx)
	later := harness.Get(t, b.TakeRemote(ctx, 0))
	for _, pid := range []int{node.PID(), later, os.Getpid()} {
		if got := groupsOf(t, pid); got != own {
			t.Errorf("process %d, which is not worker %d, has moved to %s", pid, limited, got)
		}
	}
	runtime.KeepAlive([]any{a, b})
}

func TestManyThreadsTakeNoMoreThanTheirWorkersShare(t *testing.T) {
	long.Test(t, "it keeps a CPU busy for seconds")
	needGroups(t)
	_, ctx := start(t, agent.Isolation{Enabled: true})
	for cpus, want := range map[float64]float64{0: 0.5, 3: 0.75} {
		greedy, modest := NewTenantRemote(ctx, mobula.CPU(1)), NewTenantRemote(ctx, mobula.CPU(cpus))
		harness.Get(t, greedy.TakeRemote(ctx, 0))
		harness.Get(t, modest.TakeRemote(ctx, 0))
		wait.UntilMet(t, func() string { // On a loaded machine, a call may start late.
			start := time.Now().Add(500 * time.Millisecond)
			end := start.Add(time.Second)
			many, one := greedy.SpinRemote(ctx, 12, start, end), modest.SpinRemote(ctx, 1, start, end)
			other, own := harness.Get(t, many), harness.Get(t, one)
			share := float64(own) / float64(own+other)
			t.Logf("one thread with a request of %v CPUs got %.0f %% beside twelve threads with one", cpus, 100*share)
			if !(math.Abs(share-want) < 0.12) {
				return fmt.Sprintf("the share is %.2f, want %.2f", share, want)
			}
			return ""
		})
		for _, a := range []TenantHandle{greedy, modest} {
			if err := mobula.Kill(a); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestWithoutGroupsIsolationLowersThePriorityOfWorkers(t *testing.T) {
	t.Setenv(cgroup.Variable, "0")
	for _, enabled := range []bool{false, true} {
		node, ctx := start(t, agent.Isolation{Enabled: enabled})
		a := NewTenantRemote(ctx)
		// Linux returns 20 minus the nice value.
		ofWorker, err := syscall.Getpriority(syscall.PRIO_PGRP, harness.Get(t, a.TakeRemote(ctx, 0)))
		ofNode, nodeErr := syscall.Getpriority(syscall.PRIO_PROCESS, node.PID())
		want := ofNode
		if enabled {
			want = max(1, ofNode-10)
		}
		if err := errors.Join(err, nodeErr); err != nil || ofWorker != want {
			t.Errorf("with isolation %t, the worker's best thread has %d, and the node %d: %v", enabled, ofWorker,
				ofNode, err)
		}
		runtime.KeepAlive(a)
	}
}

func awaitRemoval(t *testing.T, dirs ...string) {
	t.Helper()
	for _, dir := range dirs {
		wait.Until(t, dir+" is removed", func() bool {
			_, err := os.Stat(dir)
			return errors.Is(err, fs.ErrNotExist)
		})
	}
}

// occupiedNode starts a node with isolation and a worker, and returns the node's directories.
func occupiedNode(t *testing.T, path string) (node *harness.Node, tops []string) {
	t.Helper()
	node, ctx := start(t, agent.Isolation{Enabled: true, CgroupPath: path})
	a := NewTenantRemote(ctx)
	for _, dir := range workerDirs(t, harness.Get(t, a.TakeRemote(ctx, 0))) {
		tops = append(tops, filepath.Dir(filepath.Dir(dir)))
	}
	if len(tops) == 0 || !strings.Contains(groupsOf(t, node.PID()), filepath.Base(tops[0])+"/node\n") {
		t.Fatalf("the worker is below %v, and the node is in %s", tops, groupsOf(t, node.PID()))
	}
	runtime.KeepAlive(a)
	return node, tops
}

func TestANodeLeavesNoGroupAfterItsExitOrItsCrash(t *testing.T) {
	needGroups(t)
	own := groupsOf(t, os.Getpid())
	for _, crash := range []bool{false, true} {
		node, tops := occupiedNode(t, "")
		if crash {
			node.Signal(t, syscall.SIGKILL)
		} else {
			node.Finish()
		}
		node.Wait(t)
		awaitRemoval(t, tops...)
		if got := groupsOf(t, os.Getpid()); got != own {
			t.Errorf("this process was in %s, and is now in %s", own, got)
		}
	}
}

func TestANodeThatIsRestartedAtOnceAfterACrashGetsTheSamePlace(t *testing.T) {
	needGroups(t)
	node, first := occupiedNode(t, "")
	for range 3 {
		node.Signal(t, syscall.SIGKILL)
		node.Wait(t)
		var tops []string
		if node, tops = occupiedNode(t, ""); filepath.Dir(tops[0]) != filepath.Dir(first[0]) {
			t.Fatalf("the first node had %s, and a later one has %s", first[0], tops[0])
		}
	}
}

func TestANodeRemovesTheGroupsOfADeadNodeButNotOfALiveOne(t *testing.T) {
	needGroups(t)
	path := os.Getenv(envSpareGroup)
	_, tops := occupiedNode(t, path)
	if path != "" && filepath.Dir(tops[0]) != path {
		t.Errorf("the node's directory %s is not in %s", tops[0], path)
	}
	abandoned := filepath.Join(filepath.Dir(tops[0]), fmt.Sprint("mobula-node-dead", os.Getpid()))
	empty := filepath.Join(tops[0], "workers", "empty")
	// Another test's node may remove the first group at once.
	_ = os.MkdirAll(filepath.Join(abandoned, "workers", "1"), 0o755)
	if err := os.Mkdir(empty, 0o755); err != nil {
		t.Fatal(err)
	}
	occupiedNode(t, path)
	awaitRemoval(t, abandoned)
	if _, err := os.Stat(empty); err != nil {
		t.Errorf("a group of the live node is gone: %v", err)
	}
}

// startInContainer starts a node in a control group that has a memory limit. used returns the group's use.
func startInContainer(t *testing.T, bytes int, cfg agent.Config) (node *harness.Node, used func() uint64) {
	t.Helper()
	groups, err := cgroup.Open(cgroup.Config{}, slog.New(slog.DiscardHandler))
	var layout struct{ Memory string }
	if err := errors.Join(err, json.Unmarshal([]byte(groups.Layout()), &layout)); err != nil {
		t.Fatal(err)
	}
	own := filepath.Dir(layout.Memory)
	dir, file := filepath.Join(own, fmt.Sprint("container-", os.Getpid())), "memory.limit_in_bytes"
	if spare := os.Getenv(envSpareGroup); spare != "" {
		dir, file = filepath.Join(filepath.Dir(spare), "container"), "memory.max"
	}
	write := func(dir, file string, n int) {
		if err := os.WriteFile(filepath.Join(dir, file), fmt.Append(nil, n), 0); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { wait.Until(t, dir+" is empty", func() bool { return os.Remove(dir) == nil }) })
	write(dir, file, bytes)
	write(dir, "cgroup.procs", os.Getpid())
	defer write(own, "cgroup.procs", os.Getpid())
	container := machine.This()
	return harness.StartNode(t, cfg), func() uint64 {
		memory, _ := container.Memory()
		return memory.Used
	}
}

func TestAShortageKillsTheLeakingActorAndNotTheSmallOnesThatCouldRestart(t *testing.T) {
	needGroups(t)
	if host, _ := machine.This().FullestMemory(); host.Used > host.Total/10*7 {
		t.Skip("no control groups can be created that are fuller than this machine")
	}
	node, used := startInContainer(t, 1536<<20, agent.Config{StoreBytes: 64 << 20, MemoryThreshold: 0.8})
	ctx := harness.Open(t, mobula.WithAddress(node.Address))
	small := make(map[int]TenantHandle)
	for range 3 {
		a := NewTenantRemote(ctx, mobula.MaxRestarts(-1))
		small[harness.Get(t, a.TakeRemote(ctx, 0))] = a
	}
	leaking := NewTenantRemote(ctx)
	var err error
	// The leak stops between the threshold and the limit, so that the kernel does not act.
	for taken := 0; err == nil && used() < 1300<<20 && taken < 1300; taken += 32 {
		_, err = leaking.TakeRemote(ctx, 32).Get(ctx)
	}
	wait.Until(t, "the leaking actor has died", func() bool {
		_, err = leaking.TakeRemote(ctx, 0).Get(ctx)
		return err != nil
	})
	if !strings.Contains(
		err.Error(),
		"The largest users of memory: github.com/mobula-dev/mobula/tests/greedy.NewTenant",
	) {
		t.Errorf("the error is %v", err)
	}
	for pid, a := range small {
		if got := harness.Get(t, a.TakeRemote(ctx, 0)); got != pid {
			t.Errorf("a small actor has moved from process %d to %d", pid, got)
		}
	}
}

func TestANodeRefusesSettingsThatItCannotHonour(t *testing.T) {
	memory, _ := machine.This().MemoryLimit()
	for words, isolation := range map[string]agent.Isolation{
		"need resource isolation":  {ReservedCPUs: 1},
		"0.5 CPUs are reserved":    {Enabled: true, ReservedCPUs: 0.5},
		"100000 CPUs are reserved": {Enabled: true, ReservedCPUs: 1e5},
		"want at least 500":        {Enabled: true, ReservedBytes: 1 << 20},
		"of memory are reserved":   {Enabled: true, ReservedBytes: memory},
		"use the control group":    {Enabled: true, CgroupPath: t.TempDir()},
	} {
		cfg := agent.Config{Dir: fixture.Dir(t), Isolation: isolation}
		if said := harness.RefusedNode(t, cfg); !strings.Contains(said, words) {
			t.Errorf("the node refuses %+v with %q", isolation, said)
		}
	}
}

package manyjobs

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"strconv"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/agent/cluster"
	"github.com/mobula-dev/mobula/clients/go/mobula"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/tests/framework/fixture"
	"github.com/mobula-dev/mobula/tests/framework/wait"
	"github.com/mobula-dev/mobula/tests/integration/work"
)

var (
	jobs        = flag.Int("jobs", 0, "how many jobs to run; 0 skips the test")
	heapProfile = flag.String("heap", "", "a file for the heap profile after the last job")
)

// The bounds, for both nodes together.
const (
	heapMax      = 160 << 20
	diskMax      = 224 << 20
	snapshotsMax = 2 * 16
	// jobsKept and actorsKept are how many finished jobs and dead actors the control plane keeps. functionsMax is per
	// job.
	jobsKept, actorsKept, functionsMax = 1000, 10_000, 200
	// After jobsToFill jobs, every list is full except that of the dead actors. The heap may then grow by growthMax
	// bytes for each job.
	jobsToFill, growthMax = 2500, 4 << 10
	// spare is how many more goroutines and descriptors there may be than after the first job.
	spare = 20
)

func TestMain(m *testing.M) {
	mobula.Takeover()
	os.Exit(fixture.Isolated(m.Run))
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// start starts a node in this process, so that the test can measure its heap.
func start(t *testing.T, dir string, join *agent.Join, resources map[string]float64) *agent.Agent {
	t.Helper()
	a, err := agent.Open(t.Context(), agent.Config{
		Dir: dir, Persistent: join == nil, CPUs: 1, StoreBytes: 100 << 20, Resources: resources,
		Build: mobula.Version(), Listen: "127.0.0.1", Join: join, Cluster: cluster.Open,
		Logger: slog.New(slog.DiscardHandler),
	})
	check(t, err)
	t.Cleanup(func() { check(t, a.Close()) })
	return a
}

// runJob runs a job that has its own working directory, a placement group, an actor and a few tasks on the member.
func runJob(ctx context.Context, address, dir string, number int) error {
	if err := os.WriteFile(filepath.Join(dir, "number"), []byte(strconv.Itoa(number)), 0o600); err != nil {
		return err
	}
	ctx, stop, err := mobula.Init(ctx, mobula.WithAddress(address), mobula.WithWorkingDir(dir),
		mobula.WithOutput(io.Discard))
	if err != nil {
		return err
	}
	defer stop()
	far := mobula.Resource("far", 1)
	_, err = work.NewLedgerRemote(ctx, far).AddRemote(ctx, 1).Get(ctx)
	for i := range 3 {
		_, taskErr := work.AddRemote(ctx, number, i, far).Get(ctx)
		err = errors.Join(err, taskErr)
	}
	group, groupErr := mobula.NewPlacementGroup(ctx, mobula.StrategyPack,
		[]mobula.Bundle{{"CPU": 1}}, mobula.Detached())
	if groupErr == nil {
		groupErr = group.Remove(ctx)
	}
	return errors.Join(err, groupErr)
}

// usage is what the nodes hold.
type usage struct{ heap, disk, snapshots, goroutines, descriptors int64 }

func openDescriptors() int64 {
	descriptors, _ := os.ReadDir("/dev/fd") // The directory exists on Linux and macOS.
	return int64(len(descriptors))
}

func measure(root string) usage {
	runtime.GC()
	runtime.GC() // The first run starts the finalizers that close files.
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	snapshots, _ := filepath.Glob(filepath.Join(root, "*", "runtime", "[0-9a-f]*"))
	u := usage{
		heap:        int64(m.HeapAlloc),
		snapshots:   int64(len(snapshots)),
		goroutines:  int64(runtime.NumGoroutine()),
		descriptors: openDescriptors(),
	}
	_ = filepath.WalkDir(root, func(_ string, e fs.DirEntry, err error) error { // Files may be deleted during the walk.
		if err == nil {
			if info, err := e.Info(); err == nil {
				u.disk += info.Size()
			}
		}
		return nil
	})
	return u
}

func (u usage) String() string {
	return fmt.Sprintf("heap %.1f MiB, disk %.1f MiB, %d snapshots, %d goroutines, %d descriptors",
		float64(u.heap)/(1<<20), float64(u.disk)/(1<<20), u.snapshots, u.goroutines, u.descriptors)
}

func TestFinishedJobsLeaveABoundedAmountBehind(t *testing.T) { //nolint:paralleltest // it measures the whole process
	if *jobs == 0 {
		t.Skip("it runs only with -jobs")
	}
	//nolint:usetesting // the path of t.TempDir may be too long for a socket
	root, err := os.MkdirTemp("", "mobula-jobs-")
	check(t, err)
	t.Cleanup(func() { check(t, os.RemoveAll(root)) })
	head := start(t, filepath.Join(root, "head"), nil, nil)
	start(t, filepath.Join(root, "member"), head.JoinInfo(), map[string]float64{"far": 2})

	dir := t.TempDir()
	var first, half usage
	for i := 1; i <= *jobs; i++ {
		check(t, runJob(t.Context(), head.Address(), dir, i))
		switch i {
		case 1:
			first = measure(root)
		case *jobs / 2:
			half = measure(root)
		}
		if i == 1 || i%max(1, *jobs/10) == 0 {
			t.Logf("after %d jobs: %v", i, measure(root))
		}
	}
	// The archive of a working directory stays open for a minute. This wait does not call measure, which collects
	// garbage.
	wait.Within(3*time.Minute).Until(t, "the goroutines and descriptors of finished jobs are gone", func() bool {
		return int64(runtime.NumGoroutine()) <= first.goroutines+spare && openDescriptors() <= first.descriptors+spare
	})
	last := measure(root)
	t.Logf("at the end: %v", last)
	if *heapProfile != "" {
		f, err := os.Create(*heapProfile)
		check(t, err)
		check(t, errors.Join(pprof.WriteHeapProfile(f), f.Close()))
	}
	if last.heap > heapMax || last.disk > diskMax || last.snapshots > snapshotsMax {
		t.Errorf("the bounds are %d MiB of heap, %d MiB on disk and %d snapshots", heapMax>>20,
			diskMax>>20, snapshotsMax)
	}
	if *jobs >= 2*jobsToFill && last.heap-half.heap > int64(*jobs/2)*growthMax {
		t.Errorf("the heap has grown by %d bytes for each job of the second half", (last.heap-half.heap)/int64(*jobs/2))
	}
	checkRecords(t, head)
}

// checkRecords checks how many records the control plane keeps of finished jobs.
func checkRecords(t *testing.T, head *agent.Agent) {
	t.Helper()
	client, err := agent.Dial(t.Context(), head.Address())
	check(t, err)
	defer func() { check(t, client.Close()) }()
	shard, err := mobulav1.NewControlPlaneServiceClient(client.Conn()).GetShard(t.Context(),
		new(mobulav1.GetShardRequest))
	check(t, err)
	for table, most := range map[mobulav1.Table]uint64{
		mobulav1.Table_TABLE_JOBS:      jobsKept,
		mobulav1.Table_TABLE_FUNCTIONS: jobsKept * functionsMax,
		mobulav1.Table_TABLE_ACTORS:    actorsKept,
		mobulav1.Table_TABLE_KEYS:      1, // the join token
		mobulav1.Table_TABLE_NAMES:     0,
		mobulav1.Table_TABLE_LINEAGE:   0,
	} {
		count := shard.GetRecords()[table-1]
		if t.Logf("%v: %d records", table, count); count > most {
			t.Errorf("%v may have %d records", table, most)
		}
	}
}

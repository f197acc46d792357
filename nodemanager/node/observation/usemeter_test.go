package observation_test

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

// useOf returns the listed use of a task.
func useOf(t *testing.T, w *nodetest.World, e *mobulav1.Execute) *mobulav1.WorkUse {
	t.Helper()
	r, err := w.State().ListTasks(t.Context(), &mobulav1.ListTasksRequest{TaskId: e.GetTaskId()})
	if err != nil || len(r.GetTasks()) != 1 {
		t.Fatalf("the task is listed as %v, %v", r, err)
	}
	return r.GetTasks()[0].GetUse()
}

// finish returns a task after it has run for a time.
func finish(wk *nodetest.Peer, e *mobulav1.Execute, ran time.Duration) {
	wk.Send(&mobulav1.Done{Handle: e.GetHandle(), Results: [][]byte{nodetest.Value("done")}, RunNs: int64(ran)})
}

func TestATaskHasItsOwnPeakAndCPUTimeInAReusedWorker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		processes := new(nodetest.FakeProcesses)
		w := nodetest.Open(t, processes.Use)
		d, wk := w.PythonDriver()
		f := d.Template(nodetest.AFunction, nodetest.InPython)
		var attempts []*mobulav1.Execute
		const ran = 1050 * time.Millisecond
		for _, run := range []struct {
			bytes uint64
			cpus  float64
		}{{3 << 30, 2}, {1 << 20, 2}} {
			c := d.Submit(f)
			e := wk.Executes(c)
			processes.Set(run.bytes, run.cpus)
			time.Sleep(ran)
			workers, err := w.State().ListWorkers(t.Context(), new(mobulav1.ListWorkersRequest))
			if err != nil || !bytes.Equal(workers.GetWorkers()[0].GetRunning()[0].GetTaskId(), e.GetTaskId()) {
				t.Errorf("the workers are %v, %v", workers, err)
			}
			finish(wk, e, ran)
			d.Result(c, 0)
			attempts = append(attempts, e)
		}
		for i, peak := range []uint64{3 << 30, 1 << 20} {
			use := useOf(t, w, attempts[i])
			if use.GetPeakMemoryBytes() != peak || use.GetShared() ||
				(time.Duration(use.GetCpuNs())-2*ran).Abs() > time.Millisecond {
				t.Errorf("task %d has used %v", i, use)
			}
		}
		progress, err := w.State().Activity().GetProgress(t.Context(), new(mobulav1.GetProgressRequest))
		if total := progress.GetJobs()[0].GetTotal(); err != nil || total.GetMemoryOveruse().GetUsed() != 3<<30 ||
			total.GetCpuOveruse().GetRequested() != 1 {
			t.Errorf("the summary is %v, %v", total, err)
		}
	})
}

func TestAnActorIsMeasuredBetweenItsCallsAndWithoutTheTasksBeforeIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		processes := new(nodetest.FakeProcesses)
		w := nodetest.Open(t, processes.Use)
		d, wk := w.PythonDriver()
		short := d.Submit(d.Template(nodetest.AFunction, nodetest.InPython))
		e := wk.Executes(short)
		processes.Set(9<<30, 1)
		time.Sleep(50 * time.Millisecond)
		processes.Set(1<<20, 0)
		finish(wk, e, 50*time.Millisecond)
		d.Result(short, 0)
		if use := useOf(t, w, e); use != nil {
			t.Errorf("a task between two readings has used %v", use)
		}
		a := d.Submit(d.Template(nodetest.AnActor, nodetest.InPython))
		finish(wk, wk.Execute(), 1)
		d.Result(a, 0)
		time.Sleep(5 * time.Second)
		processes.Set(2<<30, 1)
		time.Sleep(3 * time.Second)
		processes.Set(1<<20, 0)
		time.Sleep(5 * time.Second)
		r, err := w.State().ListActors(t.Context(), new(mobulav1.ListActorsRequest))
		if use := r.GetActors()[0].GetUse(); err != nil || use.GetPeakMemoryBytes() != 2<<30 ||
			(time.Duration(use.GetCpuNs())-3*time.Second).Abs() > time.Millisecond {
			t.Errorf("the actor has used %v, %v", use, err)
		}
	})
}

// The limiter and the meter each read a worker with a limit, and only one of them may see a spike.
func TestTheErrorAndTheListingHaveThePeakOfAnyReading(t *testing.T) {
	t.Parallel()
	for reading := range int64(6) {
		synctest.Test(t, func(t *testing.T) {
			processes := &nodetest.FakeProcesses{SpikeAt: reading + 1, SpikeBytes: 3 << 30}
			w := nodetest.Open(t, processes.Use)
			d, _ := w.PythonDriver() // Its first worker has no limit.
			limited := nodetest.Options(func(o *mobulav1.Options) { o.MemoryLimit = 1 << 30 })
			c := d.Submit(d.Template(nodetest.AFunction, nodetest.InPython, limited))
			wk := w.PythonWorker()
			e := wk.Executes(c)
			wk.Order()
			reported := d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_OUT_OF_MEMORY).GetPeakMemoryBytes()
			if listed := useOf(t, w, e).GetPeakMemoryBytes(); reported != 3<<30 || listed != reported {
				t.Errorf("reading %d: the error has a peak of %d, and the listing of %d", reading+1, reported, listed)
			}
		})
	}
}

func TestVeryShortTasksCauseNoReading(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		processes := new(nodetest.FakeProcesses)
		w := nodetest.Open(t, processes.Use)
		d, wk := w.PythonDriver()
		f := d.Template(nodetest.AFunction, nodetest.InPython)
		for range 100 {
			c := d.Submit(f)
			e := wk.Executes(c)
			time.Sleep(3 * time.Millisecond)
			finish(wk, e, 3*time.Millisecond)
			d.Result(c, 0)
		}
		if n := processes.Readings.Load(); n > 0 {
			t.Errorf("the node has read its workers %d times", n)
		}
	})
}

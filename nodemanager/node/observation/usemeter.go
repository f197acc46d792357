package observation

import (
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/machine"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/pure/activity"
)

const (
	// useInterval is the pause between two readings while a task runs.
	useInterval = 100 * time.Millisecond // limits.md: useInterval
	// restingInterval is that pause for an actor that runs no call of at least shortestMeasured.
	restingInterval = time.Second // limits.md: restingInterval
	// usePausePerWorker lengthens the pause on a node with many workers. A worker takes about 40 µs to read, so
	// readings take about 2 % of one CPU at most.
	usePausePerWorker = 2 * time.Millisecond
	// shortestMeasured is the age below which a task is not measured. The memory may be that of the task before.
	shortestMeasured = 10 * time.Millisecond
)

// UseMeter records the peak memory and the CPU time of tasks and actors. It samples the processes of busy workers, so
// it adds no system call to a task, and does not see a task that runs between two readings.
//
// Invariants:
//   - A reading counts for a task only if the task ran both before and after it.
//   - At most one reading is scheduled or running, and none while no worker is busy. It does not hold the node's lock
//     while it reads files.
type UseMeter struct {
	*kernel.Shared
	running  *kernel.RunningTasks
	activity *ActivityRecorder
	workers  *workers.Table
	limiter  *workers.Limiter

	watching    bool
	lastAt      int64 // when the latest reading ended, on the node's clock
	lastWorkers int   // how many workers it covered
}

// meterState is the UseMeter's part of a worker's record.
type meterState struct {
	returnedNs int64 // the run time of all tasks that the worker has returned
	// That sum after its latest function task. An isolated worker runs no such task after a constructor.
	returnedBeforeActorNs int64
	// The latest reading: its time, the CPU time of the process, and the run time of all its tasks until then.
	at, cpuNs, busyNs int64
}

func meterStateOf(w *kernel.Worker) *meterState { return kernel.StateOf[meterState](&w.Metering) }

// begunTask is an attempt that ran before a reading.
type begunTask struct {
	task   *kernel.Task
	handle uint64
	since  int64 // on the node's clock
}

// Watch starts periodic readings, which continue until no worker is busy.
func (um *UseMeter) Watch() {
	if !um.watching && um.Config.Processes != nil && !um.Loop.Closing() {
		um.watching = true
		time.AfterFunc(useInterval, um.read)
	}
}

// read runs without the lock.
func (um *UseMeter) read() {
	um.Loop.BeginEvent()
	busy, pids := um.due()
	um.Loop.Unlock()
	var uses map[int]machine.ProcessUse
	if len(pids) > 0 {
		uses = um.Config.Processes.Measure(pids)
	}
	um.Loop.Locked(func() { um.finish(busy, uses) })
}

// finish records a reading, and schedules the next one if a worker is busy.
func (um *UseMeter) finish(busy map[*kernel.Worker][]begunTask, uses map[int]machine.ProcessUse) {
	if len(busy) > 0 {
		um.lastAt, um.lastWorkers = um.Loop.Now(), len(busy)
	}
	for w, tasks := range busy {
		if use, alive := uses[int(w.PID())]; alive && um.workers.Get(w.ID) == w {
			um.record(w, tasks, use)
			um.limiter.OnReading(w, use.Memory)
		}
	}
	um.watching = false
	for w := range um.workers.Values() {
		if w.Busy() {
			um.Watch()
			break
		}
	}
}

// due returns the workers that are due for a reading, with the tasks that they have begun, and their processes. A
// worker that runs only very short tasks is never due.
func (um *UseMeter) due() (busy map[*kernel.Worker][]begunTask, pids []int) {
	pause := time.Duration(um.lastWorkers) * usePausePerWorker
	if um.running.Count() == 0 {
		pause = max(pause, restingInterval)
	}
	if um.Loop.Closing() || um.lastAt > 0 && um.Loop.Now()-um.lastAt < int64(pause) {
		return nil, nil
	}
	busy = make(map[*kernel.Worker][]begunTask)
	for w := range um.workers.Values() {
		if !w.Ready || !w.Busy() {
			continue
		}
		var tasks []begunTask
		now, readAt := um.Loop.Now(), meterStateOf(w).at
		isDue := len(w.Actors()) > 0 && (readAt == 0 || now-readAt >= int64(restingInterval))
		for t := range w.BegunTasks {
			age := um.activity.Now() - um.activity.BegunAt(t, w)
			tasks, isDue = append(tasks, begunTask{t, t.Run, now - age}), isDue || age >= int64(shortestMeasured)
		}
		if isDue {
			busy[w], pids = tasks, append(pids, int(w.PID()))
		}
	}
	return busy, pids
}

// record divides a reading among the work of a worker. Each task gets a part of the CPU time in proportion to how long
// it ran since the previous reading, and each actor gets an equal part.
func (um *UseMeter) record(w *kernel.Worker, tasks []begunTask, use machine.ProcessUse) {
	state, now := meterStateOf(w), um.Loop.Now()
	before := *state
	state.at, state.cpuNs, state.busyNs = now, max(before.cpuNs, int64(use.CPU)), state.returnedNs
	var running []begunTask
	var runningNs int64
	for _, b := range tasks {
		if um.running.Get(b.handle) == b.task {
			running = append(running, b)
			state.busyNs += now - b.since
			runningNs += now - max(b.since, before.at)
		}
	}
	cpuNs, busyNs := state.cpuNs-before.cpuNs, max(state.busyNs-before.busyNs, runningNs, 1)
	var actors []*kernel.Actor
	for _, a := range w.Work {
		if a != nil {
			actors = append(actors, a)
		}
	}
	for _, b := range running {
		if ns := now - max(b.since, before.at); now-b.since >= int64(shortestMeasured) {
			um.addToTask(b.task, activity.UseSample{
				At: now, Ns: ns, Bytes: use.Memory, CPUNs: int64(float64(cpuNs) * float64(ns) / float64(busyNs)),
				Shared: len(running) > 1 || len(actors) > 1,
			})
		}
	}
	for _, a := range actors {
		s := activity.UseSample{At: now, Bytes: use.Memory, CPUNs: cpuNs / int64(len(actors)), Shared: len(actors) > 1}
		s.Ns = now - before.at
		if w.Isolated && before.at < w.LastDispatch { // The process may have run tasks before the constructor.
			s.Ns = now - w.LastDispatch
			own := state.busyNs - state.returnedBeforeActorNs
			s.CPUNs = int64(float64(cpuNs) * min(1, float64(own)/float64(busyNs)))
		}
		um.addToActor(a, s)
	}
}

func (um *UseMeter) addToTask(t *kernel.Task, s activity.UseSample) {
	use, f := t.Extend().Use.OfAttempt(t.Attempt()), um.activity.functionOf(t.Template)
	use.Add(s)
	f.Peaked(s.Bytes)
	if r := t.Template.Request(); t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION {
		f.Compare(use, r.CPUs, r.Bytes)
	}
}

func (um *UseMeter) addToActor(a *kernel.Actor, s activity.UseSample) {
	if a.Creation == nil {
		return
	}
	use, f, r := a.Creation.Extend().Use.OfActor(), um.activity.functionOf(a.Template), a.Template.Request()
	use.Add(s)
	f.Peaked(s.Bytes)
	f.Compare(use, r.CPUs, r.Bytes)
}

// OnReturned notes that a worker has returned a task after runNs nanoseconds.
func (um *UseMeter) OnReturned(t *kernel.Task, w *kernel.Worker, runNs int64) {
	state := meterStateOf(w)
	state.returnedNs += max(0, min(runNs, um.Loop.Now()))
	if t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION {
		state.returnedBeforeActorNs = state.returnedNs
	}
	if use := t.MeasuredUse(); use != nil {
		use.End(um.Loop.Now())
	}
}

// OnWorkerExited records the peak at which a worker was killed. cause is the error for its work.
func (um *UseMeter) OnWorkerExited(w *kernel.Worker, cause *mobulav1.ErrorValue) {
	s := activity.UseSample{At: um.Loop.Now(), Bytes: cause.GetPeakMemoryBytes()}
	if s.Bytes == 0 {
		return
	}
	for t := range w.BegunTasks {
		um.addToTask(t, s)
	}
	for _, a := range w.Work {
		if a != nil {
			um.addToActor(a, s)
		}
	}
}

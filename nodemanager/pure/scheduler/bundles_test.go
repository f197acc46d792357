package scheduler

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
)

// amounts are CPUs, GPUs and a custom resource, in half units.
type amounts [3]int64

func (a amounts) request() resource.Request {
	const half = resource.Unit / 2
	return resource.Request{CPUs: a[0] * half, GPUs: a[1] * half, Custom: map[string]int64{"disk": a[2] * half}}
}

// groupWork is an actor or a task in a group.
type groupWork struct {
	needs  amounts
	bundle int
	task   Task
	lane   *Lane // nil until it has started
	gpus   []uint32
}

// groupRig is a scheduler with one open pool, whose workers start at once.
type groupRig struct {
	t       *testing.T
	s       *Scheduler
	set     *resource.Set
	job     *Job
	pool    *resource.Pool
	bundles []amounts
	work    []*groupWork
	now     int64
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newGroupRig(t *testing.T, bundles ...amounts) *groupRig {
	t.Helper()
	r := &groupRig{t: t, set: resource.NewSet(), bundles: bundles, now: 1}
	var requests []resource.Request
	for _, b := range bundles {
		requests = append(requests, b.request())
	}
	r.pool = must(r.set.NewPool(requests))
	ledger := must(r.set.NewLedger(amounts{200, 64, 200}.request()))
	devices, _ := ledger.Acquire(must(r.set.Shape(r.pool.Total())))
	r.pool.Open(devices)
	r.s = must(New(Config{}, ledger))
	r.job = r.s.NewJob(nil)
	return r
}

func (r *groupRig) submit(needs amounts, spec Spec) *groupWork {
	w := &groupWork{needs: needs, bundle: spec.Bundle}
	spec.Shape, spec.Kind, spec.NoPipeline, spec.Pool = must(r.set.Shape(needs.request())), Isolated, true, r.pool
	if w.task.Class, w.task.Record = r.s.Class(r.job, spec), w; !w.task.Class.Infeasible() {
		r.work = append(r.work, w)
		r.s.Submit(&w.task, 0, r.now)
		r.settle()
	}
	return w
}

func (r *groupRig) end(w *groupWork) {
	switch r.work = slices.DeleteFunc(r.work, func(o *groupWork) bool { return o == w }); {
	case w.lane == nil:
		r.s.Cancel(&w.task, r.now)
	case w.task.Class.Spec().Actor:
		r.s.ActorGone(w.lane, r.now)
	default:
		r.s.Done(&w.task, 1, r.now)
	}
	r.settle()
}

func (r *groupRig) settle() {
	for effects := r.s.Effects(); len(effects) > 0; effects = r.s.Effects() {
		for _, e := range effects {
			switch e.Kind { //nolint:exhaustive // The other effects need no answer.
			case StartWorker:
				r.s.WorkerStarted(e.Worker, r.now)
			case StopWorker:
				r.s.WorkerGone(e.Worker, r.now)
			case Dispatch:
				w, _ := e.Task.Record.(*groupWork)
				if w.lane, w.gpus = e.Lane, e.Lane.Devices().Indexes(resource.GPU); e.Task.Class.Spec().Actor {
					r.s.Done(e.Task, 1, r.now)
				}
			}
		}
	}
}

// assignable tries every assignment of work to bundles with that much room.
func assignable(room []amounts, work []*groupWork) bool {
	if len(work) == 0 {
		return true
	}
	for b, has := range room {
		w, left := work[0], slices.Clone(room)
		for i := range has {
			left[b][i] -= w.needs[i]
		}
		if (w.bundle == -1 || w.bundle == b) && slices.Min(left[b][:]) >= 0 && assignable(left, work[1:]) {
			return true
		}
	}
	return false
}

// check compares the scheduler with the brute-force search.
func (r *groupRig) check() error {
	var running []*groupWork
	var gpus []uint32
	for _, w := range r.work {
		if w.lane == nil {
			continue
		}
		running, gpus = append(running, w), append(gpus, w.gpus...)
		if now := w.lane.Devices().Indexes(resource.GPU); !slices.Equal(now, w.gpus) {
			return fmt.Errorf("work that started with the GPUs %v has %v", w.gpus, now)
		}
	}
	if slices.Sort(gpus); len(slices.Compact(slices.Clone(gpus))) != len(gpus) {
		return fmt.Errorf("a GPU is used twice: %v", gpus)
	}
	if !assignable(r.bundles, running) {
		return fmt.Errorf("the running work does not fit into %v", r.bundles)
	}
	for _, w := range r.work {
		if w.lane == nil && assignable(r.bundles, append([]*groupWork{w}, running...)) {
			return fmt.Errorf("%v for bundle %d waits, although it fits into %v with the running work", w.needs,
				w.bundle, r.bundles)
		}
	}
	for _, l := range r.pool.Bundle(-1) {
		if err := resource.CheckLedger(l); err != nil {
			return err
		}
	}
	return nil
}

func TestWorkStartsWheneverSomeAssignmentToBundlesFits(t *testing.T) {
	t.Parallel()
	for seed := range uint64(1000) {
		random := rand.New(rand.NewPCG(seed, 0))
		draw := func(cpus, gpus int64) amounts {
			return amounts{random.Int64N(cpus + 1), 2 * max(0, random.Int64N(gpus+2)-1), 2 * (random.Int64N(4) / 3)}
		}
		bundles := make([]amounts, 1+random.IntN(4))
		for i := range bundles {
			bundles[i] = draw(6, 2)
		}
		r := newGroupRig(t, bundles...)
		for step := range 30 {
			if len(r.work) > 9 || len(r.work) > 0 && random.IntN(4) == 0 {
				r.end(r.work[random.IntN(len(r.work))])
			} else {
				r.submit(draw(4, 1+random.Int64N(2)), Spec{
					Actor: random.IntN(3) > 0, Bundle: max(-1, random.IntN(3*len(bundles))-2*len(bundles)),
				})
			}
			if err := r.check(); err != nil {
				t.Fatalf("seed %d, step %d: %v", seed, step, err)
			}
		}
	}
}

func TestAnActorSparesTheGPUBundleWhileAnotherNodeMayTakeIt(t *testing.T) {
	t.Parallel()
	r := newGroupRig(t, amounts{2, 2, 0}, amounts{2, 0, 0})
	plain, spec := amounts{2, 0, 0}, Spec{Actor: true, Bundle: -1, SparesBundles: true}
	first, second := r.submit(plain, spec), r.submit(plain, spec)
	if first.lane == nil || second.lane != nil {
		t.Fatalf("the actors have the lanes %v and %v, want only the first to start", first.lane, second.lane)
	}
	r.now += SpareBundlesNs
	r.s.Tick(r.now)
	if r.settle(); second.lane == nil {
		t.Fatal("the second actor does not use the GPU bundle, although no other node has taken it")
	}
	r.end(second)
	if n := r.s.Capacity(first.task.Class, r.now); n != 0 {
		t.Errorf("other nodes are offered the GPU bundle for %d actors", n)
	}
	first.task.Class.UseAnyBundle(r.now)
	if n := r.s.Capacity(first.task.Class, r.now); n != 1 {
		t.Errorf("actors that have waited on another node are offered room for %d, want 1", n)
	}
}

func TestAFractionOfAGPULeavesAWholeGPUToLaterWork(t *testing.T) {
	t.Parallel()
	r := newGroupRig(t, amounts{2, 2, 0}, amounts{2, 1, 0})
	half := r.submit(amounts{2, 1, 0}, Spec{Actor: true, Bundle: -1})
	if whole := r.submit(amounts{2, 2, 0}, Spec{Actor: true, Bundle: -1}); half.lane == nil || whole.lane == nil {
		t.Errorf("the actors have the lanes %v and %v", half.lane, whole.lane)
	}
}

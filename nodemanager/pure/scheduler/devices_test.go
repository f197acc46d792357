package scheduler

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
)

// gpuWork is a task, an actor or a placement group in a gpuModel.
type gpuWork struct {
	task    Task
	amounts []int64        // its GPUs; a group has one amount for each bundle
	from    []int64        // the free units of each device of its node or bundle
	parent  *gpuWork       // its group, or nil
	pool    *resource.Pool // set for a group
	bundles [][]int64      // the free units of each device in each bundle of a placed group
	lane    *Lane
}

// gpuModel counts the units of each GPU, and decides what fits by trying every assignment.
type gpuModel struct {
	t       *rapid.T
	s       *Scheduler
	set     *resource.Set
	jobs    []*Job
	free    []int64
	work    []*gpuWork
	pending []Effect // the starts and stops that have not been answered
}

// parts divides amounts into pieces that must each be on one device, and sorts them.
func parts(amounts ...int64) (out []int64) {
	for _, amount := range amounts {
		for ; amount > 0; amount -= resource.Unit {
			out = append(out, min(amount, resource.Unit))
		}
	}
	slices.Sort(out)
	return out
}

func fitsSomehow(free, pieces []int64) bool {
	for i := 0; i < len(free) && len(pieces) > 0; i++ {
		left := slices.Clone(free)
		if left[i] -= pieces[0]; left[i] >= 0 && fitsSomehow(left, pieces[1:]) {
			return true
		}
	}
	return len(pieces) == 0
}

func (m *gpuModel) submit(w *gpuWork, r resource.Request, spec Spec) {
	var err error
	if spec.Shape, err = m.set.Shape(r); err != nil {
		m.t.Fatal(err)
	}
	some(m.t, "job", m.jobs, func(j *Job) { w.task = Task{Class: m.s.Class(j, spec), Record: w} })
	m.work = append(m.work, w)
	m.s.Submit(&w.task, 0, 1)
}

func (m *gpuModel) apply() {
	for effects := m.s.Effects(); len(effects) > 0; effects = m.s.Effects() {
		for _, e := range effects {
			switch e.Kind {
			case StartWorker, StopWorker:
				m.pending = append(m.pending, e)
			case Dispatch:
				w, _ := e.Task.Record.(*gpuWork)
				m.placed(w, e.Lane)
			default:
			}
		}
	}
}

func (m *gpuModel) placed(w *gpuWork, l *Lane) {
	w.lane = l
	var got []int64
	held := make([]int64, len(m.free))
	for _, d := range l.Devices() {
		got, held[d.Index] = append(got, d.Units), held[d.Index]+d.Units
		if w.from[d.Index] -= d.Units; w.from[d.Index] < 0 {
			m.t.Fatalf("device %d is overbooked", d.Index)
		}
	}
	if !slices.Equal(parts(got...), parts(w.amounts...)) {
		m.t.Fatalf("work that needs %v got %v", w.amounts, l.Devices())
	}
	if w.pool != nil {
		m.open(w, held)
	} else if own, _ := l.Worker().Devices(); !slices.Equal(own.Indexes(resource.GPU),
		l.Devices().Indexes(resource.GPU)) {
		m.t.Fatalf("work with %v runs in a process with %v", l.Devices(), own)
	}
	if l.Class().spec.Actor {
		m.s.Done(&w.task, 1, 1)
	}
}

// open checks that the bundles of a group divide exactly what the group holds.
func (m *gpuModel) open(w *gpuWork, held []int64) {
	w.pool.Open(w.lane.Devices())
	for b, l := range w.pool.Bundle(-1) {
		free := make([]int64, len(held))
		copy(free, l.FreeDevices(resource.GPU))
		for i := range free {
			held[i] -= free[i]
		}
		if slices.Min(held) < 0 || !slices.Equal(parts(free...), parts(w.amounts[b])) {
			m.t.Fatalf("bundle %d of %v has %v", b, w.amounts, free)
		}
		w.bundles = append(w.bundles, free)
	}
}

func (m *gpuModel) end(w *gpuWork) {
	if slices.ContainsFunc(m.work, func(o *gpuWork) bool { return o.parent == w }) {
		return
	}
	m.work = only(m.work, func(o *gpuWork) bool { return o != w })
	if w.lane == nil {
		m.s.Cancel(&w.task, 1)
		return
	}
	for _, d := range w.lane.Devices() {
		w.from[d.Index] += d.Units
	}
	if !m.s.Done(&w.task, 1, 1) {
		m.s.ActorGone(w.lane, 1)
	}
}

func (m *gpuModel) answer(e Effect) {
	m.pending = only(m.pending, func(o Effect) bool { return o != e })
	if e.Kind == StartWorker {
		m.s.WorkerStarted(e.Worker, 1)
	} else {
		m.s.WorkerGone(e.Worker, 1)
	}
	m.apply()
}

// settle lets all workers start, in any order. After that, nothing that fits may wait.
func (m *gpuModel) settle(t *rapid.T) {
	for n := 0; len(m.pending) > 0; n++ {
		if n > 1000 {
			t.Fatal("workers start and stop without end")
		}
		some(t, "worker", m.pending, m.answer)
	}
	for _, w := range m.work {
		if w.lane == nil && fitsSomehow(w.from, parts(w.amounts...)) &&
			(!m.s.atWorkerLimit() || m.s.evictable() != nil) {
			t.Fatalf("work that needs %v waits, and %v is free", w.amounts, w.from)
		}
	}
}

func TestRandomTasksActorsAndBundlesShareGPUsLikeTheModel(t *testing.T) {
	t.Parallel()
	amount := rapid.SampledFrom([]int64{5000, 2500, 3000, 4000, 6000, 10000, 20000, 0})
	rapid.Check(t, func(t *rapid.T) {
		gpus := rapid.Int64Range(1, 4).Draw(t, "gpus") * resource.Unit
		m := &gpuModel{t: t, set: resource.NewSet(), free: parts(gpus)}
		ledger, err := m.set.NewLedger(resource.Request{GPUs: gpus})
		if err != nil {
			t.Fatal(err)
		}
		if m.s, err = New(Config{
			MaxWorkers: rapid.SampledFrom([]int{1000, 5}).Draw(t, "workers"), ReserveAfterNs: -1,
		}, ledger); err != nil {
			t.Fatal(err)
		}
		m.jobs = []*Job{m.s.NewJob(nil), m.s.NewJob(nil)}
		call := func(w *gpuWork, spec Spec) {
			w.amounts = []int64{amount.Draw(t, "amount")}
			spec.Kind, spec.NoPipeline, spec.Actor = Isolated, true, rapid.Bool().Draw(t, "actor")
			m.submit(w, resource.Request{GPUs: w.amounts[0]}, spec)
		}
		actions := map[string]func(*rapid.T){
			"call": func(*rapid.T) { call(&gpuWork{from: m.free}, Spec{}) },
			"call in a bundle": func(t *rapid.T) {
				some(t, "group", only(m.work, func(w *gpuWork) bool { return w.bundles != nil }), func(g *gpuWork) {
					b := rapid.IntRange(0, len(g.bundles)-1).Draw(t, "bundle")
					call(&gpuWork{from: g.bundles[b], parent: g}, Spec{Pool: g.pool, Bundle: b})
				})
			},
			"group": func(t *rapid.T) {
				w := &gpuWork{
					from: m.free,
					amounts: rapid.SliceOfN(rapid.OneOf(amount, amount, rapid.Just[int64](15000)), 1, 5).Draw(t,
						"bundles"),
				}
				var bundles []resource.Request
				for _, units := range w.amounts {
					bundles = append(bundles, resource.Request{GPUs: units})
				}
				if w.pool, err = m.set.NewPool(bundles); err != nil {
					t.Fatal(err)
				}
				m.submit(w, w.pool.Total(), Spec{Kind: Shared, Actor: true})
				if w.task.Class.Infeasible() == fitsSomehow(parts(gpus), parts(w.amounts...)) {
					t.Fatalf("Infeasible is wrong for %v", w.amounts)
				}
			},
			"end":    func(t *rapid.T) { some(t, "work", m.work, m.end) },
			"answer": func(t *rapid.T) { some(t, "worker", m.pending, m.answer) },
			"settle": m.settle,
			"":       func(*rapid.T) { m.apply() },
		}
		t.Repeat(actions)
		t.Repeat(actions)
		m.settle(t)
	})
}

func TestGPUTaskGetsAWorkerWhileOtherTasksFillTheCPUs(t *testing.T) {
	t.Parallel()
	m := newSim(t, Config{ReserveAfterNs: -1}, resource.Request{CPUs: resource.Unit, GPUs: resource.Unit})
	j := m.s.NewJob(nil)
	plain := m.class(j, 1, Isolated, resource.Request{CPUs: resource.Unit})
	for range 100 {
		m.submit(plain, 100*time.Millisecond)
	}
	m.run(time.Second)
	task := m.submit(m.class(j, 2, Isolated, resource.Request{CPUs: resource.Unit, GPUs: resource.Unit}), time.Minute)
	m.run(2 * time.Second)
	if task.State() != Dispatched {
		t.Errorf("the task is %v", task.State())
	}
}

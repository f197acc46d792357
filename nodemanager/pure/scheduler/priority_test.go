package scheduler

import (
	"math/rand/v2"
	"testing"
	"time"
)

// higher is the oracle's version of outranks.
func higher(c, d *Class) bool {
	return c.job.Priority() > d.job.Priority() || c.job == d.job && c.spec.Priority > d.spec.Priority
}

// checkPriority fails if a class gets resources into which a class with a higher priority and a ready worker fits. A
// class with devices may also wait for the claims of starting workers.
func (o *oracle) checkPriority(c *Class) {
	for d := range o.queues {
		if higher(d, c) && c.overlaps(d) && !d.group.devices && o.openable(d) {
			o.t.Fatalf("class %+v is served before class %+v", c.spec, d.spec)
		}
	}
}

// checkStandby compares HasTurn with the oracle's books, and checks that only a class with a turn gets standby tasks.
func (o *oracle) checkStandby(c *Class) {
	free, want := o.free(), !c.Infeasible()
	for i := range c.spec.Shape.Len() {
		column, amount := c.spec.Shape.At(i)
		for _, l := range o.lanes {
			if holder := l.lane.Class(); !l.blocked && !holder.spec.Actor && !higher(holder, c) {
				free[column] += l.shape.Need(column)
			}
		}
		want = want && free[column] >= amount
	}
	if st := c.Standby(o.s, o.now); c.HasTurn(o.s) != want || st.Queue > 0 && !want {
		o.t.Fatalf("class %+v: has a turn %t, want %t; standby %+v", c.spec, c.HasTurn(o.s), want, st)
	}
}

// jobClass returns an isolated class of a new job.
func (m *sim) jobClass(priority int32, cpu float64) *Class {
	j := m.s.NewJob(nil)
	j.SetPriority(priority)
	return m.class(j, 1, Isolated, cpus(cpu))
}

// busyNode returns a node whose four CPUs have run a backlog of one-second tasks for 2.5 seconds.
func busyNode(t *testing.T) (*sim, *Class) {
	t.Helper()
	m := newSim(t, Config{}, cpus(4))
	m.checks = true
	first := m.jobClass(0, 1)
	for range 100 {
		m.submit(first, time.Second)
	}
	m.run(2500 * time.Millisecond)
	return m, first
}

func TestALateJobWithoutWorkersGetsItsShareAtTheNextTurn(t *testing.T) {
	t.Parallel()
	for priority, want := range map[int32]int{-1: 0, 0: 2, 1: 4} {
		m, first := busyNode(t)
		late := m.jobClass(priority, 1)
		if st := late.Standby(m.s, m.now); st.Limit != want || (st.Ahead == first) != (priority < 0) {
			t.Errorf("priority %d: standby is %+v, want a limit of %d", priority, st, want)
		}
		for range 20 {
			m.submit(late, time.Second)
		}
		if m.run(3500 * time.Millisecond); late.running != want {
			t.Errorf("priority %d: the late job runs %d tasks, want %d", priority, late.running, want)
		}
	}
}

func TestAJobHasStandbyTasksOnlyWhileAnotherJobWantsTheNode(t *testing.T) {
	t.Parallel()
	m, first := busyNode(t)
	m.jobClass(-1, 1).Want(m.s, m.now)
	if st := first.Standby(m.s, m.now); st.Queue != 4 || st.Limit != 8 {
		t.Errorf("beside a lower job, standby is %+v", st)
	}
	if st := first.Standby(m.s, m.now+wantedFor); st != (Standby{}) {
		t.Errorf("alone, standby is %+v", st)
	}
}

func TestFreedResourcesAreOfferedToTheHigherJobFirst(t *testing.T) {
	t.Parallel()
	m := newSim(t, Config{}, cpus(1))
	m.submit(m.jobClass(9, 1), 100*time.Millisecond)
	m.run(50 * time.Millisecond)
	low, high := m.jobClass(0, 1), m.jobClass(1, 1)
	high.Want(m.s, m.now)
	m.run(0)
	if m.s.Capacity(low, m.now) != 0 || low.Standby(m.s, m.now).Limit != 0 || m.s.Capacity(high, m.now) != 1 {
		t.Error("the free CPU is not offered to the higher job alone")
	}
	if m.s.Capacity(low, m.now+wantedFor) != 1 {
		t.Error("the CPU stays unused although the higher job has stopped asking")
	}
}

func TestAHigherClassTakesOverAReservation(t *testing.T) {
	t.Parallel()
	m, _ := busyNode(t)
	low := m.submit(m.jobClass(0, 4), time.Second)
	m.run(3500 * time.Millisecond)
	high := m.submit(m.jobClass(1, 3), time.Second)
	if m.run(0); high.ended > low.ended || high.ended > 8*second {
		t.Errorf("the higher task has finished at %v, and the lower at %v", time.Duration(high.ended),
			time.Duration(low.ended))
	}
}

func TestALargeTaskStartsBesideBacklogsOfDifferentShapes(t *testing.T) {
	t.Parallel()
	for seed := range uint64(100) {
		r := rand.New(rand.NewPCG(seed, 0))
		m := newSim(t, Config{}, cpus(float64(2+r.IntN(3))))
		for _, cpu := range []float64{0.5, 1} {
			c := m.jobClass(0, cpu)
			for range 300 {
				m.submit(c, time.Duration(500+r.IntN(500))*time.Millisecond)
			}
		}
		m.run(10 * time.Second)
		late := m.submit(m.jobClass(0, 2), time.Millisecond)
		if m.run(18 * time.Second); late.ended == 0 {
			t.Fatalf("seed %d: the large task has not run within 8 seconds", seed)
		}
	}
}

func TestAHigherTaskTakesTheWorkerOfABacklogWhileNoOtherIsReady(t *testing.T) {
	t.Parallel()
	m := newSim(t, Config{}, cpus(2))
	m.checks = true
	m.refuse = func(start int) bool { return start > 1 }
	low := m.jobClass(0, 1)
	for range 100 {
		m.submit(low, time.Millisecond)
	}
	m.run(30 * time.Millisecond)
	spec := low.spec
	spec.Priority = 1
	high := m.submit(m.s.Class(low.job, spec), time.Millisecond)
	if m.run(50 * time.Millisecond); high.attempt != 1 || low.queue.n == 0 {
		t.Errorf("the higher task has started %d times, and %d lower tasks are queued", high.attempt, low.queue.n)
	}
}

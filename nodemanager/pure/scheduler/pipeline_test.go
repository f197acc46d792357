package scheduler

import (
	"testing"
	"time"
)

// longestPipeline returns the most tasks that a lane of a class has now.
func longestPipeline(c *Class) (most int) {
	for _, l := range c.lanes.lanes {
		most = max(most, l.Len())
	}
	return most
}

// backlog returns a node of two CPUs that has measured tasks of 1 ms, and has just been given count more of them.
func backlog(t *testing.T, count int) (*sim, *Class) {
	t.Helper()
	m := newSim(t, Config{}, cpus(2))
	c := m.class(m.s.NewJob(nil), 1, Shared, cpus(1))
	m.measure(c, time.Millisecond)
	for range count {
		m.submit(c, time.Millisecond)
	}
	return m, c
}

func TestPipelinesGrowWithTheQueue(t *testing.T) {
	t.Parallel()
	for count, want := range map[int]int{6: 1, 1000: 8} {
		m, c := backlog(t, count)
		most := 0
		m.onDone = func(*simTask) { most = max(most, longestPipeline(c)) }
		m.run(0)
		m.balanced()
		if most != want {
			t.Errorf("with %d tasks of 1 ms, the longest pipeline had %d tasks, want %d", count, most, want)
		}
	}
}

func TestTheLastTasksOfABacklogAreNotPipelined(t *testing.T) {
	t.Parallel()
	for count := 100; count < 120; count++ {
		m, c := backlog(t, count)
		first, second := m.submit(c, time.Second), m.submit(c, time.Second)
		m.onDone = func(*simTask) {
			if first.lane != nil && first.lane == second.lane {
				t.Fatalf("after %d short tasks, both long tasks are in one lane", count)
			}
		}
		m.run(0)
	}
}

func TestPipelinesStayShortWhileOtherTasksKeepComing(t *testing.T) {
	t.Parallel()
	m, c := backlog(t, 2000)
	other := m.class(c.Job(), 2, Shared, cpus(1))
	advance := func(d time.Duration) { m.run(time.Duration(m.now) + d) }
	advance(20 * time.Millisecond)
	for range 10 {
		m.submit(other, time.Microsecond)
		advance(20 * time.Millisecond)
		if n := longestPipeline(c); n != 1 {
			t.Fatalf("a lane has %d tasks of 1 ms shortly after another class has waited", n)
		}
	}
	advance(200 * time.Millisecond)
	if n := longestPipeline(c); n < 4 {
		t.Errorf("the longest pipeline has %d tasks long after the other class has waited", n)
	}
}

func TestAWorkerWithAMemoryLimitRunsOneTask(t *testing.T) {
	t.Parallel()
	m := newSim(t, Config{}, cpus(2))
	plain := m.class(m.s.NewJob(nil), 1, Isolated, cpus(1))
	spec := plain.Spec()
	spec.MemoryLimit = 1 << 30
	limited := m.s.Class(plain.Job(), spec)
	for range 20 {
		m.submit(plain, time.Millisecond)
		m.submit(limited, time.Millisecond)
	}
	used := make(map[*Worker]*Task)
	m.onDone = func(*simTask) {
		for _, c := range []*Class{plain, limited} {
			for _, l := range c.lanes.lanes {
				w, before := l.worker, used[l.worker]
				used[w] = l.tasks.first
				if w.MemoryLimit() != c.spec.MemoryLimit || c == limited && before != nil && before != used[w] {
					t.Fatalf("a task with the limit %d runs in the wrong worker", c.spec.MemoryLimit)
				}
			}
		}
	}
	m.run(0)
	m.balanced()
	if len(used) < 10 {
		t.Errorf("only %d workers were seen with a task", len(used))
	}
}

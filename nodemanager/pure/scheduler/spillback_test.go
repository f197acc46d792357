package scheduler

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
)

// forwardBacklog gives tasks to another node, which has places for a few that have no children. It is lost again and
// again, and what it had comes back.
func (m *sim) forwardBacklog(places int, lost func() bool) {
	type stay struct{ tasks []*simTask }
	var there *stay
	m.backlog = func(c *Class) {
		if there != nil {
			return
		}
		now := &stay{}
		var back []*Task
		for _, t := range m.s.TakeBacklog(c, places, m.now) {
			if task := m.tasks[t]; len(task.children) > 0 {
				back = append(back, t)
			} else {
				now.tasks = append(now.tasks, task)
			}
		}
		m.requeue(back)
		if len(now.tasks) == 0 {
			return
		}
		there = now
		if lost() {
			m.after(int64(time.Millisecond), func() {
				there = nil
				var back []*Task
				for _, t := range now.tasks {
					back = append(back, &t.Task)
				}
				m.requeue(back)
			})
			return
		}
		for _, t := range now.tasks {
			m.after(t.length, func() {
				if t.State() != Idle || t.ended != 0 {
					m.t.Fatalf("a task runs here and there")
				}
				if now.tasks = now.tasks[1:]; len(now.tasks) == 0 {
					there = nil
				}
				m.s.Observe(t.Class, t.length)
				m.left--
				m.finished(t)
			})
		}
	}
	m.s.SetSpillback(true)
	m.effects()
}

// requeue gives back the tasks that were taken, in its order.
func (m *sim) requeue(tasks []*Task) {
	for _, t := range slices.Backward(tasks) {
		m.s.Requeue(t, true, false, m.now)
	}
}

// spillbackTimes runs a node with spillback until a time, and returns when it told of a backlog.
func (m *sim) spillbackTimes(until time.Duration) (told []time.Duration) {
	m.backlog = func(*Class) { told = append(told, time.Duration(m.now).Round(time.Millisecond)) }
	m.s.SetSpillback(true)
	m.effects()
	m.run(until)
	return told
}

func TestBacklogCountsTasksThatWouldWaitTooLong(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name     string
		length   time.Duration // of a task
		measured bool
		queued   int
		after    time.Duration
		min, max int
	}{
		{"unknown tasks have not waited yet", time.Second, false, 8, 9 * time.Millisecond, 0, 0},
		{"unknown tasks have waited", time.Second, false, 8, 11 * time.Millisecond, 8, 8},
		{"long tasks at once", time.Second, true, 8, 0, 8, 8},
		{"short tasks that begin soon", 100 * time.Microsecond, true, 150, 0, 0, 0},
		{"more short tasks than begin soon", 100 * time.Microsecond, true, 1000, 0, 790, 820},
		{"tasks of which each lane begins one or two", 6 * time.Millisecond, true, 8, 0, 4, 6},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			m := newSim(t, Config{}, cpus(2))
			c := m.class(m.s.NewJob(nil), 1, Shared, cpus(1))
			if test.measured {
				m.measure(c, test.length)
			} else {
				m.s.Prestart(c.job, Shared, "", 1, m.now)
				m.effects()
				m.run(50 * time.Millisecond)
			}
			for c.Queued() < test.queued {
				m.submit(c, test.length)
			}
			m.now += int64(test.after)
			if got := m.s.Backlog(c, m.now); got < test.min || got > test.max {
				t.Errorf("backlog is %d, want %d to %d", got, test.min, test.max)
			}
		})
	}
}

func TestTasksBehindALateTaskAreBacklog(t *testing.T) {
	t.Parallel()
	m := newSim(t, Config{}, cpus(1))
	c := m.class(m.s.NewJob(nil), 1, Shared, cpus(1))
	m.measure(c, 100*time.Microsecond)
	m.submit(c, time.Hour)
	for range 5 {
		m.submit(c, 100*time.Microsecond)
	}
	if told := m.spillbackTimes(time.Duration(m.now) + 40*time.Millisecond); len(told) != 1 ||
		m.s.Backlog(c, m.now) != 5 {
		t.Errorf("told at %v of a backlog of %d", told, m.s.Backlog(c, m.now))
	}
}

func TestSpillbackIsReportedWhileABacklogLasts(t *testing.T) {
	t.Parallel()
	m := newSim(t, Config{}, cpus(1))
	j := m.s.NewJob(nil)
	m.s.Prestart(j, Shared, "", 1, m.now)
	m.effects()
	m.run(100 * time.Millisecond)
	c := m.class(j, 1, Shared, cpus(1))
	m.submit(c, 180*time.Millisecond)
	m.submit(c, time.Millisecond)
	told := m.spillbackTimes(400 * time.Millisecond)
	want := []time.Duration{
		110 * time.Millisecond, 160 * time.Millisecond, 210 * time.Millisecond, 260 * time.Millisecond,
	}
	if !slices.Equal(told, want) {
		t.Errorf("told at %v, want %v", told, want)
	}
	if wake := m.wake; wake < m.now+second || len(m.s.watched) > 0 {
		t.Errorf("with nothing queued the next look is at %v, and %d classes are watched",
			time.Duration(wake), len(m.s.watched))
	}
}

// TestANewBacklogIsReportedByTheEventThatCausesIt: while other nodes take every backlog, no long task waits for a
// timer.
func TestANewBacklogIsReportedByTheEventThatCausesIt(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		const length = time.Second
		size := rapid.IntRange(0, 4).Draw(t, "cpus")
		m := newSim(t, Config{}, cpus(float64(size)))
		c := m.class(m.s.NewJob(nil), 1, Shared, cpus(1))
		if size > 0 {
			m.measure(c, length)
		}
		m.s.SetSpillback(true)
		for range rapid.IntRange(1, 30).Draw(t, "tasks") {
			m.now += rapid.Int64Range(0, millisecond).Draw(t, "pause")
			m.s.Submit(&Task{Class: c}, 0, m.now)
			if slices.ContainsFunc(m.s.Effects(), func(e Effect) bool { return e.Kind == Spillback }) {
				m.s.TakeBacklog(c, c.Queued(), m.now)
			}
			if c.Queued() > 0 {
				t.Fatalf("%d tasks wait for a Tick", c.Queued())
			}
		}
	})
}

func TestForwardedTasksAreOverdueOnlyIfTheyLackResources(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name  string
		tasks int
		want  []time.Duration // in milliseconds
	}{
		{name: "they wait for workers", tasks: 4},
		{name: "one waits for a CPU", tasks: 5, want: []time.Duration{10, 20, 40, 80, 160, 320, 480}},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			m := newSim(t, Config{MaxStarting: 1}, cpus(4))
			spec := m.class(m.s.NewJob(nil), 1, Isolated, cpus(1)).Spec()
			spec.LocalOnly, spec.Forwarded = true, true
			c := m.s.Class(m.s.jobs[0], spec)
			var told []time.Duration
			m.overdue = func(*Class) { told = append(told, time.Duration(m.now/millisecond)) }
			m.s.SetSpillback(true)
			for range test.tasks {
				m.submit(c, time.Hour)
			}
			m.run(600 * time.Millisecond)
			if !slices.Equal(told, test.want) {
				t.Errorf("overdue at %d ms, want %d", told, test.want)
			}
			if open, openable := m.s.Concurrency(c, m.now); open != 4 || openable != 0 {
				t.Errorf("%d lanes are open, and %d more could be", open, openable)
			}
		})
	}
}

func TestSpillbackIsReportedBeforeUnplaceable(t *testing.T) {
	t.Parallel()
	m := newSim(t, Config{}, cpus(1))
	j := m.s.NewJob(nil)
	tape := m.class(j, 1, Shared, resource.Request{Custom: map[string]int64{"tape": resource.Unit}})
	kinds := func() (kinds []EffectKind) {
		for _, e := range m.s.Effects() {
			if e.Kind != WakeAt {
				kinds = append(kinds, e.Kind)
			}
		}
		return kinds
	}
	submit := func(c *Class, missing int, want ...EffectKind) *Task {
		t.Helper()
		task := &Task{Class: c}
		m.s.Submit(task, missing, m.now)
		if got := kinds(); !slices.Equal(got, want) {
			t.Errorf("effects are %v, want %v", got, want)
		}
		return task
	}
	old := submit(tape, 0, Unplaceable)
	m.s.SetSpillback(true)
	m.s.Tick(m.now)
	if got := kinds(); !slices.Equal(got, []EffectKind{Spillback}) {
		t.Errorf("when spillback is enabled, effects are %v", got)
	}
	submit(tape, 0, Unplaceable) // told already
	spec := tape.Spec()
	spec.Function = 2
	other := m.s.Class(j, spec)
	late := submit(other, 1, Unplaceable)
	m.s.ArgReady(late, m.now)
	if got := kinds(); !slices.Equal(got, []EffectKind{Spillback}) {
		t.Errorf("when its argument is there, effects are %v", got)
	}
	spec.Function = 3
	submit(m.s.Class(j, spec), 0, Spillback, Unplaceable)
	spec.Function, spec.LocalOnly = 4, true
	local := m.s.Class(j, spec)
	submit(local, 0, Unplaceable)
	spec.LocalOnly, spec.Actor = false, true
	actor := m.s.Class(j, spec)
	submit(actor, 0, Spillback, Unplaceable)
	if n := m.s.Backlog(local, m.now); n != 0 || m.s.TakeBacklog(local, 1, m.now) != nil {
		t.Errorf("%d tasks that never leave are a backlog", n)
	}
	if got := m.s.TakeBacklog(tape, 1, m.now); len(got) != 1 || got[0] != old {
		t.Errorf("took %v, want the oldest", got)
	}
}

func TestTakeBacklogSkipsTasksThatStartSoon(t *testing.T) {
	t.Parallel()
	m := newSim(t, Config{}, cpus(1))
	c := m.class(m.s.NewJob(nil), 1, Shared, cpus(1))
	m.measure(c, 2*time.Millisecond)
	var tasks []*simTask
	for range 20 {
		tasks = append(tasks, m.submit(c, 2*time.Millisecond))
	}
	queued, backlog := c.Queued(), m.s.Backlog(c, m.now)
	taken := m.s.TakeBacklog(c, 3, m.now)
	first := len(tasks) - backlog
	if backlog == queued || len(taken) != 3 || taken[0] != &tasks[first].Task || taken[2] != &tasks[first+2].Task {
		t.Fatalf("of %d queued tasks %d are a backlog, and %d are taken", queued, backlog, len(taken))
	}
	m.requeue(taken)
	if c.queue.first != taken[0] || taken[0].next != taken[1] {
		t.Error("what comes back does not stand in front, in its order")
	}
	if m.s.Cancel(taken[0], m.now); taken[0].State() != Idle {
		t.Error("what came back cannot be cancelled")
	}
	m.left--
	forwarded := m.s.TakeBacklog(c, 2, m.now)
	if m.s.Cancel(forwarded[0], m.now) {
		t.Error("a task that is forwarded is cancelled here")
	}
	for _, task := range m.s.JobGone(c.job, m.now) {
		if slices.Contains(forwarded, task) {
			t.Error("the end of its job hands back a task that is forwarded")
		}
	}
	if m.s.Requeue(forwarded[0], true, false, m.now); forwarded[0].State() != Idle {
		t.Errorf("a task that comes back after the end of its job is %v", forwarded[0].State())
	}
}

func TestCapacityCountsTasksThatCouldStartNow(t *testing.T) {
	t.Parallel()
	type load struct {
		cpus   float64
		length time.Duration
		tasks  int
	}
	for _, test := range []struct {
		name     string
		mean     time.Duration // 0 is unknown
		here     []load        // of other classes
		own      int           // tasks of the class that were sent before
		min, max int
	}{
		{name: "a free node", min: 4, max: 4},
		{name: "long tasks", mean: time.Second, min: 4, max: 4},
		{name: "tasks of which two end within 10 ms", mean: 20 * time.Millisecond, min: 6, max: 6},
		{name: "short tasks", mean: time.Millisecond, min: 40, max: 48},
		{name: "beside running ones", here: []load{{1, time.Second, 3}}, min: 1, max: 1},
		{name: "behind a queue", here: []load{{1, time.Second, 9}}},
		{name: "beside its own", own: 3, min: 1, max: 1},
		{name: "behind its own", own: 7},
		{name: "more short ones beside short ones", mean: time.Millisecond, own: 10, min: 30, max: 40},
		{
			name: "beside one that needs more than is free",
			here: []load{{2, time.Second, 1}, {3, time.Second, 1}},
			min:  2,
			max:  2,
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			m := newSim(t, Config{}, cpus(4))
			c := m.class(m.s.NewJob(nil), 1, Shared, cpus(1))
			if test.mean > 0 {
				m.measure(c, test.mean)
			}
			j := m.s.NewJob(nil)
			for i, l := range test.here {
				for range l.tasks {
					m.submit(m.class(j, uint64(i), Shared, cpus(l.cpus)), l.length)
				}
			}
			check := func(when string) {
				t.Helper()
				if got := m.s.Capacity(c, m.now); got < test.min || got > test.max {
					t.Errorf("%s there is room for %d, want %d to %d", when, got, test.min, test.max)
				}
			}
			for range test.own {
				m.submit(c, max(test.mean, time.Second))
			}
			if len(test.here) < 2 { // else workers are coming for all that wait
				check("while workers start")
			}
			if test.mean != time.Millisecond {
				m.run(time.Duration(m.now) + 50*time.Millisecond)
				check("when they run")
			}
		})
	}
}

// TestEnablingSpillbackDoesNotChangeLocalScheduling: a node that could share and yields nothing does exactly what it
// does alone, at the same times.
func TestEnablingSpillbackDoesNotChangeLocalScheduling(t *testing.T) {
	t.Parallel()
	run := func(share bool) (trace []int64) {
		m := newSim(t, Config{}, cpus(3))
		m.onDone = func(task *simTask) { trace = append(trace, m.now, task.length) }
		told := 0
		m.backlog = func(*Class) { told++ }
		m.s.SetSpillback(share)
		for i, length := range []time.Duration{time.Microsecond, 3 * time.Millisecond, 300 * time.Millisecond} {
			c := m.class(m.s.NewJob(nil), uint64(i), Kind(1+i%2), cpus(1))
			for range 200 {
				m.submit(c, length)
			}
		}
		m.run(0)
		if share != (told > 0) {
			t.Errorf("spillback is %t, and %d times a backlog was told", share, told)
		}
		return trace
	}
	if !slices.Equal(run(false), run(true)) {
		t.Error("tasks ended in another order or at other times")
	}
}

// unplaceable says whether the node could never run a class.
func (o *oracle) unplaceable(c *Class) bool {
	for i := range c.spec.Shape.Len() {
		if column, amount := c.spec.Shape.At(i); o.total[column] < amount {
			return true
		}
	}
	return false
}

// waits notes that a task is about to be queued.
func (o *oracle) waits(c *Class) {
	if len(o.queues[c]) == 0 {
		o.served[c] = o.now
		delete(o.toldAt, c) // A new backlog is reported at once.
	}
}

func (o *oracle) spillbackReported(c *Class) {
	o.t.Helper()
	last, told := o.toldAt[c]
	switch {
	case !o.spillback:
		o.t.Fatalf("a node that is alone tells of a backlog")
	case told && o.now-last < int64(50*time.Millisecond):
		o.t.Fatalf("told again after %d ns", o.now-last)
	}
	o.toldAt[c] = o.now
}

func (o *oracle) overdueReported(c *Class) {
	o.t.Helper()
	if !o.spillback || !c.spec.Forwarded || len(o.queues[c]) <= o.freeCPUs() || o.backlogMax(c) == 0 {
		o.t.Fatalf("class %v is overdue with %d queued tasks, of which %d fit", c.spec, len(o.queues[c]), o.freeCPUs())
	}
}

// freeCPUs is how many more forwarded tasks fit, because each needs one CPU and nothing else.
func (o *oracle) freeCPUs() int { return int(max(0, o.free()[resource.CPU]) / resource.Unit) }

// recall takes tasks out of a class of forwarded tasks, and checks that they are the newest of those that do not fit.
func (m *machine) recall(c *Class, limit int) {
	queue := m.queues[c]
	want := slices.Clone(queue[len(queue)-min(limit, max(0, len(queue)-m.freeCPUs())):])
	slices.Reverse(want)
	got := c.Surplus(limit)
	if !slices.Equal(got, want) {
		m.t.Fatalf("the surplus has %d of %d queued tasks, want the last %d", len(got), len(queue), len(want))
	}
	for _, t := range got {
		m.cancel(t)
	}
}

// backlogMax counts the tasks of a queue that will wait for 10 ms or more: it lets time pass, lane by lane.
func (o *oracle) backlogMax(c *Class) int {
	const soon = int64(10 * time.Millisecond)
	queued := len(o.queues[c])
	if o.unplaceable(c) {
		return queued
	}
	running, begun := 0, 0
	mean := max(int64(time.Microsecond), c.MeanRunNs())
	for _, l := range o.lanes {
		if l.actor || l.blocked || l.lane.Class() != c {
			continue
		}
		running++
		if o.worker(l.lane.Worker()).retiring {
			continue
		}
		at := l.since + mean
		if at < o.now { // late, and so later still
			at = o.now + (o.now - at)
		}
		for range l.tasks[1:] {
			at += mean
		}
		for ; at <= o.now+soon && begun < queued; at += mean {
			begun++
		}
	}
	if running == 0 || c.runs == 0 || c.spec.Actor { // actors stay in their lanes
		if o.now-o.served[c] < soon {
			return 0
		}
		return queued
	}
	return queued - begun
}

// takeBacklog gives tasks of a class to another node, and checks which they are.
func (m *machine) takeBacklog(c *Class, n int) {
	limit := m.backlogMax(c)
	if m.openable(c) {
		limit = 0
	}
	queue := m.queues[c]
	if backlog := m.s.Backlog(c, m.now); backlog > 0 && n >= backlog {
		delete(m.toldAt, c)
	}
	tasks := m.s.TakeBacklog(c, n, m.now)
	if len(tasks) > min(n, limit) || m.unplaceable(c) && len(tasks) < min(n, len(queue)) {
		m.t.Fatalf("%d of %d tasks are taken, %d were asked for, at most %d are a backlog", len(tasks),
			len(queue), n, limit)
	}
	if len(tasks) > 0 {
		i := slices.Index(queue, tasks[0])
		if i < 0 || i+len(tasks) > len(queue) || !slices.Equal(queue[i:i+len(tasks)], tasks) {
			m.t.Fatalf("the taken tasks are not a part of the queue in its order")
		}
		m.queues[c] = slices.Delete(slices.Clone(queue), i, i+len(tasks))
	}
	for _, t := range tasks {
		if t.State() != Idle {
			m.t.Fatalf("task %d is taken and %v", t.Record, t.State())
		}
	}
	m.idle = append(m.idle, tasks...)
	m.applyEffects()
}

func (m *machine) spillbackActions() map[string]func(*rapid.T) {
	return map[string]func(*rapid.T){
		"share": func(*rapid.T) {
			m.spillback = !m.spillback
			clear(m.toldAt)
			m.s.SetSpillback(m.spillback)
			m.applyEffects()
		},
		"take backlog": func(t *rapid.T) {
			some(t, "class", m.classes, func(c *Class) { m.takeBacklog(c, rapid.IntRange(0, 5).Draw(t, "n")) })
		},
		"recall": func(t *rapid.T) {
			some(t, "class", only(m.classes, (*Class).recallable), func(c *Class) {
				m.recall(c, rapid.IntRange(0, 5).Draw(t, "limit"))
			})
		},
		"observe": func(t *rapid.T) {
			some(t, "class", m.classes, func(c *Class) {
				m.s.Observe(c, rapid.SampledFrom([]int64{-1, 1_000, 3_000_000}).Draw(t, "run"))
			})
		},
		"capacity": func(t *rapid.T) {
			some(t, "class", m.classes, func(c *Class) {
				if room := m.s.Capacity(c, m.now); room > 0 && m.s.Backlog(c, m.now) > 0 || room < 0 {
					t.Fatalf("class %v has room for %d tasks and a backlog of %d", c.spec, room, m.s.Backlog(c, m.now))
				}
			})
		},
	}
}

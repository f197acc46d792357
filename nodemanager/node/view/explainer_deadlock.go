package view

import (
	"slices"
	"strings"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/activity"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
)

// Deadlocked tasks would wait forever without a message. The node therefore searches for deadlocks from each get that
// has waited for some seconds, and warns the driver.
//
// The search builds the graph of which task waits for which. It marks the tasks that can proceed on their own as live,
// and then every task that the live tasks will unblock. The tasks that remain are on a cycle, or wait for one.

const (
	// longWaitTick is the interval between two checks of the blocked tasks. A search starts from a task after 2, 4, 8,
	// … ticks.
	longWaitTick = stateapi.WaitTick
	// longWaitTicks is the count from which a wait is long. Such a wait has lasted for at least one whole tick.
	longWaitTicks = 2
	// deadlockTasksMax is how many tasks one search visits. It assumes that all further tasks can proceed.
	deadlockTasksMax = 2000
	// awaitedScanMax bounds the scan for the objects that a session waits for, if its client does not report them. A
	// node with more objects skips that scan.
	awaitedScanMax = 100_000
)

// OnWait is called when a task blocks in a get. t is nil unless it is known what the task waits for.
func (ex *Explainer) OnWait(t *kernel.Task) {
	if ex.watchLongWaits(); t != nil {
		ex.reportDeadlock(t)
	}
}

// watchLongWaits schedules a check of the blocked tasks, unless one is scheduled already.
func (ex *Explainer) watchLongWaits() {
	if !ex.checkScheduled {
		ex.checkScheduled = true
		time.AfterFunc(longWaitTick, func() { ex.Loop.Locked(ex.checkLongWaits) })
	}
}

// checkLongWaits counts a tick for each blocked task, and searches for a deadlock from those whose count is a power of
// two.
func (ex *Explainer) checkLongWaits() {
	ex.checkScheduled = false
	if ex.Loop.Closing() {
		return
	}
	var due []*kernel.Task
	for _, s := range ex.running.Slots() {
		t := s.Task
		if t == nil || t.Done() || !isBlocked(t) {
			continue
		}
		ex.watchLongWaits()
		x := t.Extend()
		k := x.CountWaitTick()
		// A Go client reports what a task waits for once the wait is long. Until then, the task is skipped.
		if k >= longWaitTicks && k&(k-1) == 0 &&
			(x.Awaited != nil || t.Worker().Language != mobulav1.Language_LANGUAGE_GO) {
			ex.reportDeadlock(t)
			due = append(due, t)
		}
	}
	ex.searchCluster(due)
}

// reportDeadlock warns the driver if the task is in a deadlock or waits for one, unless that deadlock was reported
// before.
func (ex *Explainer) reportDeadlock(t *kernel.Task) {
	cycle := ex.findDeadlock(t, true)
	if len(cycle) == 0 ||
		!slices.ContainsFunc(cycle, func(t *kernel.Task) bool { return !t.Extras().DeadlockReported }) {
		return
	}
	bounded := false
	for _, x := range cycle {
		x.Extend().DeadlockReported = true
		bounded = bounded || x.Extras().Deadline != 0
	}
	lines := ex.describeDeadlock(cycle)
	if bounded {
		lines = append(lines, "  a caller's deadline will break this deadlock")
	}
	ex.jobs.Warn(t.Template.Job, lines...)
}

// explainInFull describes what an object waits for, and adds the deadlock that it waits for, if there is one.
func (ex *Explainer) explainInFull(o *ownership.Object) string {
	text := ex.explainObject(o)
	if cycle := ex.deadlockOf(o); len(cycle) > 0 {
		text += "\n" + strings.Join(ex.describeDeadlock(cycle), "\n")
	}
	return text
}

// deadlockOf returns the tasks of the deadlock that an object waits for, or nil.
func (ex *Explainer) deadlockOf(o *ownership.Object) []*kernel.Task {
	if t, ok := o.Producer.(*kernel.Task); ok && o.Value() == nil && !t.Done() {
		return ex.findDeadlock(t, false)
	}
	return nil
}

// describeDeadlock returns a heading, and then one line for each task of a cycle.
func (ex *Explainer) describeDeadlock(cycle []*kernel.Task) []string {
	texts := make([]string, len(cycle))
	for i, t := range cycle {
		texts[i] = ex.explainObject(t.Object())
	}
	return activity.DescribeCycle(texts)
}

// findDeadlock returns the cycle of tasks that t is on or waits for, in order. If t is on the cycle, it comes first.
// The result is nil if t can proceed. If a client does not report what its tasks wait for, the search approximates
// that, and may miss a deadlock.
func (ex *Explainer) findDeadlock(t *kernel.Task, exact bool) []*kernel.Task {
	s := ex.newSearch(exact)
	s.build(t)
	s.markLive()
	if s.found[t].live {
		return nil
	}
	var path []*kernel.Task
	for at := t; ; {
		if i := slices.Index(path, at); i >= 0 {
			return path[i:]
		}
		path = append(path, at)
		at = s.found[at].stuck(s.found)
	}
}

// waiting is a vertex of the graph. Its task can proceed when any one of its needs is met.
type waiting struct {
	live  bool // the task is running or can proceed, or the search cannot tell
	needs []need
}

// need is met when count of its tasks are live. A search on one node assumes that the tasks of borrowed objects are
// live.
type need struct {
	tasks    []*kernel.Task
	borrowed []kernel.Source
	count    int
}

func (w *waiting) canProceed(found map[*kernel.Task]*waiting) bool {
	return slices.ContainsFunc(w.needs, func(x need) bool {
		live := len(x.borrowed)
		for _, t := range x.tasks {
			if found[t].live {
				live++
			}
		}
		return live >= x.count
	})
}

// stuck returns an awaited task that cannot proceed.
func (w *waiting) stuck(found map[*kernel.Task]*waiting) *kernel.Task {
	for _, x := range w.needs {
		for _, t := range x.tasks {
			if !found[t].live {
				return t
			}
		}
	}
	panic("invariant: a stuck task waits for no stuck task")
}

// deadlockSearch is the state of one search.
type deadlockSearch struct {
	explainer *Explainer
	exact     bool // do not approximate what the tasks of Go clients wait for
	found     map[*kernel.Task]*waiting
	order     []*kernel.Task
	// The results of scans, for sessions whose clients report nothing.
	awaited map[ownership.Session][]*ownership.Object
}

func (ex *Explainer) newSearch(exact bool) *deadlockSearch {
	return &deadlockSearch{
		explainer: ex,
		exact:     exact,
		found:     make(map[*kernel.Task]*waiting),
		awaited:   make(map[ownership.Session][]*ownership.Object),
	}
}

// markLive marks all tasks of the graph that can proceed.
func (s *deadlockSearch) markLive() {
	for changed := true; changed; {
		changed = false
		for _, x := range slices.Backward(s.order) { // a task is usually found after the tasks that wait for it
			if w := s.found[x]; !w.live && w.canProceed(s.found) {
				w.live, changed = true, true
			}
		}
	}
}

// build adds a task to the graph, and then all tasks that it waits for, directly or indirectly.
func (s *deadlockSearch) build(first *kernel.Task) {
	if s.found[first] != nil {
		return
	}
	s.found[first] = new(waiting)
	for next := []*kernel.Task{first}; len(next) > 0; {
		t := next[len(next)-1]
		next = next[:len(next)-1]
		w := s.found[t]
		s.order = append(s.order, t)
		if len(s.order) > deadlockTasksMax {
			w.live = true
			continue
		}
		w.live, w.needs = s.waitsFor(t)
		for _, x := range w.needs {
			for _, other := range x.tasks {
				if s.found[other] == nil {
					s.found[other] = new(waiting)
					next = append(next, other)
				}
			}
		}
	}
}

// waitsFor returns the needs of a task. live is true if the task needs no other task, as far as the node knows.
func (s *deadlockSearch) waitsFor(t *kernel.Task) (live bool, needs []need) {
	a := t.Target()
	switch {
	case t.Done():
		return true, nil
	case t.Run != 0 && !hasBegun(t):
		return s.turn(t)
	case t.Run != 0 && isBlocked(t):
		return s.gets(t)
	case t.Run != 0:
		return true, nil
	case t.Missing() > 0 && !s.explainer.waitsForEnv(t):
		return s.objects(t.Refs[:t.Args], 0)
	case t.Missing() > 0 || t.Template.Kind != mobulav1.TemplateKind_TEMPLATE_KIND_METHOD || a == nil:
		return true, nil
	case a.State() == lifecycle.Creating && a.Creation != nil:
		return false, []need{{tasks: []*kernel.Task{a.Creation}, count: 1}}
	case a.State() == lifecycle.Alive && len(a.InFlight()) > 0:
		return s.turn(t)
	default:
		return true, nil
	}
}

// turn returns the need of a queued actor call: one of the actor's running calls must finish.
func (s *deadlockSearch) turn(t *kernel.Task) (live bool, needs []need) {
	if hasBegun(t) {
		return true, nil
	}
	return false, []need{{tasks: runningCalls(t.Target()), count: 1}}
}

// gets returns the needs of a blocked task. The task can proceed if any one of its gets can return.
func (s *deadlockSearch) gets(t *kernel.Task) (live bool, needs []need) {
	if reported := t.Extras().Awaited; reported != nil {
		for _, g := range reported {
			objects := make([]*ownership.Object, 0, len(g.GetObjectIds())/id.ObjectSize)
			for ids := range slices.Chunk(g.GetObjectIds(), id.ObjectSize) {
				if len(ids) == id.ObjectSize {
					objects = append(objects, s.explainer.Dir.Lookup(id.Object(ids)))
				}
			}
			live, more := s.objects(objects, int(g.GetNeed()))
			if live {
				return true, nil
			}
			needs = append(needs, more...)
		}
		return len(needs) == 0, needs
	}
	if w := t.Worker(); s.exact && w.Language == mobulav1.Language_LANGUAGE_GO ||
		s.explainer.Dir.Len() > awaitedScanMax {
		return true, nil
	}
	session := t.Worker().Session.ID
	objects, known := s.awaited[session]
	if !known {
		for o := range s.explainer.Dir.All() {
			if o.Value() == nil && o.AwaitedBy(session) {
				objects = append(objects, o)
			}
		}
		s.awaited[session] = objects
	}
	if len(objects) == 0 {
		return true, nil
	}
	return s.objects(objects, 1) // without a report, assume that any one object unblocks the task
}

// objects returns the need of a task that waits for count of these objects. A count of 0 means all of them.
func (s *deadlockSearch) objects(objects []*ownership.Object, count int) (live bool, needs []need) {
	if count == 0 {
		count = len(objects)
	}
	x := need{count: count}
	for _, o := range objects {
		if o == nil || o.Value() != nil {
			x.count--
			continue
		}
		if producer, ok := o.Producer.(*kernel.Task); ok {
			x.tasks = append(x.tasks, producer)
		} else if borrowed := s.explainer.Cluster.Objects.Source(o.ID); borrowed.Link != nil {
			x.borrowed = append(x.borrowed, borrowed)
		} else {
			x.count-- // it is being put
		}
	}
	if x.count <= 0 {
		return true, nil
	}
	return false, []need{x}
}

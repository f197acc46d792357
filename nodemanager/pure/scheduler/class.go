package scheduler

import (
	"slices"

	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
)

// Kind is the isolation of a worker process.
type Kind uint8

const (
	// Shared workers run any number of lanes of their group.
	Shared Kind = iota + 1
	// Isolated workers run one lane at a time.
	Isolated
)

// String returns the name of the kind.
func (k Kind) String() string {
	switch k {
	case Shared:
		return "shared"
	case Isolated:
		return "isolated"
	default:
		return "unknown kind"
	}
}

// Spec holds the properties that determine how a job's tasks are scheduled. Tasks with equal Specs form one Class.
type Spec struct {
	// Function is the caller's number for the function (its template).
	Function uint64
	// Shape is the resources that a task needs to be placed. It must come from the Set of the scheduler's Ledger.
	Shape *resource.Shape
	// Running is the resources that an actor holds once it is created. It must be within Shape; nil means all of Shape.
	// It applies only to actors.
	Running *resource.Shape
	// Kind is the isolation of the worker process.
	Kind Kind
	// Env identifies the worker's environment: language, executable and variables. The scheduler only compares it.
	Env string
	// Imports identifies the slow imports for which a new worker waits. Classes share workers only if it is equal. If
	// it is not empty, the class leaves the last start that MaxStarting allows to other classes.
	Imports string
	// MemoryLimit is the limit of the worker's memory in bytes, or 0. A worker with a limit is started for one task or
	// actor and stopped after it, so that the memory that earlier work has left does not count. Kind must be Isolated.
	MemoryLimit uint64
	// Actor means that the task creates an actor.
	Actor bool
	// Priority orders the classes of one job. A higher priority is served first.
	Priority int32
	// NoPipeline means that no task is pipelined behind another one in a lane.
	NoPipeline bool
	// NeedsPermits means that tasks are pipelined only on workers for which UsePermits was called.
	NeedsPermits bool
	// Pool supplies the resources; nil means the node's Ledger. A pool's resources were taken from the node when the
	// pool was opened. They are not counted again, either for fairness or against reservations.
	Pool *resource.Pool
	// Bundle is the index of the pool's bundle, or -1 for any bundle.
	Bundle int
	// SparesBundles means that another node has a bundle that suits the tasks better than some bundles here; see
	// bundles.go.
	SparesBundles bool
	// LocalOnly means that the tasks are never forwarded to other nodes, for example because they came from one.
	LocalOnly bool
	// Forwarded means that the tasks came from another node and can be returned to it.
	Forwarded bool
	// UnmetConstraint describes a node constraint that this node does not meet. It is empty if the node meets all
	// constraints.
	UnmetConstraint string
}

// Class is an interned Spec of a job. It has a queue, the lanes that serve the queue, and the measured run time of its
// tasks.
type Class struct {
	spec   Spec
	job    *Job
	group  *group
	claims *claims // those of the scheduler
	// ledgers are the sources of the class's resources, in the order in which they are tried. There is only one unless
	// any bundle of a pool may be used.
	ledgers  []*resource.Ledger
	size     float64 // the largest fraction of a column that one task needs
	isolated *Class  // the isolated variant, without pipelining, for tasks suspected of a crash; created on demand

	queue   taskList
	lanes   laneSet // lanes that run its tasks, including blocked lanes and excluding actors
	notFull laneSet
	cursor  int // index of the lane in notFull that gets the next task
	running int // number of lanes that are not blocked

	since           int64 // when the class last dispatched a task, or started to wait
	blockedReported bool  // BlockedByReservations was emitted

	wantedUntil    int64 // until then, tasks on another node count as waiting for this class; see Want
	nextEarlyStart int64 // startEarly does not examine the class before this time

	mean         int64 // moving average of run times in nanoseconds, times 8
	runs         int64
	depth        int // how many tasks fit into PipelineTargetNs
	backlogDepth int // how many tasks fit into BacklogPipelineNs

	noPipeline bool // never more than one task in a lane
	atLimit    bool // the last attempt to get a worker found MaxWorkers reached
	infeasible bool // this node can never run the class, so it is in no ring and delays no other class
	forgotten  bool // no more tasks will be submitted

	watched        bool  // the class is in Scheduler.watched
	overdueReports uint8 // consecutive Overdue effects, up to overdueDoublingsMax
	checkAt        int64 // when to check its backlog next
	checkAbove     int   // its backlog is checked before that time if its queue gets longer than this
	roundTripNs    int64 // see SetRoundTrip

	bundles bundleState

	ringLinks links[Class] // in the job's ring while the queue is not empty
}

func (c *Class) links() *links[Class] { return &c.ringLinks }

// Job returns the job that the class belongs to.
func (c *Class) Job() *Job { return c.job }

// Spec returns the Spec of the class.
func (c *Class) Spec() Spec { return c.spec }

// Queued returns the number of queued tasks.
func (c *Class) Queued() int { return c.queue.n }

// First returns the task at the head of the queue, or nil.
func (c *Class) First() *Task { return c.queue.first }

// Infeasible reports whether this node can never run the class.
func (c *Class) Infeasible() bool { return c.infeasible }

// MeanRunNs returns the moving average of run times in nanoseconds, or 0 if no task has run.
func (c *Class) MeanRunNs() int64 { return c.mean / 8 }

// Depth returns how many tasks a lane of the class may have while its queue is short, including the running one.
func (c *Class) Depth() int { return c.depth }

// maxRun bounds the run time that a worker may report, in nanoseconds, so that a wrong clock cannot overflow the
// average.
const maxRun = int64(24 * 3600 * 1e9)

// clampRunTime limits a reported run time to the range from 0 to maxRun.
func clampRunTime(runNs int64) int64 { return max(0, min(runNs, maxRun)) }

// observe records one run time and updates the pipeline depth. The depth is the number of tasks that fit into
// PipelineTargetNs. Its upper limit doubles with each measured run, because the first measurements are unreliable.
func (c *Class) observe(run int64, cfg *Config) {
	if c.runs == 0 {
		c.mean = run * 8
	} else {
		c.mean += run - c.mean/8
	}
	c.runs++
	if c.noPipeline {
		return
	}
	limit := cfg.MaxDepth
	if c.runs < 30 {
		limit = min(limit, 1<<c.runs)
	}
	fitting := func(ns int64) int { return max(1, int(min(int64(limit), ns*8/max(1, c.mean)))) }
	c.depth, c.backlogDepth = fitting(cfg.PipelineTargetNs), fitting(cfg.BacklogPipelineNs)
}

// Job is the unit of fairness, and owns classes and workers. It corresponds to one session of a driver. A detached
// actor that outlives its driver needs its Job to outlive the driver too.
type Job struct {
	// Record is for the caller's use. The scheduler never reads it.
	Record any

	classes map[Spec]*Class
	ordered []*Class // classes in order of creation
	groups  []*group
	ring    list[Class, *Class] // classes with queued tasks; the first is served next
	unused  list[group, *group] // groups whose workers are all idle, least recently used first
	waiting taskList            // tasks whose arguments are missing
	workers int                 // number of workers that were started and are not gone
	usable  int                 // number of workers that are starting or ready
	held    []int64             // resources that its lanes hold, by column, excluding released CPUs
	share   float64             // the largest fraction of a column in held
	// sum over its tasks of run time in nanoseconds times the task's dominant share; never decreases
	used float64
	gone bool

	priority    int32
	prioritized bool  // one of its classes has had a priority other than 0
	wantedUntil int64 // the latest wantedUntil of its classes

	ringLinks links[Job] // in the scheduler's ring while the job's own ring is not empty
}

func (j *Job) links() *links[Job] { return &j.ringLinks }

// Share returns the job's dominant share: the largest fraction of any one of the node's columns that its lanes hold.
func (j *Job) Share() float64 { return j.share }

// Tasks returns the job's tasks that are not Idle and whose class satisfies match. Dispatched and queued tasks come
// first, class by class and in order, followed by tasks that wait for arguments. Tasks of other classes are not
// visited, except that all waiting tasks are visited if any class matches.
func (j *Job) Tasks(match func(*Class) bool) []*Task {
	var tasks []*Task
	list := func(l *taskList, all bool) {
		for t := l.first; t != nil; t = t.next {
			if all || match(t.Class) {
				tasks = append(tasks, t)
			}
		}
	}
	found := false
	for _, c := range j.ordered {
		if !match(c) {
			continue
		}
		found = true
		for _, l := range c.lanes.lanes {
			list(&l.tasks, true)
		}
		list(&c.queue, true)
	}
	if found {
		list(&j.waiting, false)
	}
	return tasks
}

// Waiting yields the job's tasks that wait for arguments, oldest first. The scheduler must get no event meanwhile.
func (j *Job) Waiting(yield func(*Task) bool) {
	for t := j.waiting.first; t != nil; t = t.next {
		if !yield(t) {
			return
		}
	}
}

// NewJob adds a job.
func (s *Scheduler) NewJob(record any) *Job {
	j := &Job{Record: record, classes: make(map[Spec]*Class), held: make([]int64, s.ledger.Columns())}
	s.jobs = append(s.jobs, j)
	return j
}

// Class interns a Spec in a job. It panics if the Spec is invalid, so the caller must validate options first. Class
// costs a map lookup, so the caller should store the result with its template instead of calling it for every task.
func (s *Scheduler) Class(j *Job, spec Spec) *Class {
	if c, ok := j.classes[spec]; ok {
		return c
	}
	if spec.Shape == nil || spec.Kind != Shared && spec.Kind != Isolated {
		panic("scheduler: class without shape or kind")
	}
	if spec.Actor && spec.Running != nil && !spec.Running.Within(spec.Shape) {
		panic("scheduler: actor that needs more to run than to be placed")
	}
	c := s.newClass(j, spec)
	j.classes[spec] = c
	return c
}

func (s *Scheduler) newClass(j *Job, spec Spec) *Class {
	c := &Class{spec: spec, job: j, claims: &s.claims, depth: 1, noPipeline: spec.Actor || spec.NoPipeline}
	c.noPipeline = c.noPipeline || spec.MemoryLimit > 0
	c.lanes.place, c.notFull.place, c.bundles.sparing = ofClass, notFull, spec.SparesBundles
	c.group = j.group(spec.Kind, spec.Env, spec.Imports, spec.MemoryLimit, spec.Actor, spec.Shape.HasDevices())
	c.group.classes = append(c.group.classes, c)
	c.ledgers = []*resource.Ledger{s.ledger}
	if spec.Pool != nil {
		c.ledgers = fractionsFirst(spec.Pool.Bundle(spec.Bundle), spec.Shape)
	}
	c.infeasible = spec.UnmetConstraint != "" || !slices.ContainsFunc(c.ledgers, func(l *resource.Ledger) bool {
		_, never := l.Infeasible(spec.Shape)
		return !never
	})
	for i := range spec.Shape.Len() {
		c.size = max(c.size, s.fraction(spec.Shape.At(i)))
	}
	j.ordered = append(j.ordered, c)
	j.prioritized = j.prioritized || spec.Priority != 0
	return c
}

// isolated returns the variant of a class whose tasks each run alone in a process.
func (s *Scheduler) isolated(c *Class) *Class {
	if c.isolated == nil {
		spec := c.spec
		spec.Kind = Isolated
		c.isolated = s.newClass(c.job, spec)
		c.isolated.noPipeline = true
		c.isolated.isolated = c.isolated
	}
	return c.isolated
}

// account adds a shape to the resources that the class's job holds (sign 1) or subtracts it (sign -1), and updates the
// job's share.
func (s *Scheduler) account(c *Class, shape *resource.Shape, sign int64) {
	if c.spec.Pool != nil {
		s.poolChanges++
		return
	}
	j := c.job
	for i := range shape.Len() {
		column, amount := shape.At(i)
		j.held[column] += sign * amount
	}
	s.updateShare(j)
}

// accountCPU is like account but covers only the shape's CPUs, which blocked tasks release and reacquire.
func (s *Scheduler) accountCPU(c *Class, shape *resource.Shape, sign int64) {
	if c.spec.Pool != nil {
		s.poolChanges++
		return
	}
	j := c.job
	j.held[resource.CPU] += sign * shape.Need(resource.CPU)
	s.updateShare(j)
}

func (s *Scheduler) updateShare(j *Job) {
	j.share = 0
	for c, held := range j.held {
		if held > 0 {
			j.share = max(j.share, s.fraction(resource.Column(c), held))
		}
	}
}

// shareWith returns the share that a job would have if it also held the given shape.
func (s *Scheduler) shareWith(j *Job, shape *resource.Shape) float64 {
	share := j.share
	for i := range shape.Len() {
		c, amount := shape.At(i)
		if int(c) < len(j.held) { // A task of a pending placement group may need a resource that the node lacks.
			share = max(share, s.fraction(c, j.held[c]+amount))
		}
	}
	return share
}

// fraction returns an amount as a fraction of the column's total. It is a single rounded division, so its result is the
// same on every machine.
func (s *Scheduler) fraction(c resource.Column, amount int64) float64 {
	total := s.ledger.Total(c)
	if total == 0 {
		return 0
	}
	return float64(amount) / float64(total)
}

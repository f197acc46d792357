package simulator

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/tests/simulator/network"
	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// history is what has really happened in a run, as an observer of all machines sees it. It takes nothing from the
// nodes' own state. Its times are virtual. The time 0 means that something has not happened.
type history struct {
	clock  *network.Scheduler
	trace  *trace
	counts map[string]int
	active time.Duration // when a script, a node or a fault last did something
	closed bool          // the run is over, and what happens now is not judged
	// sleepsUntil is when the last sleep that a script has begun ends, unless it is endless.
	sleepsUntil time.Duration
	firstFault  time.Duration

	jobs       []*job
	works      []*work
	byID       map[id.Task]*work
	nodes      []*node
	processes  []*process
	links      []*link
	partitions []*partition
	// disturbances are the periods in which a node may not get answers from the control plane.
	disturbances []*disturbance
	// brokenEnvironments are the periods in which a machine cannot provide the environments of actors.
	brokenEnvironments []*disturbance
	violations         []*violation
}

func newHistory(clock *network.Scheduler, detail Detail, out io.Writer) *history {
	h := &history{clock: clock, counts: make(map[string]int), byID: make(map[id.Task]*work)}
	h.trace = &trace{history: h, detail: detail, out: out}
	return h
}

// quietTime is longer than any sleep of a script that ends.
const quietTime = 2 * time.Second

// event notes that something has happened, and adds it to the trace.
func (h *history) event(format string, args ...any) {
	checkStall(h)
	h.active = h.clock.Now()
	h.abandonOrphans()
	h.trace.add(Events, format, args...)
}

func (h *history) isQuiet() bool { return h.clock.Now() >= h.active+quietTime }

// job is one run of a driver.
type job struct {
	*scenario.Job
	name     string
	id       []byte
	driver   *process // nil until it has started
	next     *job     // starts when this driver has exited
	settling bool     // the driver has reached Settle
	isAudit  bool     // it checks a durable actor after all other jobs
	exited   time.Duration
	warnings []string // what the driver has been told
}

func (h *history) addJob(name string, spec *scenario.Job) *job {
	j := &job{Job: spec, name: name}
	h.jobs = append(h.jobs, j)
	return j
}

func (j *job) isRunning() bool { return j.driver != nil && j.exited == 0 }
func (j *job) isActive() bool  { return j.isRunning() && !j.settling }

// work is what one execution of an operation has created: a put, a task, an actor, a call or a placement group.
type work struct {
	name   string
	number int // the index in history.works
	id     id.Task
	op     *scenario.Op
	at     time.Duration
	job    *job // the job in which it runs, which for a call is the actor's job
	parent *run // the script that has created it
	// outlivesDriver says that it is detached, or that it descends from a detached actor.
	outlivesDriver bool

	actor, group *work
	sequence     int     // the number of its Submit in its process
	handle       *work   // what the caller has named as the actor, which may be an alias
	unresolved   bool    // that handle was a get-if-exists without an answer
	pickled      bool    // the caller has got the handle from outside the cluster
	args         []*work // what is passed as a value
	passed       []*work // what is held inside its arguments
	contains     []*work // what is held inside its value or its items

	runs []*run
	read *run // the attempt whose result a reader has got last, if the task may have extra attempts
	// received lists the processes that were told to run it, whether or not they have started it.
	received []*process
	// kept says when a process on each node first had its ref.
	kept map[*node]time.Duration

	stopped      time.Duration // when the program cancelled it, removed it or killed it for good
	stoppedOn    *node         // where that cancellation or kill was requested
	dropped      time.Duration // when a script last dropped its ref
	released     time.Duration // when the owner of an actor first released the handle at another node
	kills        int           // the kills that allow a restart
	incarnations []*incarnation
	checkpoints  []*work
	ledger       ledger // of an actor with the option durable
	life         life   // of a detached actor with the option durable
	replaces     *work  // the actor whose code it has become
	failed       bool   // its submitter has got an error for it
	delivered    bool   // its submitter has got an outcome for it
	abandoned    string // why it may be stopped as an orphan
	// created says that the creator of a group has got its answer. recorded says that the control plane has recorded
	// a group or an actor.
	created, recorded bool
	// heirs has the nodes that the control plane has allowed to restart an actor after the loss of its owner.
	heirs []*node
	// bundleHosts has the nodes that the record of a group has ever listed.
	bundleHosts []*node
	// broken says that a violation has already reported the loss of this actor. The errors of its calls are only
	// consequences.
	broken bool
}

// String returns the name, which is the variable's name with a letter for each further execution of the operation.
func (x *work) String() string { return x.name }

// owner returns the node on which the work was created.
func (x *work) owner() *node { return x.parent.process.node }

// addWork records that a script is creating something.
func (h *history) addWork(parent *run, op *scenario.Op, task id.Task) *work {
	x := &work{
		name:   op.ID.String(),
		number: len(h.works),
		id:     task,
		op:     op,
		at:     h.clock.Now(),
		job:    parent.job,
		parent: parent,
	}
	x.outlivesDriver, x.kept = op.Detached || parent.outlivesDriver(), make(map[*node]time.Duration)
	if earlier := count(h.works, func(other *work) bool { return other.op == op }); earlier > 0 {
		x.name += fmt.Sprintf("%c", 'a'+earlier)
	}
	h.works, h.byID[task] = append(h.works, x), x
	return x
}

// candidates returns the actors that a handle may stand for. A get-if-exists may have found any actor with its name.
func (h *history) candidates(actor *work) []*work {
	if !actor.op.GetIfExists || len(actor.runs) > 0 {
		return []*work{actor}
	}
	return h.named(actor.op.Name)
}

func (h *history) named(name string) []*work {
	return filter(h.works, func(x *work) bool { return x.op.Name == name })
}

// run is one execution of a script: by a driver, or as an attempt of a task, a constructor or a call.
type run struct {
	work        *work // nil for a driver
	code        *work // has its arguments and its script; it differs from work only in the constructor of new code
	job         *job
	process     *process
	incarnation *incarnation // nil unless an actor runs the script
	vars        variables

	began    time.Duration
	finished time.Duration // when it returned
	// cancelled says that the node has asked the worker to stop it.
	cancelled bool
	isExtra   bool  // it has started while another attempt of its task was running
	waiting   *wait // nil unless it waits for its node
}

// wait is a get or a query that has no answer yet.
type wait struct {
	op    *scenario.Op
	work  *work // nil for a lookup
	since time.Duration
}

// String names the script and its process.
func (r *run) String() string {
	if r.work == nil {
		return r.process.name
	}
	return fmt.Sprintf("%v in %s", r.work, r.process.name)
}

func (r *run) isRunning() bool { return r.finished == 0 && r.process.exited == 0 && !r.cancelled }

func (r *run) outlivesDriver() bool {
	if r.incarnation != nil {
		return r.incarnation.actor.outlivesDriver
	}
	return r.work != nil && r.work.outlivesDriver
}

// incarnation is an actor in one process, from the start of its constructor.
type incarnation struct {
	actor   *work
	op      *scenario.Op // the creation whose constructor it runs
	id      id.Actor     // differs from the actor's id in a replacement actor, which only reconstructs results
	process *process
	lane    *lane
	state   variables
	began   time.Duration
	ended   time.Duration
	killed  bool // a kill by the program explains its end
	gaveWay bool // a replacement explains its end
	// dismissed says that its node has told the worker to drop it. The worker may not have read that yet.
	dismissed bool
	// started has the calls that have started in it, in the order of their first start.
	started []*work
	// applied has the calls whose effects are in the state of a durable actor, in order.
	applied []*work
}

func (in *incarnation) isReplacement() bool { return in.id != in.actor.id }

// liveIncarnation returns the incarnation of an actor that runs now, or nil.
func (x *work) liveIncarnation() *incarnation {
	if i := slices.IndexFunc(x.incarnations, func(in *incarnation) bool { return in.ended == 0 }); i >= 0 {
		return x.incarnations[i]
	}
	return nil
}

// link is a job's channel between two nodes. The first node has opened it.
type link struct {
	nodes  [2]*node
	sent   [2][]byte // the frames that each end has written
	closed time.Duration
	broken bool // a reset or a timeout has closed it
}

// leavesAfterVacancy reports whether one end has offered room for tasks just before its goodbye.
func (l *link) leavesAfterVacancy(end int) bool {
	var previous mobulav1.FrameKind
	for frame := range network.Frames(l.sent[end]) {
		if kindOf(frame) == mobulav1.FrameKind_FRAME_KIND_GOODBYE {
			return previous == mobulav1.FrameKind_FRAME_KIND_VACANCY
		}
		previous = kindOf(frame)
	}
	return false
}

// hop is a Submit frame between two nodes.
type hop struct {
	link     *link
	from, to *node
}

// hops returns how some work was forwarded.
func (h *history) hops(x *work) (hops []hop) {
	for _, l := range h.links {
		for end, sent := range l.sent {
			if !bytes.Contains(sent, x.id[:]) {
				continue
			}
			for frame := range network.Frames(sent) {
				var m mobulav1.Submit
				if kindOf(frame) == mobulav1.FrameKind_FRAME_KIND_SUBMIT &&
					m.UnmarshalVT(frame[wire.HeaderSize:]) == nil && bytes.Equal(m.GetTaskId(), x.id[:]) {
					hops = append(hops, hop{l, l.nodes[end], l.nodes[1-end]})
				}
			}
		}
	}
	return hops
}

// partition is a cut or a reset between two machines.
type partition struct {
	between [2]*machine
	period
}

// disturbance is a period in which the control plane may not answer a machine.
type disturbance struct {
	machine *machine // nil for all machines
	period
}

type period struct{ from, until time.Duration }

func count[T any](list []T, test func(T) bool) (n int) {
	for _, element := range list {
		if test(element) {
			n++
		}
	}
	return n
}

func filter[T any](list []T, test func(T) bool) (found []T) {
	for _, element := range list {
		if test(element) {
			found = append(found, element)
		}
	}
	return found
}

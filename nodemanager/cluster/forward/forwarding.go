package forward

import (
	"maps"
	"slices"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/pure/speculation"
)

// forwarding is the state of spillback on one link, in both directions.
type forwarding struct {
	numbers      map[*kernel.Template]uint32 // the numbers under which the peer knows templates
	freeNumbers  []uint32                    // template numbers that can be reused
	sequence     uint64                      // the sequence number of the last forwarded task
	forwarded    map[uint64]*forwardedTask   // by sequence number
	backlog      []*kernel.Task              // tasks that wait for credit or for silenceChecker, in order
	capacity     map[*kernel.Template]*remoteCapacity
	unrepeatable int              // how many of the tasks that use the capacity must not be repeated
	selectedFor  *kernel.Template // the template for which the peer was selected
	hint         uint32           // how many tasks of that template the peer had room for at the time
	heardAt      int64            // when the latest result, capacity report or answer to a check has arrived
	accelerated  bool             // the peer has reported that it has accelerators
	silence      silence
	liveness     speculation.Peer
	roundTrip    scheduler.RoundTrip // measured with the requests for capacity reports

	// For the id of each unfinished stream, the sequence number under which it was last forwarded.
	latestStreams map[id.Task]uint64

	offered map[*kernel.Template]*offeredCapacity // the capacity that this node has reported to the peer
}

// forwardingOf returns the state of spillback on a link.
func forwardingOf(l *kernel.Link) *forwarding {
	fw := kernel.StateOf[forwarding](&l.Forwarding)
	if fw.numbers == nil {
		fw.init()
	}
	return fw
}

func (fw *forwarding) init() {
	fw.numbers, fw.forwarded = make(map[*kernel.Template]uint32), make(map[uint64]*forwardedTask)
	fw.capacity, fw.offered = make(map[*kernel.Template]*remoteCapacity), make(map[*kernel.Template]*offeredCapacity)
	fw.latestStreams = make(map[id.Task]uint64)
}

// forwardedTask is a task that was sent to the peer, and whose results have not all arrived.
type forwardedTask struct {
	id   id.Task
	task *kernel.Task        // nil if the task was abandoned or has failed
	refs []*ownership.Object // the arguments of an abandoned task, held while the peer may still read them
	left int                 // results that have not arrived; items of a stream are not counted
	sent int64

	stream bool
	ahead  bool // the task was sent to wait behind others, and nothing has shown that it has started

	committed bool // the peer may give the task's results to its readers, so no other attempt may start
}

// commit notes that no other attempt of the task may start.
func (e *forwardedTask) commit() { e.committed = true }

// selectFor notes that the peer was selected for a template, and for how many tasks it has room according to the
// control plane.
func (fw *forwarding) selectFor(t *kernel.Template, room uint32) { fw.selectedFor, fw.hint = t, room }

// tasks returns the tasks that are assigned to the peer: first those that were sent, in order, and then the backlog.
func (fw *forwarding) tasks() []*lifecycle.Task {
	var tasks []*lifecycle.Task
	for _, sequence := range slices.Sorted(maps.Keys(fw.forwarded)) {
		if t := fw.forwarded[sequence].task; t != nil {
			tasks = append(tasks, &t.Task)
		}
	}
	for _, t := range fw.backlog {
		tasks = append(tasks, &t.Task)
	}
	return tasks
}

// TasksAt returns the tasks that are assigned to the peer of a link.
func TasksAt(l *kernel.Link) []*lifecycle.Task { return forwardingOf(l).tasks() }

// onHeard notes that something has arrived from the peer.
func (fw *forwarding) onHeard(now int64) { fw.heardAt = now }

// addToBacklog makes a task wait behind the others.
func (fw *forwarding) addToBacklog(t *kernel.Task) { fw.backlog = append(fw.backlog, t) }

// removeFromBacklog removes a task, if it is in the backlog.
func (fw *forwarding) removeFromBacklog(t *kernel.Task) { fw.backlog = kernel.Without(fw.backlog, t) }

// takeBacklog removes the tasks that pass a test from the backlog, and returns them in order.
func (fw *forwarding) takeBacklog(test func(*kernel.Task) bool) (taken []*kernel.Task) {
	fw.backlog = slices.DeleteFunc(fw.backlog, func(t *kernel.Task) bool {
		passes := test(t)
		if passes {
			taken = append(taken, t)
		}
		return passes
	})
	return taken
}

// HasBacklog reports whether tasks wait for the credit of a link.
func HasBacklog(l *kernel.Link) bool { return len(forwardingOf(l).backlog) > 0 }

// occupy records that an actor was created on the peer. The actor keeps its resources, and the peer may have counted
// them in the capacity of other templates. The peer must therefore report its capacity again before it gets more tasks.
func (fw *forwarding) occupy(actor *kernel.Template) {
	holds := actor.Class != nil && !actor.Class.Spec().Shape.Empty()
	for t, p := range fw.capacity {
		p.occupy(t == actor, holds)
	}
}

// addForwarded gives a task the next sequence number, under which its results are expected.
func (fw *forwarding) addForwarded(t *kernel.Task, now int64) {
	fw.sequence++
	t.BeginRun(fw.sequence)
	fw.forwarded[t.Run] = &forwardedTask{
		id: t.ID(), task: t, left: int(t.Template.Returns), sent: now, stream: t.Stream() != nil,
		ahead: fw.isAhead(t), committed: !mayRunTwice(t),
	}
	if t.Stream() != nil {
		fw.latestStreams[t.ID()] = t.Run
	}
}

// countResult counts a result of a forwarded task, and forgets the task after its last result.
func (fw *forwarding) countResult(sequence uint64, e *forwardedTask) {
	if e.left--; e.left == 0 {
		delete(fw.forwarded, sequence)
		if e.stream && fw.latestStreams[e.id] == sequence {
			delete(fw.latestStreams, e.id)
		}
	}
}

// dropForwarded forgets the tasks of a lost peer, and drops the holds on the arguments of the abandoned tasks.
func (fw *forwarding) dropForwarded(dir *ownership.Directory) {
	for _, e := range fw.forwarded {
		for _, o := range e.refs {
			dir.Drop(o)
		}
	}
	clear(fw.forwarded)
	clear(fw.latestStreams)
}

// assignNumber chooses the number under which the peer will know a template.
func (fw *forwarding) assignNumber(t *kernel.Template) uint32 {
	number := uint32(len(fw.numbers) + len(fw.freeNumbers) + 1)
	if last := len(fw.freeNumbers) - 1; last >= 0 {
		number, fw.freeNumbers = fw.freeNumbers[last], fw.freeNumbers[:last]
	}
	fw.numbers[t] = number
	return number
}

// forgetTemplate forgets a freed template. It returns the number under which the peer knows the template, or 0.
func (fw *forwarding) forgetTemplate(t *kernel.Template) uint32 {
	if p := fw.capacity[t]; p != nil && runsAtMostOnce(t) {
		fw.unrepeatable -= int(p.taken)
	}
	delete(fw.capacity, t)
	number := fw.numbers[t]
	if number != 0 {
		delete(fw.numbers, t)
		fw.freeNumbers = append(fw.freeNumbers, number)
	}
	return number
}

// trackCapacity starts to track the peer's capacity for a template. Until the first report, the peer has room only if
// it was selected for that template.
func (fw *forwarding) trackCapacity(t *kernel.Template) *remoteCapacity {
	var assumed uint32
	if fw.selectedFor == t {
		assumed, fw.selectedFor = fw.hint, nil
	}
	// The peer answers a new template with a report.
	p := &remoteCapacity{total: assumed, concurrent: assumed, asked: true, othersAsked: fw.unrepeatable}
	fw.capacity[t] = p
	return p
}

// useCapacity records that a task uses the capacity of the peer.
func (fw *forwarding) useCapacity(t *kernel.Template) {
	if fw.capacity[t].taken++; runsAtMostOnce(t) {
		fw.unrepeatable++
	}
}

// freeCapacity reverses useCapacity.
func (fw *forwarding) freeCapacity(t *kernel.Template) {
	if p := fw.capacity[t]; p != nil && p.taken > 0 {
		if p.taken--; runsAtMostOnce(t) {
			fw.unrepeatable--
		}
	}
}

// beginOffer starts to track this node's reports for a template that the peer has registered under a number.
func (fw *forwarding) beginOffer(t *kernel.Template, number uint32) {
	if fw.offered[t] == nil {
		fw.offered[t] = &offeredCapacity{number: number}
	}
}

// endOffer reverses beginOffer.
func (fw *forwarding) endOffer(t *kernel.Template) { delete(fw.offered, t) }

// CountReceived counts a task that a peer has forwarded to this node.
func CountReceived(t *kernel.Task) {
	if o := forwardingOf(t.From.Link).offered[t.Template]; o != nil {
		o.take()
	}
}

// CountFinished reverses CountReceived when the task has finished.
func CountFinished(t *kernel.Task) {
	if o := forwardingOf(t.From.Link).offered[t.Template]; o != nil {
		o.give()
	}
}

// notePeerKind remembers whether a capacity report has said that the peer has accelerators.
func (fw *forwarding) notePeerKind(accelerated bool) { fw.accelerated = fw.accelerated || accelerated }

package service

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"net"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/errorreason"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/peerref"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/transfer"
)

// Network reaches other nodes.
type Network interface {
	// Dial connects to a node and checks its identity by its certificate. protocol is ProtocolSession, ProtocolBulk or
	// ProtocolState.
	Dial(ctx context.Context, node id.Node, address, protocol string) (net.Conn, error)
}

// The protocols between nodes, by their names in TLS protocol negotiation (ALPN).
const (
	// ProtocolSession carries the channels of all jobs, with their tasks, outcomes and holds.
	ProtocolSession = "mobula-session"
	// ProtocolBulk carries the bytes of values.
	ProtocolBulk = "mobula-bulk"
	// ProtocolState carries the gRPC calls with which nodes query each other's state. See stateapi.Server.
	ProtocolState = "mobula-state"
)

// link is one job's channel on the connection to a peer. Each node acts as a client of the other, and has a session for
// the other. Objects that depend on the peer are tracked by remoteObjects, and tasks are forwarded to it by spillback.
type link struct {
	forwarding
	node    id.Node
	channel linkChannel // nil while this node still waits for the Welcome
	address string      // where the peer accepts connections
	job     *job
	session *session // nil before the link is open, and after it has closed
	bytes   *transfer.Client
	opened  chan struct{} // closed when the link is open or was refused
	refused error         // set before opened is closed
	closed  chan struct{} // closed by the event that handles the end of an open link

	// The peer is draining; the peer has confirmed that it sends no more work to this draining node.
	draining, quiet    bool
	toDriver           bool // the peer is the driver's node
	replacesDriverLink bool // this node has opened the link to the driver's node after the driver link was lost
	forCalls           bool // this node opens the link for calls or queries
	bringsCalls        bool // the peer has opened the link for calls
	queries            sentQueries
	owners             map[id.Object]peerref.Ref // the owners of refs in the peer's next frame
	omittedRefs        []byte                    // the ids that the value in the peer's next frame does not list
	roundTrip          scheduler.RoundTrip       // measured with the requests for capacity reports

	id          []byte // chosen by the node that opened the link
	saidGoodbye bool   // the peer has closed the link on purpose
	jobEnded    bool   // it has done so because the job has ended there
	peerDead    bool   // the link was closed because the peer was declared dead
}

func newLink(node id.Node, j *job) *link {
	return &link{
		node: node, job: j, opened: make(chan struct{}), closed: make(chan struct{}),
		queries: sentQueries{waiting: make(map[uint64]chan *mobulav1.Reply)},
	}
}

// prepareDial prepares a link that this node opens, and gives it its id. hint is as for init.
func (l *link) prepareDial(address string, hint uint32) {
	l.address, l.id = address, make([]byte, linkIDSize)
	_, _ = rand.Read(l.id) // Read never returns an error.
	l.init(l, hint)
}

// onWelcome records the peer's first credit, for a link that this node opens.
func (l *link) onWelcome(w *mobulav1.Welcome) {
	l.raiseCredit(w.GetCreditBytes(), w.GetCreditCount())
}

// useChannel gives the link its channel.
func (l *link) useChannel(ch linkChannel) { l.channel = ch }

// onHello prepares a link that the peer opens.
func (l *link) onHello(h *mobulav1.Hello) {
	l.address, l.id = h.GetAddress(), h.GetLinkId()
	l.bringsCalls, l.toDriver = h.GetForCalls(), driverNodeOf(h).node == l.node
	l.init(l, 0)
	l.raiseCredit(creditWindow, creditCount)
}

// onOpened gives the link its session and its job.
func (l *link) onOpened(s *session, j *job) { l.session, l.job = s, j }

// onClosed separates the link from its session, and removes it from its job.
func (l *link) onClosed() {
	l.job.unlink(l)
	l.session = nil
	close(l.closed)
}

// name identifies the peer in messages.
func (l *link) name() string { return fmt.Sprintf("node %v", l.node) }

// lost returns the cause of failure for work and objects that depended on a closed link.
func (l *link) lost(err error) *mobulav1.ErrorValue {
	e := &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_NODE_LOST, Message: l.name() + " has disconnected", Node: l.node.String(),
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
	}
	if err != nil {
		e.Message = fmt.Sprintf("%s was lost: %v", l.name(), err)
	}
	if l.draining {
		e.Message, e.Hint = e.GetMessage()+"; it was drained", errorreason.FinishDrain
	}
	return e
}

// linkIDSize is the length of a link's id.
const linkIDSize = 16

// linkTo returns the job's link to a node, or nil. It prefers an open link.
func (j *job) linkTo(node id.Node) (found *link) {
	for _, l := range j.links {
		if l.node == node && (found == nil || found.session == nil) {
			found = l
		}
	}
	return found
}

// addLink adds a link to the job.
func (j *job) addLink(l *link) { j.links = append(j.links, l) }

// unlink removes a link from the job.
func (j *job) unlink(l *link) { j.links = without(j.links, l) }

// forwarding is the state of spillback on one link, in both directions.
type forwarding struct {
	lifecycle.Executor // the peer, as an executor of tasks and a host of actors

	numbers     map[*template]uint32      // the numbers under which the peer knows templates
	freeNumbers []uint32                  // template numbers that can be reused
	sequence    uint64                    // the sequence number of the last forwarded task
	forwarded   map[uint64]*forwardedTask // by sequence number
	backlog     []*task                   // tasks that wait for credit, in order
	capacity    map[*template]*remoteCapacity
	selectedFor *template // the template for which the peer was selected
	hint        uint32    // how many tasks of that template the peer had room for at the time

	// For the id of each unfinished stream, the sequence number under which it was last forwarded.
	latestStreams map[id.Task]uint64

	sentBytes, sentCount, mayBytes, mayCount uint64 // totals of Submit frames that were sent, and that credit allows

	offered map[*template]*offeredCapacity // the capacity that this node has reported to the peer
}

// forwardedTask is a task that was sent to the peer, and whose results have not all arrived.
type forwardedTask struct {
	id   id.Task
	task *task               // nil if the task was abandoned or has failed
	refs []*ownership.Object // the arguments of an abandoned task, held while the peer may still read them
	left int                 // results that have not arrived; items of a stream are not counted
	sent int64

	stream bool
}

// init prepares the state of a new link. hint is how many tasks the peer has room for, according to the control plane.
func (x *forwarding) init(l *link, hint uint32) {
	x.InitRemote()
	x.Record, x.hint = l, hint
	x.numbers, x.forwarded = make(map[*template]uint32), make(map[uint64]*forwardedTask)
	x.capacity, x.offered = make(map[*template]*remoteCapacity), make(map[*template]*offeredCapacity)
	x.latestStreams = make(map[id.Task]uint64)
}

// tasks returns the tasks that are assigned to the peer: first those that were sent, in order, and then the backlog.
func (x *forwarding) tasks() []*lifecycle.Task {
	var tasks []*lifecycle.Task
	for _, sequence := range slices.Sorted(maps.Keys(x.forwarded)) {
		if t := x.forwarded[sequence].task; t != nil {
			tasks = append(tasks, &t.Task)
		}
	}
	for _, t := range x.backlog {
		tasks = append(tasks, &t.Task)
	}
	return tasks
}

// occupy records that an actor was created on the peer. The actor keeps its resources, and the peer may have counted
// them in the capacity of other templates. The peer must therefore report its capacity again before it gets more tasks.
func (x *forwarding) occupy(actor *template) {
	holds := actor.class != nil && !actor.class.Spec().Shape.Empty()
	for t, p := range x.capacity {
		p.occupy(t == actor, holds)
	}
}

// take counts a task that the peer has forwarded to this node.
func (x *forwarding) take(t *template) {
	if o := x.offered[t]; o != nil {
		o.taken++
	}
}

// give reverses take when the task has finished.
func (x *forwarding) give(t *template) {
	if o := x.offered[t]; o != nil {
		o.taken--
	}
}

// raiseCredit applies credit from the peer. Credit is a total, so it never decreases.
func (x *forwarding) raiseCredit(size, count uint64) {
	x.mayBytes, x.mayCount = max(x.mayBytes, size), max(x.mayCount, count)
}

// addForwarded gives a task the next sequence number, under which its results are expected.
func (x *forwarding) addForwarded(t *task, now int64) {
	x.sequence++
	t.beginRun(x.sequence)
	x.forwarded[t.Run] = &forwardedTask{
		id: t.id(), task: t, left: int(t.tmpl.returns), sent: now, stream: t.Stream() != nil,
	}
	if t.Stream() != nil {
		x.latestStreams[t.id()] = t.Run
	}
}

// countResult counts a result of a forwarded task, and forgets the task after its last result.
func (x *forwarding) countResult(sequence uint64, e *forwardedTask) {
	if e.left--; e.left == 0 {
		delete(x.forwarded, sequence)
		if e.stream && x.latestStreams[e.id] == sequence {
			delete(x.latestStreams, e.id)
		}
	}
}

// dropForwarded forgets the tasks of a lost peer, and drops the holds on the arguments of the abandoned tasks.
func (x *forwarding) dropForwarded(dir *ownership.Directory) {
	for _, e := range x.forwarded {
		for _, o := range e.refs {
			dir.Drop(o)
		}
	}
	clear(x.forwarded)
	clear(x.latestStreams)
}

// assignNumber chooses the number under which the peer will know a template.
func (x *forwarding) assignNumber(t *template) uint32 {
	number := uint32(len(x.numbers) + len(x.freeNumbers) + 1)
	if last := len(x.freeNumbers) - 1; last >= 0 {
		number, x.freeNumbers = x.freeNumbers[last], x.freeNumbers[:last]
	}
	x.numbers[t] = number
	return number
}

// forgetTemplate forgets a freed template. It returns the number under which the peer knows the template, or 0.
func (x *forwarding) forgetTemplate(t *template) uint32 {
	delete(x.capacity, t)
	number := x.numbers[t]
	if number != 0 {
		delete(x.numbers, t)
		x.freeNumbers = append(x.freeNumbers, number)
	}
	return number
}

// trackCapacity starts to track the peer's capacity for a template. assumed is the capacity until the first report.
func (x *forwarding) trackCapacity(t *template, assumed uint32) *remoteCapacity {
	// The peer answers a new template with a report.
	p := &remoteCapacity{total: assumed, concurrent: assumed, asked: true}
	x.capacity[t] = p
	return p
}

// useCapacity records that a task uses the capacity of the peer.
func (x *forwarding) useCapacity(t *template) { x.capacity[t].taken++ }

// freeCapacity reverses useCapacity.
func (x *forwarding) freeCapacity(t *template) {
	if p := x.capacity[t]; p != nil && p.taken > 0 {
		p.taken--
	}
}

// beginOffer starts to track this node's reports for a template that the peer has registered under a number.
func (x *forwarding) beginOffer(t *template, number uint32) {
	if x.offered[t] == nil {
		x.offered[t] = &offeredCapacity{number: number}
	}
}

// endOffer reverses beginOffer.
func (x *forwarding) endOffer(t *template) { delete(x.offered, t) }

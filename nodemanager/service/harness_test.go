package service

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os/exec"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/takeover"
	"github.com/mobula-dev/mobula/nodemanager/oom"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/resource"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/workerpool"
	"github.com/mobula-dev/mobula/tests/framework/leakcheck"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestMain(m *testing.M) { leakcheck.Main(m) }

// waitTimeout is how long a test waits for an event that must happen.
const waitTimeout = time.Minute

// world is a real node with a fake control plane and fake workers, which the test drives frame by frame.
type world struct {
	t       testing.TB
	n       *Node
	control *control
	procs   *procs
}

var secret = []byte("the node's secret")

// open makes a world with one CPU.
func open(t testing.TB, change ...func(*Config)) *world {
	t.Helper()
	w := &world{t: t, control: newControl(), procs: newProcs(t)}
	cfg := Config{
		NodeID: id.Node{1}, Epoch: 1, Hostname: "here", Build: "test", Secret: secret, CPUs: 1,
		Resources: resource.Request{
			CPUs: unit, GPUs: unit, Memory: 1 << 30, Custom: map[string]int64{"pump": 2 * unit},
		},
		Scheduler: scheduler.Config{
			RevokeAfterNs: int64(time.Hour), OverdueCheckNs: int64(time.Hour), WarmWorkers: -1, PipelineTargetNs: 1,
		},
		StoreBytes: 64 << 20, ControlPlane: w.control, Logger: slog.New(slog.DiscardHandler),
		Memory: oom.Config{Source: new(fakeMemory)}, adjustLimits: patient, inMemory: inVirtualTime(),
	}
	for _, c := range change {
		c(&cfg)
	}
	var err error
	w.n, err = newNode(cfg, func(n *Node) (processes, error) {
		checkAfterEvents(t, n)
		w.procs.serve(n)
		return w.procs, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(w.close)
	return w
}

// patient keeps the node's timers from firing, because a test may be stalled at any point. A test of a timer shortens
// that timer.
func patient(l *limits) {
	const never = time.Hour
	l.waitCheck = never
	l.claim, l.answer, l.peer, l.refusal = waitTimeout, waitTimeout, waitTimeout, refusalLifetimeMax
	l.cancel, l.interrupt, l.barrier, l.transfer, l.reserve, l.spread = never, never, never, never, never, never
	l.settle = 0 // These nodes send no heartbeats.
}

// withLimits changes some limits of a patient node.
func withLimits(change func(*limits)) func(*Config) {
	return func(c *Config) {
		c.adjustLimits = func(l *limits) {
			patient(l)
			change(l)
		}
	}
}

// impatient makes a node abandon an interrupted task as soon as it can.
var impatient = withLimits(func(l *limits) { l.cancel = time.Millisecond })

// knows sets the other nodes that the world's control plane lists.
func (w *world) knows(others ...id.Node) { w.control.locked(func() { w.control.others = others }) }

func (w *world) close() {
	if err := w.n.Close(); err != nil {
		w.t.Error(err)
	}
	w.procs.wait()
	w.declareDead()
	settle()
}

// declareDead tells the other nodes of the fake network that this node is dead.
func (w *world) declareDead() {
	w.control.locked(func() { w.control.dead = true })
	for _, other := range w.otherNodes() {
		learnOfDeath(other, w.n)
	}
}

func (w *world) otherNodes() (others []*Node) {
	if network, ok := w.n.cfg.Network.(interface{ members() map[id.Node]*Node }); ok {
		for _, n := range network.members() {
			if n != nil && n != w.n {
				others = append(others, n)
			}
		}
	}
	return others
}

func (e *fakeNetwork) members() map[id.Node]*Node { return e.nodes }

func learnOfDeath(n, dead *Node) {
	r := &mobulav1.NodeRecord{Ref: dead.nodeRef(), Status: mobulav1.NodeStatus_NODE_STATUS_DEAD}
	n.loop.locked(func() { n.peers.onNodeRecord(r) })
}

// lose cuts a node off for good. The other nodes consider it dead, and it considers them dead.
func (w *world) lose() {
	w.declareDead()
	w.n.loop.locked(func() { cutLinks(w.n) })
	for _, other := range w.otherNodes() {
		learnOfDeath(w.n, other)
	}
	settle()
}

// locked calls f under the node's lock, as an event.
func (w *world) locked(f func(n *Node)) {
	w.n.loop.locked(func() { f(w.n) })
	settle()
}

// leftovers describes the state that a node still keeps. It is empty if the node is in its initial state.
func leftovers(n *Node) string {
	if left := n.Leftovers(); left != "" {
		return left
	}
	n.loop.mu.Lock()
	defer n.loop.mu.Unlock()
	return unsettledCounts(n)
}

// unsettledCounts names a function of which the node counts tasks as unfinished, or returns "". It needs the node's
// lock.
func unsettledCounts(n *Node) string {
	for record := range n.activity.records().Jobs() {
		for _, f := range record.Share(nil, false, 0).GetFunctions() {
			if f.GetSubmitted() != f.GetFinished()+f.GetFailed() {
				return fmt.Sprintf("the counts of a function do not add up: %v", f)
			}
		}
	}
	if left := len(n.activity.crashedConstructors); left > 0 {
		return fmt.Sprintf("%d crashed constructors are left", left)
	}
	return ""
}

// quiescent waits until nothing is left in the node.
func (w *world) quiescent() {
	w.t.Helper()
	wait.UntilMet(w.t, func() string { return leftovers(w.n) })
}

// objects returns how many objects the node has.
func (w *world) objects() int {
	w.n.loop.mu.Lock()
	defer w.n.loop.mu.Unlock()
	return w.n.dir.Len()
}

// procs is a fake worker pool. A process that the node stops or kills exits at once, unless stubborn is set.
type procs struct {
	t       testing.TB
	n       *Node
	events  chan func()
	started chan *proc // that the node has started and the test has not yet taken
	running sync.WaitGroup

	mu       sync.Mutex // guards the fields below
	all      map[id.Worker]*proc
	pid      int
	refuse   error         // what Start returns
	gate     chan struct{} // Start returns when it is closed; nil: at once
	stubborn bool          // new processes do not exit when they are asked to
	closed   bool

	preloads []string // what was to be preloaded; guarded by Node.mu
}

// proc is a process of procs.
type proc struct {
	p         *procs
	spec      workerpool.Spec
	pid       int
	secret    takeover.Secret
	near, far net.Conn
	stubborn  bool
	orphaned  atomic.Bool
	ended     bool                       // guarded by procs.mu
	orders    chan workerpool.ExitReason // what the node has asked for
	signals   chan struct{}              // holds a value if the node has sent a signal since the last read
}

func newProcs(t testing.TB) *procs {
	return &procs{
		t:       t,
		events:  make(chan func(), 1024),
		started: make(chan *proc, 1024),
		all:     make(map[id.Worker]*proc),
		pid:     1000,
	}
}

// serve delivers events one at a time, as a pool does.
func (p *procs) serve(n *Node) {
	p.n = n
	p.running.Go(func() {
		for f := range p.events {
			f()
		}
	})
}

// wait waits until the last event was delivered.
func (p *procs) wait() { p.running.Wait() }

// Start implements processes.
func (p *procs) Start(ctx context.Context, spec workerpool.Spec) (process, error) {
	p.mu.Lock()
	if p.closed || p.refuse != nil {
		defer p.mu.Unlock()
		if p.closed {
			return nil, workerpool.ErrClosed
		}
		return nil, p.refuse
	}
	p.pid++
	x := &proc{
		p:        p,
		spec:     spec,
		pid:      p.pid,
		secret:   takeover.NewSecret(),
		stubborn: p.stubborn,
		orders:   make(chan workerpool.ExitReason, 16),
		signals:  make(chan struct{}, 1),
	}
	x.near, x.far = socketpair(p.t)
	p.all[spec.Worker] = x
	gate := p.gate
	p.mu.Unlock()
	p.started <- x
	if gate != nil {
		select {
		case <-gate:
		case <-ctx.Done():
		}
	}
	return x, nil
}

// Stop implements processes.
func (p *procs) Stop(w id.Worker, _ time.Duration, cause workerpool.Cause) error {
	return p.order(w, cause)
}

// Kill implements processes.
func (p *procs) Kill(w id.Worker, cause workerpool.Cause) error { return p.order(w, cause) }

func (p *procs) order(w id.Worker, cause workerpool.Cause) error {
	p.mu.Lock()
	x := p.all[w]
	gone := x == nil || x.ended
	p.mu.Unlock()
	if gone {
		return workerpool.ErrNotRunning
	}
	reason := workerpool.ExitReason{Kind: workerpool.Killed, Cause: cause, Code: -1}
	x.orders <- reason
	if !x.stubborn {
		x.exit(reason)
	}
	return nil
}

// Close implements processes.
func (p *procs) Close() error {
	p.mu.Lock()
	p.closed = true
	var alive []*proc
	for _, x := range p.all {
		alive = append(alive, x)
	}
	p.mu.Unlock()
	for _, x := range alive {
		x.exit(workerpool.ExitReason{Kind: workerpool.Killed, Cause: workerpool.CauseShutdown, Code: -1})
	}
	for _, x := range alive {
		_ = x.far.Close() // its peer, if it has one, does so too
	}
	delivered := make(chan struct{})
	p.events <- func() { close(delivered) }
	<-delivered
	close(p.events)
	return nil
}

// exit ends the process and reports that to the node once.
func (x *proc) exit(reason workerpool.ExitReason) {
	x.exitUnread(reason)
	_ = x.near.Close() // the node may have closed it
}

// exitUnread is like exit, but the frames that the process has sent are still in flight.
func (x *proc) exitUnread(reason workerpool.ExitReason) {
	x.p.mu.Lock()
	defer x.p.mu.Unlock()
	if x.ended {
		return
	}
	x.ended = true
	reason.Started, reason.Ended = time.Now(), time.Now()
	x.p.events <- func() { x.p.n.processEvent(x, &reason) }
}

// takeOver tells the node that the process has taken over its role.
func (x *proc) takeOver() { x.p.events <- func() { x.p.n.processEvent(x, nil) } }

// Worker implements process.
func (x *proc) Worker() id.Worker { return x.spec.Worker }

// PID implements process.
func (x *proc) PID() int { return x.pid }

// Secret implements process.
func (x *proc) Secret() takeover.Secret { return x.secret }

// Conn implements process.
func (x *proc) Conn() net.Conn { return x.near }

// Served implements process.
func (x *proc) Served() {}

// Orphaned implements process.
func (x *proc) Orphaned() bool { return x.orphaned.Load() }

// Signal implements process.
func (x *proc) Signal() {
	select {
	case x.signals <- struct{}{}:
	default:
	}
}

// Forget implements processes.
func (*procs) Forget(id.Job) {}

// Preload implements processes.
func (p *procs) Preload(s workerpool.Spec) { p.preloads = append(p.preloads, s.Preload[envPreload]) }

// SetExitNotice implements processes.
func (*procs) SetExitNotice(string, []string) {}

// Lease implements processes.
func (*procs) Lease(time.Duration) func() { return func() {} }

// FlushOutput implements processes.
func (*procs) StartTool(*exec.Cmd) (func() error, error) { return nil, exec.ErrNotFound }

func (*procs) Output(context.Context, string, ...string) ([]byte, error) {
	return nil, errors.ErrUnsupported
}

func (*procs) FlushOutput(id.Worker) {}

// bareNode returns a node that has its components and an object directory, but no scheduler, goroutines or workers.
func bareNode() *Node {
	n := &Node{shared: &shared{dir: ownership.New(ownership.Seed{})}}
	n.wire(func() {}, nil)
	return n
}

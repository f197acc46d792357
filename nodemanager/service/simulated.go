package service

import (
	"time"

	"github.com/mobula-dev/mobula/nodemanager/workerpool"
)

// Process is a worker, as the node sees it.
type Process = process

// Processes starts and stops the workers of a node.
type Processes = processes

// Simulation replaces the worker processes of a node, so that a benchmark or the cluster simulator can run many nodes
// in one process.
type Simulation struct {
	// OpenPool returns the node's workers. They call notify without the node's lock: with a nil exit when a worker is
	// ready, and again when it has exited.
	OpenPool func(notify func(p Process, exit *workerpool.ExitReason)) Processes
	// Held is called under the node's lock, with times for which events have held that lock. The times do not overlap.
	// It may be nil.
	Held func(time.Duration)
	// InMemory says that the node's clients are in this process, and that its connections are not sockets. The node
	// then sends no descriptors to a client that refuses them, does not check a client's user, and does not sample the
	// machine's load.
	InMemory bool
}

// NewSimulated is New for a node with simulated workers.
func NewSimulated(cfg Config, sim Simulation) (*Node, error) {
	cfg.inMemory = sim.InMemory
	return newNode(cfg, func(n *Node) (processes, error) {
		if sim.Held != nil {
			timeEvents(n.loop, n.sessions, sim.Held)
		}
		return sim.OpenPool(n.processEvent), nil
	})
}

// Freeze makes a simulated node handle no event until thaw is called, as if its process were paused.
func (n *Node) Freeze() (thaw func()) {
	n.loop.lock()
	return n.loop.unlock
}

// timedEffects returns a function that calls apply, and then reports the event's time so far. An event ends by applying
// its effects, and may do so before, too.
func timedEffects(loop *eventLoop, apply func(), held func(time.Duration)) func() {
	reported := int64(0)
	return func() {
		apply()
		from := max(reported, loop.now())
		reported = loop.clock()
		held(time.Duration(reported - from))
	}
}

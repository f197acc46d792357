package service

import (
	"time"

	"github.com/mobula-dev/mobula/nodemanager/workerpool"
)

// Process is a worker, as the node sees it.
type Process = process

// Processes starts and stops the workers of a node.
type Processes = processes

// Simulation replaces the worker processes of a node, so that a benchmark can run a thousand nodes on one machine.
type Simulation struct {
	// OpenPool returns the node's workers. They call notify without the node's lock: with a nil exit when a worker is ready, and again when
	// it has exited.
	OpenPool func(notify func(p Process, exit *workerpool.ExitReason)) Processes
	// Held is called under the node's lock, with times for which events have held that lock. The times do not overlap.
	Held func(time.Duration)
}

// NewSimulated is New for a node with simulated workers.
func NewSimulated(cfg Config, sim Simulation) (*Node, error) {
	return newNode(cfg, func(n *Node) (processes, error) {
		timeEvents(n.loop, n.sessions, sim.Held)
		return sim.OpenPool(n.processEvent), nil
	})
}

package service

// WakeAt handles the scheduler's request for a tick at a time.
func WakeAt(n *Node, at int64) { n.routes.wakeAt(at) }

// StopWake stops the scheduler's timer, and reports whether it was running.
func StopWake(n *Node) bool { return n.routes.wake.Stop() }

// Package service is the node manager. It connects the state machines that decide (scheduler, resource, lifecycle,
// ownership, objectstore, reconstruction, ownertransfer, location) to the parts that act: sessions, worker processes,
// shared memory, other nodes and the control plane.
//
// # Components
//
// [Node] creates the components and routes frames and effects to them. A component is a struct that owns its fields and
// embeds the configuration and the node-wide state machines (shared). The components are layered, in the order of
// Node's fields. A component points only to lower components. It calls a higher one through a small interface or
// function field that is set in components.go. Those upward links join most components into one cycle. No component
// holds a *Node.
//
// The records task, actor, job, template, worker, session and link point at each other, and are shared by the
// components. Only one type assigns each of their fields, and the other components call its methods.
//
// tests/importrules checks these rules, and docs/internals/node-manager.md lists the components.
//
// # Locking
//
// One lock, in eventLoop, guards all state. Methods need that lock unless their comments say otherwise. A session's
// goroutine reads from its socket, takes the lock, handles every frame, applies the resulting effects, releases the
// lock, and flushes the new frames without blocking. Timers and process events do the same through eventLoop.locked.
// Nothing that can block is called with the lock held: sending a frame only appends it to a buffer. The lock order is
// the node's lock first, then a connection's locks.
package service

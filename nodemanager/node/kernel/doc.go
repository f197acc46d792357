// Package kernel has what all packages of the node manager share: the lock, the records, the jobs, and the declaration
// of all that a node asks of its cluster (ports.go).
//
// # The lock
//
// One lock, in [Loop], guards the state of all packages (ADR 1). Methods need that lock unless their comments say
// otherwise. A session's goroutine reads from its socket, takes the lock, handles every frame, applies the resulting
// effects, releases the lock, and flushes the new frames without blocking. Timers and process events do the same
// through [Loop.Locked].
//
// # Records and components
//
// The records [Task], [Actor], [Job], [Template], [Worker], [Session], [Link] and [Group] point at each other, so they
// live here. A record has what several packages need. The state that only one higher package needs is in a [Part] of
// the record.
//
// A component is a struct that does one job and owns its fields. It embeds [Shared], which has the configuration, the
// loop, the state machines and the [Cluster]. Each package creates its components in its function New.
//
// # Invariants
//
//   - Nothing that can block is called with the lock held. Sending a frame only appends it to a buffer.
//   - The lock order is the node's lock first, then the locks of a connection.
//   - Any package may read the fields of a record, but only one type assigns each of them. tests/importrules checks
//     that.
//   - Every method of the ports in [Cluster] may be called on every node. On a node without a cluster, its answer is
//     the zero value.
package kernel

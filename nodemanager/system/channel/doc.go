// Package channel lets all jobs share one connection between two nodes. Each job has a channel, which looks like a
// connection of its own. docs/internals/protocol/nodes.md states the frames, and ADR 51 the reasons.
//
// Invariants:
//   - A Pool has at most one open connection to each node, and none to an epoch that it knows to be dead.
//   - All channels of a connection have ended before any channel of its successor exists.
//   - The reader of a connection never waits for a channel. A channel that is not read stops only its own sender.
package channel

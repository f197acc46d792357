// Package objects stores values and delivers them to the clients of one node.
//
// [Table] handles the frames about objects, and connects sessions to the directory of package ownership. [Storage] does
// the I/O that package objectstore decides on. [Overflow] moves inline values to the store when they fill their job's
// budget. [AnswerPacer] keeps a slow client from being flooded.
//
// The package does not know where a remote value is. It asks the cluster to pull the bytes, through kernel.ObjectPort.
//
// # Invariants
//
//   - A session sees only the objects of its own job, and objects that are shared across jobs.
//   - A client learns where a stored value is only after the bytes are on this node, are intact, and are pinned for it.
//   - An inline value counts against its job's budget until it is moved to the store or its object is freed.
package objects

// Package remoteobjects holds objects across nodes, and pulls their bytes.
//
// [Table] tracks the objects that a peer owns or stores, and decides when a value is pulled. [Locations] runs the pulls
// from the sources that package objectpull chooses, and serves bytes to other nodes. [Lenders] and [HoldKeeper] keep
// the holds that must last, and [CopyFinder] searches for a copy of a lost value. [Lineage] writes the records from
// which another node can take an object over. [Aliases] tells peers which handles stand for another actor.
//
// The table calls three components of higher packages: a [LossHandler], a [CapacityReporter] and a [HoldMover].
//
// # Invariants
//
//   - Nodes hold each other's objects as clients do. No reference count spans nodes.
//   - If a frame contains a ref, its sender holds the object until the receiver has handled the frame.
//   - The lasting holds on an object form a tree, whose root is the owner.
//   - A result with refs goes towards the driver only after their lineage records are committed, or the barrier has
//     timed out. Likewise, the host of an actor passes its handle to a third node only after the actor has a record.
package remoteobjects

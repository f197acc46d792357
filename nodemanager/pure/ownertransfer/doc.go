// Package ownertransfer decides what happens to borrowed objects and actors when their owner node is lost.
//
// A node owns the objects and actors that its tasks create. Before it sends refs to them to the driver's node, it
// writes a lineage record for each to the control plane. A record holds a short value, or the spec of the task or actor
// that produces the object. If the owner is lost, the nodes that hold the object claim it. The winner loads the records
// and replays them, and so becomes the new owner.
//
// The package has these parts:
//
//   - [Records] counts the references to the records of one job, on the owner.
//   - [Key], [Encode] and [Decode] define how a record is stored, and [Load] reads records back.
//   - [Object] is the state of one borrowed object, on the borrower.
//   - [Transfer] takes over from one lost owner. It tracks the claims for that owner's actors, and decides the order of
//     replay.
//
// Objects and claims follow one transition table, which is in state.go:
//
//	Borrowed ──OwnerLost──► AwaitingOwner ──TransferEnded──► Lost
//	    ▲                         │
//	    └──CopyFound, ActorFound──┘
//
//	Claimed ──Grant──► Granted ──Restart──► Restarted
//	   │                  └──TransferEnded──► Abandoned
//	   └──RecordsLoaded──► ClaimExpired ──Grant──► Abandoned
//
// Stop moves an object from each of its three states to a matching stopped state, from which it is never replayed.
// Refuse ends a claim that has no answer yet. An object that this node takes over is no longer borrowed, so the caller
// drops its [Object] and no state stands for that outcome.
//
// The package is pure: it has no clock, goroutine or I/O, and no result depends on the order of a map. Its types are
// not safe for concurrent use. The node manager calls them under its lock.
package ownertransfer

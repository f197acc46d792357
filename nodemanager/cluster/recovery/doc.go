// Package recovery takes over after the loss of a node or a link.
//
// [NodeWatcher] learns of deaths. [HoldRenewer] gets a new hold for each hold whose link has closed. If the owner of an
// object is dead, [OwnerTransfers] makes a holder the new owner, from the object's lineage record. [ActorHandover] and
// [HostFinder] do the same for an actor whose owner and host were different nodes. [RestorableActors] stores the specs
// of detached actors with restarts, and [ActorRestorer] restarts those actors on any node. [PeerDrains] and
// [PreviousSessions] prepare for a loss that a drain has announced. [ActorDeaths] withdraws the records from which a
// dead actor would be restarted.
//
// # Invariants
//
//   - Only the control plane declares a death. A closed link alone never makes this node an owner.
//   - A claim in the control plane decides which node owns an object or runs an actor, so there is at most one.
//   - A node reports a death as handled only after it has finished its renewals and its claims.
package recovery

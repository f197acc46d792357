// Package forward runs work on other nodes, and runs it again when its results are lost.
//
// [Spillback] forwards the tasks that would wait on this node, and [TaskRetries] counts their retries at their owner.
// [CallRouter] sends calls to the node of their actor, which [ActorLocator] finds. [GroupPlanner] finds the nodes of a
// placement group, and [GroupDirectory] follows the records of groups. [Reconstructor] submits a task again when its
// result is lost, and [SpecKeeper] keeps the specs of the actors that it may need. [RemoteActors] reports the restarts
// and deaths of actors to their owners, [KillRecords] records final kills, and [Resolver] gets the handle of a named
// actor from a peer. [Speculator] starts an extra attempt of a task whose node is silent or slow, [Arbiter] chooses
// between the two attempts, and [ResultCommitter] keeps the results of an attempt from its readers until then.
//
// # Invariants
//
//   - This node stays the owner of a forwarded task. It keeps the spec, owns the results, and retries the task if the
//     peer is lost.
//   - A peer gets only as many tasks as it has reported room for, and only within its credit.
//   - The arguments of a forwarded task are held for as long as the peer may read them.
//   - A job has one route to an actor, so the calls of one caller keep their order.
package forward

// Package execution runs the tasks and the actors of one node, from a client's frame to their results.
//
// [SessionServer] reads the frames. [TemplateTable] turns options into a class of the scheduler. [TaskTable] and
// [ActorTable] follow work from its submission until it has finished, and [Dispatcher] sends it to a worker. Package
// lifecycle decides whether a task is retried and whether an actor restarts, and this package carries that out.
// [GroupTable] reserves placement groups, [OrphanTable] stops work whose creator has died, and [Drainer] takes the node
// out of service. [PeerCopies] has the holds that do not delay a drain. [ReconnectNotifier] tells the drivers of a
// draining node to reconnect to another one, and [Reconnector] gives a driver that has reconnected its earlier objects.
// These components call each other within one event, so they share a package.
//
// Work may come from a peer or go to a peer. This package knows that, because errors and trust differ. It leaves all
// else about peers to [kernel.Cluster]. peerrules.go names the rules for a client that is a node.
//
// # Invariants
//
//   - Every result of an accepted task is resolved, to a value or to an error, and the task is finished exactly once.
//   - A task has a handle exactly while a worker has the task.
//   - The calls of one caller reach their actor in order.
//   - Bad options fail the calls that use them. Only a violation of the protocol closes a session.
package execution

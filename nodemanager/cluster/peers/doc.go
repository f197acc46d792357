// Package peers keeps the links from this node to other nodes. A link is one job's channel on the connection to a peer.
//
// [Links] opens links and sends queries over them, and [Server] accepts them. [JobFollower] ends the jobs that this
// node shares with others, and [DriverRoutes] keeps a route to their drivers. [Shipper] copies their code.
// [DeathSettler] learns when all nodes have handled a death, and [Barrier] holds frames back until the control plane
// has committed a record. [Prober] reports the live peers that this node cannot reach. Higher packages decide which
// objects and tasks a link carries.
//
// # Invariants
//
//   - A link is either opened or refused, exactly once.
//   - No link to an epoch that is known to be dead stays open, and no link opens after this node's lease is over.
//   - The end of a link is handled before any frame of its successor.
package peers

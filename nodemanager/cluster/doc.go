// Package cluster adds a cluster to a node: its links to peers, and all that outlives the node. A persistent node
// without peers uses it too, because it has restorable actors and recorded placement groups.
//
// It assembles the packages below it, of which each imports only the earlier ones:
//
//   - peers keeps the links to other nodes.
//   - remoteobjects holds objects across nodes, and pulls their bytes.
//   - forward runs work on other nodes, and runs it again when its results are lost.
//   - recovery takes over after the loss of a node or a link.
//
// The files port_*.go implement kernel.Cluster, and frames.go routes the frames of peers. The package itself has only
// the searches across nodes, such as the one for unreachable actors.
//
// # Invariants
//
//   - A frame of a peer comes here first. The node gets it only if a client could have sent it with the same meaning.
//   - The node calls the cluster only through kernel.Cluster. The cluster calls the node's components directly.
//   - All components use the node's one lock.
package cluster

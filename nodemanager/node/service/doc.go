// Package service assembles one node from the packages kernel, objects, workers, execution and view, and routes its
// events to their components.
//
// [NewEmbedded] starts a node that has no peers. Package cluster starts any other node: it calls [New], and adds its
// own components on top. docs/internals/node-manager.md describes all these packages.
//
// The router only orders the calls of components. frames*.go route what clients send, and effects*.go route what the
// state machines and the control plane decide. teardown.go has the clean-up that concerns several components.
//
// # Invariants
//
//   - When an event releases the lock, no state machine has a pending effect.
//   - No component holds a *Node. A component reaches the router only as a kernel.Router.
//   - The package imports nothing of the cluster, so a program with an embedded node does not link it.
package service

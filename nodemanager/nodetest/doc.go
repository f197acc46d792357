// Package nodetest is the harness for the tests of the node manager. It imports all packages of the node manager, so a
// test that uses it must be in an external test package.
//
// [Open] returns a [World]: a real [Node] with a fake control plane ([Control]) and fake worker processes ([Procs]).
// The test plays each driver and each worker frame by frame, as a [Peer]. [OpenTwo], [OpenThreeNodes] and
// [OpenValueCluster] connect several nodes through a [FakeNetwork].
//
// # Embedded nodes
//
// A node that has no network, no heartbeats and no persistence is started without the cluster's components, as it is
// inside a user's program. A test that needs those components on such a node calls [OpenWithCluster]. A node of
// "mobula up" has them even if it has no peers, so the same tests can also run with them:
//
//	MOBULA_TEST_WITH_CLUSTER=1 go test ./nodemanager/...
//
// # Invariants
//
// Every node checks the invariants of lineage, locations and ownership transfer at the end of every event, except in a
// benchmark. [World.Quiescent] checks that a node has released everything.
//
// # Time
//
// Most tests run in synctest.Test. Their clock is virtual, so no timer fires because the machine is slow, and their
// connections are in memory. Each step of such a test waits until all nodes have finished reacting to it. A test that
// needs the operating system, such as its credentials or a real process, runs in real time with real sockets. So does a
// test that pauses a node by holding its lock, because a goroutine that waits for a lock stops the clock.
package nodetest

// Package decision decides which nodes an autoscaler adds and removes. It is pure: the time is a field of the input.
//
// An instance is what a provider creates: a process, a batch job or a pod. It becomes a node when it joins the cluster.
// The Planner keeps only timers and counts of failures. It learns the instances from each Observation, so a new Planner
// neither leaks nor duplicates them.
//
// Each decision packs the demand, in simulation, onto the free resources of the nodes, then onto the instances that are
// starting, and then onto new nodes. These rules keep the cluster from oscillating:
//
//   - The packing is repeated with the new nodes in the place that they will have as starting instances. So the next
//     decision for the same demand adds nothing.
//   - A node is removed only if it has been idle, and has been given no demand, for its group's idle timeout.
//   - A placement group gets nodes for all of its bundles, or for none.
//   - If a node has other resources than its group declares, later decisions use those of the node.
package decision

// Resources maps the names of resources to units. One CPU, GPU or custom resource has 10,000 units, and memory is in
// bytes.
type Resources map[string]int64

// Group is a kind of node that a provider can launch.
type Group struct {
	Name string
	// Resources and Labels are what a node of the group is expected to have.
	Resources Resources
	Labels    map[string]string
	// Min is the least number of instances that are not leaving, and Max the greatest number of all instances.
	Min, Max int
	// Priority orders the groups that can meet a demand. The highest is chosen.
	Priority int
	// IdleTimeout is how long an unneeded instance is kept, and StartTimeout how long an instance may take to join, in
	// nanoseconds.
	IdleTimeout, StartTimeout int64
}

// Instance is something that a provider has launched and has not terminated.
type Instance struct {
	Name, Group string
	// Ended says why the instance can no longer run a node. It is empty unless the provider knows that.
	Ended string
}

// Node is a live node of the cluster.
type Node struct {
	ID string
	// Instance names the instance that runs the node. A node whose instance is not in the Observation is never removed.
	Instance    string
	Total, Free Resources
	Labels      map[string]string
	// Busy says that the node has work or data, or that this is not known.
	Busy bool
	// Protected says that the node has a driver or a server. It is never drained.
	Protected bool
	Draining  bool
	// Attempts changes whenever a task finishes on the node. It reveals the work between two observations.
	Attempts uint64
}

// Strategy says how the bundles of a placement group are placed.
type Strategy uint8

const (
	// Single is the strategy of tasks and actors, which have no bundles.
	Single Strategy = iota
	// Anywhere allows any nodes. It stands for PACK and SPREAD, which are only preferences.
	Anywhere
	// StrictPack puts all bundles on one node.
	StrictPack
	// StrictSpread puts each bundle on another node.
	StrictSpread
)

// Bundle is some equal bundles of a placement group.
type Bundle struct {
	Resources Resources
	Count     int
	// Selector has conditions on the labels of each bundle's node. They apply in addition to those of the Demand.
	Selector map[string]string
}

// Demand is some equal tasks, actors or placement groups.
type Demand struct {
	Count    int
	Strategy Strategy
	// Resources is what a task or an actor needs, and Bundles what a placement group needs.
	Resources Resources
	Bundles   []Bundle
	// Selector and Fallbacks are conditions on a node's labels, as package labels defines them.
	Selector  map[string]string
	Fallbacks []string
	// Node is the id of the only node that may be used. It is empty for any node.
	Node string
	// Waited is how long the oldest of them has waited, in nanoseconds.
	Waited int64
}

// Observation is the input of a decision. The Planner does not change it, and may keep its maps.
type Observation struct {
	// Now is the time in nanoseconds, on a clock that never goes back.
	Now       int64
	Groups    []Group
	Instances []Instance
	Nodes     []Node
	// Demands must fit into the free resources. Requests must fit into the total resources, whatever runs there.
	Demands, Requests []Demand
	// StartingMax limits how many instances are starting at a time. It is 0 for no limit.
	StartingMax int
}

// Launch asks for new instances. If that fails, the caller calls Planner.LaunchFailed.
type Launch struct {
	Group  string
	Count  int
	Reason string
}

// Removal asks to drain the node of an instance, or to terminate an instance.
type Removal struct {
	Instance Instance
	// Node is the id of the node to drain.
	Node   string
	Reason string
	// Begun says that the node is draining already. The caller only asks whether the drain is complete.
	Begun bool
}

// Verdict says what becomes of a demand.
type Verdict uint8

const (
	// Room means that the present nodes can take the demand.
	Room Verdict = iota
	// Starting means that new nodes will take it.
	Starting
	// Retry means that it waits for a group whose launches fail.
	Retry
	// Occupied means that no group can meet it, but a present node can when other work has finished.
	Occupied
	// Limit means that the groups that can meet it are at their maximum.
	Limit
	// Unmeetable means that no group and no present node can meet it.
	Unmeetable
)

// Outlook is the verdict on a demand. If its parts fare differently, it is the worst verdict.
type Outlook struct {
	Verdict Verdict
	Text    string
}

// GroupState counts the instances of a group, before the decision is carried out.
type GroupState struct {
	Group
	// Idle counts some of the running instances.
	Running, Idle, Starting, Leaving int
	// Failure says why launches are paused. It is empty if they are not.
	Failure string
}

// Decision is what the caller must do.
type Decision struct {
	Launch []Launch
	// Drain lists nodes to drain. After each attempt, the caller calls Planner.Draining.
	Drain []Removal
	// Terminate lists instances that have no node, or whose drain is complete. After each success, the caller calls
	// Planner.Terminated. Otherwise a later decision lists the instance again.
	Terminate []Removal
	// Demands and Requests have an outlook for each of the observation's, in the same order.
	Demands, Requests []Outlook
	// Groups has the observation's groups with the resources that their nodes really have. It also has each unknown
	// group that still has instances, with a maximum of 0.
	Groups []GroupState
}

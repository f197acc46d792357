// Package scenario generates, prints and shrinks the programs and faults that the cluster simulator runs. It knows
// nothing about nodes.
//
// A program is a tree of operations. Each operation defines at most one variable, which has the operation's id in every
// script that it reaches. An operation whose target is missing is skipped. So a program stays valid when a get fails,
// and when any operation is removed.
package scenario

import (
	"iter"
	"time"
)

// Scenario is a cluster, its jobs and its faults.
type Scenario struct {
	// Seed also decides the delays of all messages.
	Seed   uint64
	Nodes  int
	Jobs   []Job
	Faults []Fault
	// Servers is how many of the first nodes count as servers, and so keep the files of large states. Their loss does
	// not affect the simulated control plane. Only scripted scenarios have such nodes.
	Servers int `json:",omitempty"`
	// JobBytes is the budget of each job, or 0 for the default.
	JobBytes uint64
	// CommitDelay is the longest time that the servers take to commit a command.
	CommitDelay time.Duration
	// LinkRates has the bytes of values that each node can send and receive in a second. If it is empty, there is no
	// limit.
	LinkRates []int
	// The workers of SlowNode sleep Slowdown times as long as their scripts say.
	SlowNode Node `json:",omitempty"`
	Slowdown int  `json:",omitempty"`
}

// Job is the script of a driver. All jobs share one namespace.
type Job struct {
	Node Node
	// Follows makes the job wait until the previous job's driver has exited.
	Follows bool
	Script  []Op
}

// Var names an operation, and the ref, handle, stream or placement group that it defines. 0 is none.
type Var int

// Node numbers a node, from 1.
type Node int

// These values stand for a node that is chosen while the program runs.
const (
	// Anywhere leaves the choice to the default strategy.
	Anywhere Node = 0
	// Spread selects the strategy of that name.
	Spread Node = -1
	// Here is the node on which the trigger of a fault runs.
	Here Node = -2
	// Parent is the node of the script that has submitted the trigger, and Grandparent is the node that has submitted
	// that script.
	Parent      Node = -3
	Grandparent Node = -4
	// Everywhere is all nodes, also those that join later. Only BreakEnvironment takes it.
	Everywhere Node = -5
)

// Kind says what an operation does.
type Kind string

// The kinds of operations.
const (
	Put   Kind = "put"
	Task  Kind = "task"
	Actor Kind = "actor"
	Call  Kind = "call"
	Group Kind = "group"
	// It also binds the variables inside the value. For a stream, it reads Items items, or all if that is 0.
	Get      Kind = "get"
	Keep     Kind = "keep"     // It adds the target to the state of the actor that runs the script.
	Drop     Kind = "drop"     // It releases the target.
	Lookup   Kind = "lookup"   // It finds an actor by its name.
	Unpickle Kind = "unpickle" // It takes the id of the detached actor with a name from outside the cluster.
	Kill     Kind = "kill"
	Cancel   Kind = "cancel"
	Remove   Kind = "remove"   // It removes a placement group.
	Describe Kind = "describe" // It asks for the state of a placement group.
	List     Kind = "list"     // It finds a placement group in the list of all groups.
	Sleep    Kind = "sleep"
	Settle   Kind = "settle" // A driver waits until the faults have stopped and the cluster is at rest.
)

// Kinds lists all kinds of operations.
var Kinds = []Kind{
	Put,
	Task,
	Actor,
	Call,
	Group,
	Get,
	Keep,
	Drop,
	Lookup,
	Unpickle,
	Kill,
	Cancel,
	Remove,
	Describe,
	List,
	Sleep,
	Settle,
}

// Forever is longer than any run.
const Forever = time.Hour

// Environment says what the workers of an actor need from their node. The empty value is nothing.
type Environment string

// The kinds of environments.
const (
	// BuiltEnvironment has packages, which each node installs once for each job.
	BuiltEnvironment Environment = "built"
	// PlainEnvironment needs no setup. While it is broken, its workers exit at their start.
	PlainEnvironment Environment = "plain"
)

// Op is one operation. Its kind decides which fields apply.
type Op struct {
	ID     Var
	Kind   Kind
	Target Var

	// Args are passed as values, and Refs travel inside the arguments or inside the value of a put.
	Args, Refs []Var
	// Body is the script of a task, a constructor or a call. Returns are the variables inside its result.
	Body    []Op
	Returns []Var
	// Stored puts the value or the items into the object store.
	Stored bool
	// Bulky gives a stored value BulkyBytes, which differ between the runs of a task.
	Bulky bool
	// Padding is how many bytes are added to the value of a put, or to the arguments.
	Padding int
	// Items makes a task or a call a stream. Backpressure lets it be only one item ahead of its reader.
	Items        int
	Backpressure bool

	// Raises makes a task or a constructor fail with an error of the program, which has the ref in Returns as its
	// stored part.
	Raises bool
	// Checkpoint makes a put the checkpoint of the actor that runs the script.
	Checkpoint bool
	// Durable gives an actor that option and unlimited restarts. It then saves its state after each call, in the object
	// store if LargeState is set.
	Durable, LargeState bool
	// Replace gives an actor that option, and makes the script wait for the outcome. Its target only delays it until
	// the script has found the actor.
	Replace bool
	// Failures is how many runs of a durable call raise an error after they have changed the state. The call then has
	// the option retry_errors, and Duration is its retry_delay.
	Failures int
	// Exits makes a call ask for the exit of its actor.
	Exits       bool
	Environment Environment

	// On is an affinity, which is soft unless Hard is set. If Group is bound, the work runs in that group instead.
	On    Node
	Hard  bool
	Group Var
	// Retries is max_retries, max_restarts or max_task_retries.
	Retries  int
	CPU      bool
	Isolated bool
	// Speculative is the option speculative_attempts of a task.
	Speculative int `json:",omitempty"`

	Name                  string
	Detached, GetIfExists bool
	// Concurrent lets an actor run many calls at a time. Only the methods of such an actor wait for refs, so that no
	// program deadlocks.
	Concurrent bool

	// Bundles is the size of a group, and Packed selects PACK instead of SPREAD.
	Bundles int
	Packed  bool
	// Force makes a cancellation kill the process, and a kill permanent.
	Force    bool
	Duration time.Duration
}

// FaultKind says what a fault does.
type FaultKind string

// The kinds of faults.
const (
	// The node's process dies. Its connections are reset, and its guard reports the exit.
	KillNode    FaultKind = "kill"
	PowerOff    FaultKind = "power-off"     // The node's machine falls silent.
	Pause       FaultKind = "pause"         // The node's process stops, while its workers and its guard keep running.
	Cut         FaultKind = "cut"           // Nothing passes between the node and its peer.
	CutOneWay   FaultKind = "cut-one-way"   // Nothing passes from the node to its peer.
	CutServers  FaultKind = "cut-servers"   // Nothing passes between the node and the servers.
	Isolate     FaultKind = "isolate"       // Nothing passes between the node and any other machine.
	Reset       FaultKind = "reset"         // The connections between the node and its peer are reset.
	Drain       FaultKind = "drain"         // The node is drained.
	ForceDrain  FaultKind = "force-drain"   // The node is drained, and is shut down when the fault's time is over.
	Join        FaultKind = "join"          // A new machine joins the cluster.
	CrashWorker FaultKind = "crash-worker"  // The process that has run the trigger dies, unless it is a driver.
	CrashDriver FaultKind = "crash-driver"  // The driver of the trigger's job dies.
	LoseReplies FaultKind = "lose-replies"  // The servers apply the node's commands, but their replies are lost.
	Outage      FaultKind = "server-outage" // The servers have no leader.
)

// DeclareDead kills the node's workers and declares the node dead, while its own lease still runs. A node sees that
// after its machine was suspended. Only scripted scenarios have this fault.
const DeclareDead FaultKind = "declare-dead"

// Only durable seeds have these faults.
const (
	Reboot           FaultKind = "reboot"            // The node is shut down, and starts again in its directory.
	BreakEnvironment FaultKind = "break-environment" // The node cannot provide the environments of actors.
)

// FaultKinds lists the kinds of faults that an ordinary seed can generate.
var FaultKinds = []FaultKind{
	KillNode, PowerOff, Pause, Cut, CutOneWay, CutServers, Isolate, Reset, Drain, CrashWorker, CrashDriver,
	LoseReplies, Outage, ForceDrain, Join,
}

// Fault is injected some time after an operation has begun. An operation with a body begins when its body starts.
type Fault struct {
	Kind FaultKind
	// Trigger is the operation, and Run says which of its runs counts, from 1.
	Trigger Var
	Run     int
	Delay   time.Duration

	Node, Peer Node
	// Duration is the time until the fault is healed, or until the node starts again. It may be Forever.
	Duration time.Duration
}

// Ops yields all operations, each before those of its body.
func (s *Scenario) Ops() iter.Seq[*Op] {
	return func(yield func(*Op) bool) {
		for i := range s.Jobs {
			if !walk(s.Jobs[i].Script, yield) {
				return
			}
		}
	}
}

func walk(script []Op, yield func(*Op) bool) bool {
	for i := range script {
		if !yield(&script[i]) || !walk(script[i].Body, yield) {
			return false
		}
	}
	return true
}

// HasBody reports whether a worker runs the operation.
func (o *Op) HasBody() bool { return o.Kind == Task || o.Kind == Actor || o.Kind == Call }

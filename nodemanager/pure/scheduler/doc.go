// Package scheduler decides when and on which worker each task of a node runs.
//
// Scheduler is a pure state machine. Its methods are events, and its effects are actions that the caller must perform.
// There is one caller, which holds the node's lock. The package uses no I/O, clock, goroutine, lock or randomness, and
// does not depend on map order. Events carry the time as int64 nanoseconds of a monotonic clock.
//
// # Tasks
//
//	        Submit, arguments missing            Submit, Requeue
//	Idle ──────────────────────────► Waiting ─┐        │
//	 ▲ ▲ ▲                              │     │ArgReady│(the last one)
//	 │ │ │            Cancel, JobGone   │     ▼        ▼
//	 │ │ └──────────────────────────────┴──── Queued ◄─────────┐
//	 │ │   Cancel, JobGone, StartFailed,         │             │ returned by
//	 │ │   TakeBacklog                           │ effect      │ Blocked, Revoked
//	 │ │                                         ▼ Dispatch    │
//	 │ └──────── Done, WorkerGone, JobGone ── Dispatched ──────┘
//	 │                                        │       ▲
//	 │                                Blocked ▼       │ Unblocked
//	 └────────── Done, WorkerGone, JobGone ── Blocked ┘
//
// An Infeasible task stays Idle. An Unplaceable task is Queued or Waiting like any other, but dispatching never
// examines its class, so it costs nothing and delays no other task. A task that is Idle again belongs to the caller,
// which may submit it again as a retry.
//
// # Lanes
//
// A class is a set of tasks with the same job, function, resources and kind of process. A lane is a lease on a worker.
// It holds the resources for one task of a class while tasks of that class run in it one after another.
//
// Tasks are pipelined into a lane behind the running task, the head, so that a short task costs no round trip. A lane
// gets about a millisecond of work (PipelineTargetNs), estimated from the mean run time of the class. Until runs have
// been measured, a lane gets only one task. Pipelining starts only after every lane that free resources and ready
// workers allow is open. If a head runs for longer than RevokeAfterNs, its lane gets no more tasks. The tasks behind
// the head are revoked (effect Revoke), so that they can run in another lane.
//
// A class with a long queue gets longer pipelines (BacklogPipelineNs) while no other class waits. They are revoked as
// soon as one does.
//
// # Fairness
//
// Priorities come before fairness: first that of the job, and within a job that of the class. They never stop a running
// task.
//
// Otherwise the lowest dominant share goes first. The dominant share is the largest fraction of any one resource that
// the job's lanes hold. Among jobs with equal shares, the job with the least usage goes first. Usage is run time
// multiplied by the share of a task, and a job earns no credit for time in which it had nothing queued. Remaining ties
// go to the job that has waited longest. The classes of a job take turns, and each class is first in, first out.
//
// A turn is one lane with one pipeline of tasks. A lane takes more tasks of its class only while no other class has a
// better claim on its resources. A job's task therefore waits for at most one running task or one pipeline, however
// many tasks another job has queued.
//
// The scheduler is work-conserving: a queued task is dispatched whenever it fits and has a worker. There is one
// exception, which prevents starvation. A class with a large shape that smaller classes keep passing gets a reservation
// after ReserveAfterNs (see reservation).
//
// # Nested tasks never deadlock
//
// A task that blocks in a get releases its CPUs and gives back the tasks behind it in its lane (Blocked). Those tasks
// return to the front of their queue, and other tasks use the CPUs. When the task resumes, it reacquires its CPUs at
// once, even if none are free. The free count is then negative, and no task that needs a CPU starts until enough tasks
// have finished. Workers with blocked tasks do not count against MaxWorkers. So at any depth of nesting, blocked tasks
// cannot hold all CPUs or all workers while the tasks that they wait for are queued. The effect Warn reports when this
// leads to too many workers.
//
// # Actors
//
// The creation of an actor is a task of a class with Spec.Actor set. When that task is Done, its lane stays open and
// holds the actor's resources (Spec.Running) until ActorGone. Method calls do not pass through the scheduler.
// ActorBlocked and ActorUnblocked release and reacquire the actor's CPUs.
//
// # Spillback
//
// A node runs the tasks that it can start soon without consulting other nodes. While spillback is enabled
// (SetSpillback), the effect Spillback reports classes with a backlog: tasks that the node cannot run, or cannot start
// within SpillbackAfterNs. TakeBacklog removes such tasks so that the caller can forward them. This node remains their
// owner, and Requeue brings back a task that a remote node lost. Capacity tells how many tasks this node can accept
// from other nodes. The classes of accepted tasks have Spec.LocalOnly set, so they are not forwarded again. If they
// turn out to wait, the effect Overdue reports that, and the caller may return them to their owner.
//
// A busy node has no Capacity, so it would never see the tasks of a second job. Class.Standby therefore tells how many
// tasks may wait here for their turn while other jobs or priorities compete for the resources.
//
// # Workers
//
// A group is the workers with the same job, environment and Kind. Shared tasks and shared actors are in separate
// groups, so that a task that crashes its process cannot destroy an actor's state. A shared worker runs any number of
// lanes, and a group has at most one shared worker that is not retiring. An isolated worker runs one lane at a time and
// is reused within its group.
//
// A worker is started when a task fits but has no worker, up to MaxStarting at a time and MaxWorkers in total. Idle
// workers are stopped. Failed starts are retried with backoff. After StartAttempts consecutive failures, the group's
// queued tasks are returned to the caller (effect StartFailed).
//
// # Devices
//
// An isolated worker for work with accelerators is bound to its devices before it starts, and runs only lanes with
// exactly those devices. Such workers form groups of their own. See claims for how the devices are chosen.
package scheduler

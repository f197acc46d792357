// Package lifecycle tracks the tasks, actors, streams and jobs of a node from submission to completion. It decides when
// an actor call is sent, what an outcome means, which task is blamed when a process dies, and whether a task is retried
// or fails. It drives the scheduler, which decides where and when tasks run.
//
// Machine is a pure state machine. Its methods are events, and each event emits effects. The node manager calls it
// under the node's lock, and must apply the effects in order before it reports the next event. The package uses no I/O,
// clock, goroutine, lock or randomness, and does not depend on map order. Events carry the time as int64 nanoseconds of
// a monotonic clock.
//
// An Executor runs tasks. It is either a local worker process or a remote node to which tasks are forwarded. A Caller
// is a session, on any node, that calls actors.
//
// # Tasks
//
//	        Schedule                Dispatched, effect Send              Returned
//	Init ──────────────► waiting ─────────────────────────────► sent ───────────────► Finished: done
//	        Call            ▲  │                                 │  │                 Failed: done, or waiting for a retry
//	                        │  │ Stop, Fail, an argument failed  │  │ GraceExpired, its actor is terminated
//	                        │  ▼                                 │  ▼
//	                        │  done                              │  done, although it may still run
//	                        └──── ExecutorGone, and it may retry ┘
//
// Postpone makes a task wait again if an argument is lost before the executor has received the task.
//
// Each task completes exactly once: with the event Finished, or with the effect Fail or Drop. If Stop is called for a
// task that an executor has, the task is interrupted. The reason for the stop becomes its outcome when the task
// returns, its grace period expires or its executor dies. The exceptions are a task that succeeds, and a call with
// Spec.CooperativeCancel that returns an error of its own.
//
// When an executor dies, attempts.blame decides which of the tasks that it had started are retried. Tasks that were
// pipelined behind those are queued again. The executor may have started a pipelined task while the previous task's
// outcome was still in flight, so a task that must run at most once fails instead. An isolated worker that uses permits
// rules that out; permits.go explains how.
//
// # Actors
//
//	Creating ──constructor returned──► Alive ──process died, restarts left──► Restarting ──constructor returned──► Alive
//	    └── constructor failed, killed ──► Dead ◄── process died, killed, exited, no handle left ──┘
//
// A kill that allows a restart counts as the death of the process, also while the constructor runs.
//
// An actor has one queue per caller. Calls wait there in the caller's order until their arguments are ready. Calls that
// were running when the actor died, and that may be retried, are sent before those. Calls that reconstruct lost results
// have a queue of their own, which is served first.
package lifecycle

// Package workerpool starts, monitors and stops worker processes. It makes no scheduling decisions. The scheduler
// chooses which worker to start or stop, and the pool does so and reports the result.
//
// # Guarantees
//
//   - Every process that Start returns yields at most one Ready event, followed by exactly one Exited event with a
//     readable reason.
//   - A worker inherits only an empty standard input, standard output, standard error and its role descriptor.
//   - No worker, and no subprocess of a worker, outlives the pool or the process that holds the pool, whichever signal
//     kills that process. After Close, the pool leaves no process, zombie, goroutine or descriptor behind.
//   - Workers with a lease (Pool.Lease) are killed when it expires, even if the process that holds the pool is stopped.
//   - A worker that prints endlessly uses bounded memory and disk, and never blocks other workers.
//
// # Implementation
//
// All forks happen on one goroutine that stays locked to its thread while the pool is open, because the kernel sends
// the parent-death signal when the forking thread exits. Each worker leads a process group. The pool waits for a
// worker's exit without reaping it. Its PID, which is also the group's id, therefore cannot be reused until the group
// has been killed. A worker's variables can keep its subprocesses running until the pool closes
// (takeover.OutlivesWorker).
//
// In a dedicated node process (Config.OwnProcess), the pool is also the subreaper that adopts orphans. It also runs a
// guard process (package guard), which cleans up if the node is killed or stopped.
//
// # Zygotes
//
// Workers of an interpreted language are forked from a zygote (Spec.Fork). A job's workers with the same program,
// arguments, directory and environment share one zygote. The zygote has already imported what they all need, so a fork
// takes milliseconds. It is started with the first worker and takes over the role "zygote" (package takeover). Its role
// connection then carries JSON messages, each preceded by its length as four big-endian bytes:
//
//	pool → zygote   {"op":"fork","worker","proof","mark"}   with three descriptors: the worker's role connection, output and error
//	zygote → pool   {"op":"forked","worker","pid"}          or {"op":"failed","worker","error","threads"}
//	zygote → pool   {"op":"exited","pid","status"}          status as wait(2) has it; the process stays a zombie
//	pool → zygote   {"op":"reap","pid"}
//
// The child creates its own process group, requests a parent-death signal and checks that its parent is alive. It then
// closes the zygote's descriptors, replaces the zygote's guard.EnvMark with mark, and takes over its role with the
// proof.
//
// A zygote must be single-threaded, because a lock that another thread holds would stay locked in the child. It checks
// this before each fork. If it has more threads, the pool starts the worker by exec.
//
// A zygote reaps a worker only when the pool tells it to, so that the pool's signals cannot reach another process with
// a reused PID. When a zygote dies, its workers die too. This process inherits them as their subreaper and reaps them.
// The next worker gets a new zygote, after a backoff if zygotes crash repeatedly.
//
// Spec.Preload requests a second zygote, which imports more before it becomes ready. Pool.Preload or the start of a
// second worker starts it. No worker waits for it: workers are forked from the first zygote until the second replaces
// it. If the second zygote fails to start, it is not tried again. Once it has replaced the first, workers with
// Spec.OnlyImports get zygotes of their own.
//
// Workers do wait for Spec.Imports. Each of its packages has a zygote, which is forked from the zygote of the previous
// package by a request with "import". Lists with the same beginning therefore share those imports, and a zygote that
// has workers never runs a slow import. If an import makes forks unsafe, the new zygote refuses its role, and its
// parent is used instead.
//
// # Locks
//
//   - Pool.mu guards the pool's tables and is never held during a callback.
//   - Process.mu orders the reaping of a worker and the signals to it.
//   - children.mu orders forks, reaping and the killing of orphans, so that one process is never mistaken for another.
//     It is held during a fork, and during the short write that tells a zygote to reap.
//   - guardLink.mu is held during a short write to the guard, and while the guard is forked.
//   - zygote.writeMu is held during a short write to a zygote, and zygote.mu guards the zygote's tables.
//
// Pool.mu is acquired before zygote.mu. Process.mu and guardLink.mu are acquired before children.mu, which is acquired
// before zygote.writeMu and zygote.mu. No other locks nest.
package workerpool

// Package workers starts and stops the worker processes of one node, when the scheduler asks for that.
//
// [Table] knows how to start a worker of each language, and turns the exit of a process into an error. [EnvBuilder]
// sets up runtime environments. [Output] forwards what workers print to their drivers. The memory monitor of package
// oom kills a worker through this package. [Limiter] enforces the memory limits and the CPU shares of workers.
//
// # Invariants
//
//   - The scheduler is told exactly once how each worker has ended: either its start has failed, or it has exited.
//   - No worker starts before its runtime environment is ready.
//   - A driver gets a worker's last lines before the errors that the worker's exit causes.
package workers

// Package activity keeps what a node records about its work: exact counts of tasks by job and function, groups of
// failures, the task stream, and samples of the node's use. It also merges the answers of several nodes.
//
// The package is pure: it has no clock, lock or I/O, and all times are Unix nanoseconds that the caller passes in.
//
// Invariants:
//   - Recording a task that succeeds allocates nothing, except when a bounded buffer grows or a function is new.
//   - Every record has a limit. What a limit leaves out is counted, and the answers report that count.
//   - The cost of reading a record does not depend on how many tasks have finished.
//
// In a cluster, the node that owns a task counts its submission and its outcome. The node whose worker runs an attempt
// records the run time and the span. So the sum over all nodes counts each task and each attempt once.
package activity

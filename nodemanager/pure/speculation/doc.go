// Package speculation decides when a task gets an extra attempt beside the one that is running, and when one of two
// attempts is given up.
//
// The package uses no I/O, clock, goroutine, lock or randomness. Times are int64 nanoseconds of a monotonic clock. The
// owner of the tasks describes each running task at short intervals, and Decide answers with an action.
//
//	                  its node is silent, or it is slow, and a CPU is idle
//	one attempt ─────────────────────────────────────────────────────────► two attempts
//	     ▲                                                                     │
//	     └─────────────────────────────────────────────────────────────────────┘
//	      one has a result, fails by accident, would have to wait, or is given up
//
// Peer finds out whether a node is silent. Kind has the run times of the tasks of one function, and their budget.
//
// # Invariants
//
//   - The owner waits for at most two attempts of a task, and starts at most Task.Left more.
//   - An attempt that may publish its results gets no rival.
//   - An attempt on a node that answers is never given up in favour of one on a silent node.
//   - The extra attempts for slow tasks that do not win take a hundredth of the run time of their kind, apart from an
//     overdraft of a few tasks and from what the winning ones have saved.
package speculation

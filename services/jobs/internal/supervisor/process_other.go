//go:build !linux || portable

package supervisor

import "syscall"

// adoptOrphans does nothing, because only Linux has subreapers.
func adoptOrphans() {}

// awaitOrphans does nothing, because orphans cannot be found without /proc.
func awaitOrphans(int) {}

// signalDescendants signals the process group of leader. Without /proc, processes that have left the group are not found.
func signalDescendants(leader int, signal syscall.Signal) {
	_ = syscall.Kill(-leader, signal) // The group may be empty.
}

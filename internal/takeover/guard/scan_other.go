//go:build !linux || portable

package guard

import (
	"syscall"
	"time"
)

// sweep kills the groups. Without /proc, processes that left their group are not found, so it never reports that all
// are gone.
func sweep(groups map[int]bool, _ string, _ time.Time) bool {
	for group := range groups {
		_ = syscall.Kill(-group, syscall.SIGKILL) // The group is usually empty by now.
	}
	return false
}

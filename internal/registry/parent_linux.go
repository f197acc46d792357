//go:build !portable

package registry

import "github.com/mobula-dev/mobula/internal/takeover/guard"

// parentOf returns the parent of a process, or 0 if it is not known.
func parentOf(pid int) int {
	p, _ := guard.Lookup(pid)
	return p.Parent
}

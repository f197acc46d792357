//go:build !darwin && (!linux || portable)

package registry

// parentOf returns 0, because without /proc the parent of another process is not known.
func parentOf(int) int { return 0 }

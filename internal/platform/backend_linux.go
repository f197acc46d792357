//go:build !portable

package platform

// Linux reports whether this program may use what only Linux has, such as /proc.
const Linux = true

//go:build !portable

package platform

// Linux reports whether this program may use features that only Linux has, such as /proc.
const Linux = true

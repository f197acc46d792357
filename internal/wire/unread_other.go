//go:build !linux || portable

package wire

// mayHaveUnread returns true, because the kernel does not tell what the peer of a Unix socket has read.
func mayHaveUnread(uintptr) bool { return true }

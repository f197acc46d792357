//go:build !linux || portable

package module

// running knows no processes: only Linux tells of which executable they are.
func running(...string) map[int]string { return nil }

//go:build !linux || portable

package stateapi

// residentBytes returns 0, because only Linux reports the resident memory in a file.
func residentBytes() uint64 { return 0 }

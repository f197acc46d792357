//go:build !race

package gotest

// WatchRaces does nothing without the race detector.
func WatchRaces(map[string]string) (report func()) { return func() {} }

// NewRace returns nil without the race detector.
func NewRace() error { return nil }

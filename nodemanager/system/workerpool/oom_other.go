//go:build !linux || portable

package workerpool

// oomCounter never detects a kill on systems without cgroups.
type oomCounter struct{}

func newOOMCounter() *oomCounter { return &oomCounter{} }

func (*oomCounter) claim() bool { return false }

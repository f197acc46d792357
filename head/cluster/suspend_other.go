//go:build !linux

package cluster

import "time"

// suspended is not known.
func suspended() time.Duration { return 0 }

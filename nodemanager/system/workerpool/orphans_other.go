//go:build !linux || portable

package workerpool

import (
	"context"
	"time"
)

// orphans does nothing on this system. When a worker exits, only its process group is killed.
type orphans struct {
	pool     string
	children *children
	alive    func(worker string) bool
	kick     chan struct{}
}

func setSubreaper(bool) error { return nil }

func (o *orphans) run(ctx context.Context) { <-ctx.Done() }

func (o *orphans) requestSweep() {}

func (o *orphans) sweepAll(time.Time) error { return nil }

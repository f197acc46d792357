package main

import (
	"context"
	"time"

	"github.com/mobula-dev/mobula/tests/bench/sample"
)

// measureLock records for how long an empty task holds the lock of a single node. ../calls/build-baseline.sh also
// builds this file with an earlier commit.
func measureLock(ctx context.Context) error {
	return withCluster(ctx, 0, func(c *cluster) error {
		return measureCosts(ctx, c, sizesOf(sample.Quick()).empty, time.Millisecond, func(cell sample.Cell) error {
			if cell.Table != "empty" || cell.Column != "Owner's lock" {
				return nil
			}
			cell.Table, cell.Case, cell.Column = "path", "The node's lock, for an empty task", sample.System()
			return sample.Record(cell)
		})
	})
}

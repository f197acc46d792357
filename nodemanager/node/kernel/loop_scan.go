package kernel

import (
	"context"
	"iter"

	"google.golang.org/grpc/status"
)

const (
	// ScanPiece is how many records a scan visits before it releases the node's lock. That takes about 50 µs.
	ScanPiece = 512
	// RowPiece replaces ScanPiece for a scan that builds rows, and takes as long.
	RowPiece = 64
)

// Scan calls visit for each item under the node's lock. It releases the lock after every piece of items, so that a long
// list does not delay tasks, and calls between there unless that is nil. The items and all other state may change
// between two calls of visit.
func Scan[T any](
	ctx context.Context, el *Loop, items iter.Seq[T], piece int, visit func(T), between func(),
) error {
	el.Lock()
	defer el.Unlock()
	i := 0
	for item := range items {
		if i++; i%piece == 0 {
			el.Unlock()
			err := ctx.Err()
			if between != nil {
				between()
			}
			el.Lock()
			if err != nil {
				return status.FromContextError(err).Err()
			}
		}
		visit(item)
	}
	return nil
}

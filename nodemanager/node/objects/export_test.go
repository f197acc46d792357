package objects

import (
	"os"

	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

var (
	AddInline   = (*Overflow).add
	ApplyEffect = (*Storage).applyEffect
)

// IsMoving reports whether a goroutine moves values to the store.
func IsMoving(ov *Overflow) bool { return ov.moving }

// CountPlaces returns the number of values that are in batches.
func CountPlaces(ov *Overflow) int { return len(ov.places) }

// PinBatch pins the batch of a moved value, and returns the file that has it.
func PinBatch(ov *Overflow, o *ownership.Object) *os.File { return ov.pin(o).file }

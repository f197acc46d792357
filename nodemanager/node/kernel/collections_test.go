package kernel_test

import (
	"slices"
	"testing"

	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// A task may have millions of unfinished children, and several workers finish them slightly out of order.
func TestWithoutMovesNoLaterEntry(t *testing.T) {
	t.Parallel()
	entries := []*int{new(0), new(1), new(2), new(3), new(4)}
	for i, gone := range entries[:len(entries)-1] {
		list := slices.Clone(entries)
		last := &list[len(list)-1]
		left := kernel.Without(list, gone)
		if !slices.Equal(left, slices.Delete(slices.Clone(entries), i, i+1)) {
			t.Errorf("removing entry %d has left the wrong entries", i)
		}
		if &left[len(left)-1] != last {
			t.Errorf("removing entry %d has moved the last entry", i)
		}
	}
	if left := kernel.Without(slices.Clone(entries), new(5)); !slices.Equal(left, entries) {
		t.Error("removing an unknown entry has changed the list")
	}
}

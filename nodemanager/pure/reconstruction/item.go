package reconstruction

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Item is the state of one item of a stream. The caller embeds it in its own record, and always passes it to the same
// Task.
type Item struct {
	// Record is the caller's record of the item.
	Record any

	cause *mobulav1.ErrorValue
	state State
}

// Awaited reports whether the item is lost and waits for a run of its stream.
func (x *Item) Awaited() bool { return x.state == Awaited }

// Cause returns the error with which an awaited item fails if it is not yielded again.
func (x *Item) Cause() *mobulav1.ErrorValue { return x.cause }

// StoredRemotely records that the bytes of a new item are on another node.
func (t *Task) StoredRemotely(x *Item) { t.stepItem(x, itemStoredRemotely) }

// Replaced records that an awaited item has a new value or an error. remote means that the bytes of the value are on
// another node. If they are not, the caller must call Local next.
func (t *Task) Replaced(x *Item, remote bool) {
	x.cause = nil
	if remote {
		t.stepItem(x, itemReplacedRemote)
	} else {
		t.stepItem(x, itemReplacedLocal)
	}
}

// AwaitsItems reports whether any item is awaited.
func (t *Task) AwaitsItems() bool { return len(t.awaited) > 0 }

// AwaitedItems returns a copy of the list of awaited items, in the order in which they were lost.
func (t *Task) AwaitedItems() []*Item { return slices.Clone(t.awaited) }

// stepItem applies an event to an item, and updates the task's count and list of items.
func (t *Task) stepItem(x *Item, on event) {
	from := t.job.step(&x.state, on)
	if from == x.state {
		return
	}
	if from == Awaited {
		at := slices.Index(t.awaited, x)
		t.awaited = slices.Delete(t.awaited, at, at+1)
	} else if x.state == Awaited {
		t.awaited = append(t.awaited, x)
	}
	if from == Untracked {
		t.nonLocalItems++
	} else if x.state == Untracked {
		t.nonLocalItems--
	}
	t.job.track(t)
}

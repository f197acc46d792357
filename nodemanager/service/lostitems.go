package service

import (
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// A stream whose node is lost runs again, and gives its items again. Those whose bytes lay at that node wait for that. A stream that has ended has no lineage.

// itemPatience is how long a lost item waits for its stream to be taken from the node that has lost it: longer than it takes to give a node up.
const itemPatience = 15 * time.Second

// awaitItem reports whether a lost object is an item that its stream may give again. If that does not, its outcome is the error.
func (n *Node) awaitItem(o *ownership.Object, e *mobulav1.ErrorValue) bool {
	x, ok := o.Maker.(*item)
	if !ok || x.task.Done() {
		return false
	}
	t := x.task
	x.lost = e
	t.extend().lostItems = append(t.extend().lostItems, x)
	if t.HasGiven(o.ID.Index()) { // its bytes did not come, and the node is not known to be lost
		time.AfterFunc(itemPatience, func() {
			n.locked(func() {
				if !n.closed && t.HasGiven(o.ID.Index()) {
					n.giveUpItem(x)
				}
			})
		})
	}
	return true
}

// lostItem returns the item of a stream that is waited for, or nil.
func (n *Node) lostItem(t *task, index uint32) *item {
	if o := n.dir.Lookup(t.id().Object(index)); o != nil {
		if x, ok := o.Maker.(*item); ok && x.task == t && x.lost != nil {
			return x
		}
	}
	return nil
}

// replaceItem gives a lost item the value that has come again.
func (n *Node) replaceItem(s *session, x *item, encoded []byte) error {
	v, err := n.value(s, x.object.ID, encoded)
	if err != nil {
		return err
	}
	if s.link != nil {
		n.abroad[x.object.ID] = &abroad{link: s.link, object: &x.object, held: true}
	}
	n.settleItem(x, v)
	return nil
}

func (n *Node) giveUpItem(x *item) {
	if x.lost != nil {
		n.settleItem(x, failedValue(errorvalue.Encode(x.lost)))
	}
}

func (n *Node) settleItem(x *item, v *ownership.Value) {
	x.lost = nil
	x.task.extend().lostItems = without(x.task.extend().lostItems, x)
	n.resolve(&x.object, v)
}

// giveUpItems ends the wait for the items that a task, which has ended, has not given again.
func (n *Node) giveUpItems(t *task) {
	if t.Stream() != nil {
		for _, x := range slices.Clone(t.extend().lostItems) {
			n.giveUpItem(x)
		}
	}
}

package service

import (
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/nodemanager/life"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// A stream whose node is lost runs again, and gives its items again. Those whose bytes lay at that node wait for that. One that has ended runs again by its
// lineage, for these items alone.

// itemPatience is how long a lost item waits for its stream to be taken from the node that has lost it: longer than it takes to give a node up.
const itemPatience = 15 * time.Second

// awaitItem reports whether a lost object is an item that its stream may give again, which runs or is about to. If that does not, its outcome is the error.
func (n *Node) awaitItem(o *ownership.Object, e *mobulav1.ErrorValue, aboutTo bool) bool {
	x, ok := o.Maker.(*item)
	if !ok || x.task.latest().Done() && !aboutTo {
		return false
	}
	t := x.task.latest()
	x.lost = e
	x.task.extend().lostItems = append(x.task.extend().lostItems, x)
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

// setAway takes note of whether the bytes of an item are elsewhere.
func (x *item) setAway(away bool) {
	if away && !x.away {
		x.task.extend().itemsAway++
	} else if x.away && !away {
		x.task.extend().itemsAway--
	}
	x.away = away
}

// repeated deals with the progress of a stream that runs for its lost items, and reports whether the task is one: the node is its reader.
func (n *Node) repeated(t *task, index uint32) bool {
	if t.owner() == t {
		return false
	}
	read := uint64(index)
	if t.owner().Stream().Abandoned() && len(t.owner().extend().lostItems) == 0 {
		read = life.Nobody // or an endless one would go on
	}
	n.life.Read(&t.Task, read)
	n.carry()
	return true
}

// lostItem returns the item of a stream that is waited for, or nil.
func (n *Node) lostItem(t *task, index uint32) *item {
	if o := n.dir.Lookup(t.id().Object(index)); o != nil {
		if x, ok := o.Maker.(*item); ok && x.task == t.owner() && x.lost != nil {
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
		n.abroad[x.object.ID] = &abroad{link: s.link, object: x.object, held: true}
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
	n.resolve(x.object, v)
	if !v.Stored || n.abroad[x.object.ID] == nil {
		n.cameHome(x.object)
	}
}

// giveUpItems ends the wait for the items that a task, which has ended, has not given again.
func (n *Node) giveUpItems(t *task) {
	if t.Stream() != nil {
		for _, x := range slices.Clone(t.extend().lostItems) {
			n.giveUpItem(x)
		}
	}
}

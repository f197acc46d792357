package service

import (
	"cmp"
	"time"

	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/reconstruction"
)

// If the node of a running stream is lost, the stream is retried and yields its items again. The items that were stored
// on that node wait for the retry. A stream that has finished is reconstructed, and only its awaited items are taken
// from the new run.

// lostItemTimeout is how long a lost item waits for its stream to be taken away from the node that lost the item. It is
// longer than it takes to declare a node dead.
const lostItemTimeout = 15 * time.Second

// limitWait starts the timeout of an awaited item that the current attempt has already yielded. That happens if a pull
// fails before the node is known to be lost. The item fails unless the attempt is over by the timeout.
func (rs *reconstructor) limitWait(x *item) {
	t, index := x.task.latest(), x.object.ID.Index()
	if !t.HasYielded(index) {
		return
	}
	time.AfterFunc(lostItemTimeout+rs.cfg.ExtraLease, func() {
		rs.loop.locked(func() {
			if !rs.loop.closing() && t.HasYielded(index) {
				rs.failItem(x)
			}
		})
	})
}

// readIfReconstruction reports whether a stream's run is a reconstruction. Such a run has no client as its reader, so
// the node marks the item with the given index as read.
func (rs *reconstructor) readIfReconstruction(t *task, index uint32) bool {
	if t.original() == t {
		return false
	}
	read := uint64(index)
	if t.original().Stream().Abandoned() && !t.recovery().AwaitsItems() {
		read = t.original().Stream().ReadCount() // an endless stream would otherwise never stop
	}
	rs.lifecycle.Read(&t.Task, read)
	rs.loop.applyLifecycleEffects()
	return true
}

// awaitsItem reports whether the item with the given index is lost and waits for run t.
func (rs *reconstructor) awaitsItem(t *task, index uint32) bool {
	o := rs.dir.Lookup(t.id().Object(index))
	if o == nil {
		return false
	}
	x, ok := o.Producer.(*item)
	return ok && x.task == t.original() && x.recovery.Awaited()
}

// replaceItem resolves an awaited item to the value that session s has yielded again.
func (rs *reconstructor) replaceItem(s *session, x *item, encoded []byte) error {
	v, err := rs.objects.decode(s, x.object.ID, encoded)
	if err != nil {
		return err
	}
	if s.link != nil {
		rs.remote.trackHeld(s.link, x.object)
	}
	rs.resolveItem(x, v)
	return nil
}

// failAwaitedItems fails the items that a finished run has not yielded again.
func (rs *reconstructor) failAwaitedItems(state *reconstruction.Task) {
	for _, awaited := range state.AwaitedItems() {
		if x, ok := awaited.Record.(*item); ok {
			rs.failItem(x)
		}
	}
}

// repeatForAwaitedItems reconstructs a stream whose latest run has finished without its awaited items. If that is not
// possible, they fail.
func (rs *reconstructor) repeatForAwaitedItems(t *task) {
	var due []*ownership.Object
	for _, awaited := range t.recovery().AwaitedItems() {
		x, ok := awaited.Record.(*item)
		if ok && t.recovery().Lost(rs.loss(t, awaited, awaited.Cause())) == reconstruction.Reconstruct {
			due = append(due, x.object)
		} else if ok {
			rs.failItem(x)
		}
	}
	rs.reconstruct(due)
}

// taskFailed adds the error of a run to the errors of the lost items that have waited for it. It is called before
// taskFinished.
func (rs *reconstructor) taskFailed(t *task, encoded []byte) {
	state := t.recovery()
	if state == nil || !state.AwaitsItems() {
		return
	}
	failure := errorvalue.Decode(encoded)
	for _, awaited := range state.AwaitedItems() {
		e := awaited.Cause()
		e.Message += "; its task ran again and failed: " + failure.GetMessage()
		e.Cause, e.Hint = failure, cmp.Or(failure.GetHint(), e.GetHint())
	}
}

// failItem fails an item if it is still awaited.
func (rs *reconstructor) failItem(x *item) {
	if x.recovery.Awaited() {
		rs.resolveItem(x, failedValue(errorvalue.Encode(x.recovery.Cause())))
	}
}

// resolveItem gives an awaited item its outcome.
func (rs *reconstructor) resolveItem(x *item, v *ownership.Value) {
	remote := v.Stored && rs.remote.get(x.object.ID) != nil
	x.task.recovery().Replaced(&x.recovery, remote)
	rs.objects.resolve(x.object, v)
	if !remote {
		rs.becameLocal(x.object)
	}
}

// itemStoredRemotely records that the bytes of a new item are on the peer that yielded it.
func (rs *reconstructor) itemStoredRemotely(x *item) {
	x.task.ensureRecovery().StoredRemotely(&x.recovery)
}

// itemStateOf returns the reconstruction state of an object that is an item, and nil for any other object.
func itemStateOf(o *ownership.Object) *reconstruction.Item {
	if x, ok := o.Producer.(*item); ok {
		return &x.recovery
	}
	return nil
}

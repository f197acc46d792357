package forward

import (
	"cmp"
	"time"

	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/reconstruction"
)

// If the node of a running stream is lost, the stream is retried and yields its items again. The items that were stored
// on that node wait for the retry. A stream that has finished is reconstructed, and only its awaited items are taken
// from the new run.

// lostItemTimeout is how long a lost item waits for its stream to be taken away from the node that lost the item. It is
// longer than it takes to declare a node dead.
const lostItemTimeout = 15 * time.Second

// limitWait starts the timeout of an awaited item that the current attempt has already yielded. That happens if a
// pull fails before the node is known to be lost. The item fails unless the attempt is over by the timeout.
func (rs *Reconstructor) limitWait(x *kernel.Item) {
	t, index := x.Task.Latest(), x.Object.ID.Index()
	if !t.HasYielded(index) {
		return
	}
	time.AfterFunc(lostItemTimeout+rs.Config.ExtraLease, func() {
		rs.Loop.Locked(func() {
			if !rs.Loop.Closing() && t.HasYielded(index) {
				rs.failItem(x)
			}
		})
	})
}

// ReplaceItem resolves an awaited item to the value that session s has yielded again.
func (rs *Reconstructor) ReplaceItem(s *kernel.Session, x *kernel.Item, encoded []byte) error {
	v, err := rs.objects.Decode(s, x.Object.ID, encoded)
	if err != nil {
		return err
	}
	if s.Link != nil {
		rs.remote.TrackHeld(s.Link, x.Object)
	}
	rs.resolveItem(x, v)
	return nil
}

// failAwaitedItems fails the items that a finished run has not yielded again.
func (rs *Reconstructor) failAwaitedItems(state *reconstruction.Task) {
	for _, awaited := range state.AwaitedItems() {
		if x, ok := awaited.Record.(*kernel.Item); ok {
			rs.failItem(x)
		}
	}
}

// repeatForAwaitedItems reconstructs a stream whose latest run has finished without its awaited items. If that is not
// possible, they fail.
func (rs *Reconstructor) repeatForAwaitedItems(t *kernel.Task) {
	var due []*ownership.Object
	for _, awaited := range t.Recovery().AwaitedItems() {
		x, ok := awaited.Record.(*kernel.Item)
		if ok && t.Recovery().Lost(rs.loss(t, awaited, awaited.Cause())) == reconstruction.Reconstruct {
			due = append(due, x.Object)
		} else if ok {
			rs.failItem(x)
		}
	}
	rs.Reconstruct(due)
}

// TaskFailed adds the error of a run to the errors of the lost items that have waited for it. It is called before
// TaskFinished.
func (rs *Reconstructor) TaskFailed(t *kernel.Task, encoded []byte) {
	state := t.Recovery()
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
func (rs *Reconstructor) failItem(x *kernel.Item) {
	if x.Recovery.Awaited() {
		rs.resolveItem(x, objects.FailedValue(errorvalue.Encode(x.Recovery.Cause())))
	}
}

// resolveItem gives an awaited item its outcome.
func (rs *Reconstructor) resolveItem(x *kernel.Item, v *ownership.Value) {
	remote := v.Stored && rs.remote.Get(x.Object.ID) != nil
	x.Task.Recovery().Replaced(&x.Recovery, remote)
	rs.objects.Resolve(x.Object, v)
	if !remote {
		rs.BecameLocal(x.Object)
	}
}

// AdmitItem decodes the value of a new item, which the peer of a session holds for this node.
func (rs *Reconstructor) AdmitItem(s *kernel.Session, x *kernel.Item, encoded []byte) (*ownership.Value, error) {
	rs.remote.TrackHeld(s.Link, x.Object)
	v, err := rs.objects.Decode(s, x.Object.ID, encoded)
	if err == nil && v.Stored {
		x.Task.EnsureRecovery().StoredRemotely(&x.Recovery)
	}
	return v, err
}

// itemStateOf returns the reconstruction state of an object that is an item, and nil for any other object.
func itemStateOf(o *ownership.Object) *reconstruction.Item {
	if x, ok := o.Producer.(*kernel.Item); ok {
		return &x.Recovery
	}
	return nil
}

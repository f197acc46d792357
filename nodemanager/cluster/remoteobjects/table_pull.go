package remoteobjects

import (
	"cmp"
	"errors"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/kernel"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/transfer"
)

// Pull makes sure that the bytes of a value are local, and that they are intact if they were spilled. That must happen
// before a client is told where the bytes are. If Pull returns true, the caller must wait until then is called.
func (ro *Table) Pull(o *ownership.Object, then func()) bool {
	x := ro.byID[o.ID]
	if x != nil && x.Object != o { // The objects share an id, and therefore a place in the store.
		if _, local := ro.Store.Lookup(o.ID); local && ro.Dir.Lookup(o.ID) == o {
			ro.Release(o.ID)
			ro.losses.BecameLocal(x.Object)
			x = nil
		} else {
			o = x.Object
		}
	}
	if x == nil || o.Value() == nil || !o.Value().Stored || x.failure != nil {
		return ro.storage.VerifySpilled(o, then)
	}
	if ro.cacheHit(o) {
		return false
	}
	ro.locations.pull(o, then)
	return true
}

// PullAll starts to pull the values that are stored on the peer of a link, up to limit at a time. It also requests the
// outcomes of the pending objects that the peer owns.
func (ro *Table) PullAll(l *kernel.Link, limit int) {
	pulls := 0
	for _, oid := range ro.ObjectsAt(l) {
		switch x, o := ro.byID[oid], ro.Dir.Lookup(oid); {
		case x == nil || x.Link != l || o == nil || pulls >= limit:
		case o.Value() == nil:
			ro.RequestFromOwner(o)
		case o.Value().Stored:
			pulls++
			if !ro.locations.pulling(o) {
				ro.Pull(o, func() {})
			}
		}
	}
}

// pullError returns why the pull of an object has just failed, or nil.
func (ro *Table) pullError(o *ownership.Object) *mobulav1.ErrorValue {
	if x := ro.byID[o.ID]; x != nil {
		return x.failure
	}
	return nil
}

// pullDone handles the end of a pull, and calls its waiters. The bytes are local, unless the store has refused them.
func (ro *Table) pullDone(o *ownership.Object, refused *mobulav1.ErrorValue, waiting []func()) {
	x := ro.byID[o.ID]
	if x.failure = refused; refused == nil {
		ro.madeLocal(o)
	}
	for _, then := range waiting {
		then()
	}
	x.failure = nil // the next caller of Pull tries again
}

// madeLocal drops the hold on an object whose bytes have arrived, unless that hold is lasting.
func (ro *Table) madeLocal(o *ownership.Object) {
	if b, ok := o.Producer.(*Borrowed); ok {
		b.pulled = true
		ro.stopReading(o, b)
	} else {
		ro.Release(o.ID)
	}
	ro.losses.BecameLocal(o)
}

// upstreamFailed handles a value of which no copy can be reached, although the link to the upstream is open. A borrower
// asks the owner again. The owner reconstructs the value.
func (ro *Table) upstreamFailed(o *ownership.Object, err error) {
	x, err := ro.byID[o.ID], cmp.Or(err, transfer.ErrGone)
	gone := errors.Is(err, transfer.ErrGone) || errors.Is(err, transfer.ErrSize)
	if !o.Live() || ro.requestAgain(o, x, gone) { // If the object was just freed, its effect removes the record.
		return
	}
	e := x.primaryLost
	if e == nil {
		ro.Log.Warn("cannot pull an object from another node", "object", o.ID, "node", x.Link.Node, "error", err)
		e = pullFailedError(o.ID, x.Link, err)
	}
	var from CopySources
	if x.primaryLost != nil || gone { // Otherwise a search would find the same unreachable copy again.
		from.Lost = x.Link
	}
	ro.reconstructOrFail(x, e, from)
}

// reconstructOrFail drops the hold on an object that its upstream cannot provide. The object is reconstructed, or fails
// with e.
func (ro *Table) reconstructOrFail(x *Record, e *mobulav1.ErrorValue, from CopySources) {
	ro.Release(x.Object.ID)
	if ro.losses.ObjectLost(x.Object, e, from) {
		ro.losses.Reconstruct([]*ownership.Object{x.Object})
	}
}

// moveHold makes the peer of a link the upstream of a result whose primary copy is lost. held says whether the peer has
// confirmed that.
func (ro *Table) moveHold(o *ownership.Object, to *kernel.Link, held bool) {
	x := ro.byID[o.ID]
	if x.Held {
		ro.Loop.Send(x.Link.Session, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: o.ID[:]})
	}
	if x.Link, x.Held = to, held; held {
		x.primaryLost = nil
	}
}

// keepCopy gives the owner of a value a hold on this node's copy, and reports whether there is one. A cached copy
// becomes an object again.
func (ro *Table) keepCopy(s *kernel.Session, oid id.Object, stamp uint32, encoded []byte) (bool, error) {
	if ro.Dir.Lookup(oid) == nil && ro.Store.HasCached(oid, uint64(stamp)) {
		ro.borrow(s, oid, true)
		if err := ro.OnOwnerResult(s, &mobulav1.Result{ObjectId: oid[:], Value: encoded}); err != nil {
			return false, err
		}
	}
	o := ro.objects.Lookup(s, oid)
	if !hasStamp(o, stamp) || ro.UpstreamOf(o) != nil && !ro.cacheHit(o) {
		return false, nil
	}
	ro.Dir.Hold(o, s.ID)
	return true, nil
}

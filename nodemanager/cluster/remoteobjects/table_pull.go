package remoteobjects

import (
	"cmp"
	"errors"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

// Pull makes sure that the bytes of a value are local, and that they are intact if they were spilled. That must happen
// before a client is told where the bytes are. If Pull returns true, the caller must wait until then is called.
func (rt *Table) Pull(o *ownership.Object, then func()) bool {
	x := rt.byID[o.ID]
	if x != nil && x.Object != o { // The objects share an id, and therefore a place in the store.
		if _, local := rt.Store.Lookup(o.ID); local && rt.Dir.Lookup(o.ID) == o {
			rt.Release(o.ID)
			rt.losses.BecameLocal(x.Object)
			x = nil
		} else {
			o = x.Object
		}
	}
	if x == nil || o.Value() == nil || !o.Value().Stored || x.failure != nil {
		return rt.storage.VerifySpilled(o, then)
	}
	if rt.cacheHit(o) {
		return false
	}
	rt.locations.pull(o, then)
	rt.noteAwaited(o)
	return true
}

// PullAll starts to pull the values that are stored on the peer of a link, up to limit at a time. It also requests the
// outcomes of the pending objects that the peer owns.
func (rt *Table) PullAll(l *kernel.Link, limit int) {
	pulls := 0
	for _, oid := range rt.ObjectsAt(l) {
		switch x, o := rt.byID[oid], rt.Dir.Lookup(oid); {
		case x == nil || x.Link != l || o == nil || pulls >= limit:
		case o.Value() == nil:
			rt.RequestFromOwner(o)
		case o.Value().Stored:
			pulls++
			if !rt.locations.pulling(o) {
				rt.Pull(o, func() {})
			}
		}
	}
}

// pullError returns why the pull of an object has just failed, or nil.
func (rt *Table) pullError(o *ownership.Object) *mobulav1.ErrorValue {
	if x := rt.byID[o.ID]; x != nil {
		return x.failure
	}
	return nil
}

// pullDone handles the end of a pull, and calls its waiters. The bytes are local, unless the store has refused them.
func (rt *Table) pullDone(o *ownership.Object, refused *mobulav1.ErrorValue, waiting []func()) {
	x := rt.byID[o.ID]
	if x.failure = refused; refused == nil {
		rt.madeLocal(o)
	}
	for _, then := range waiting {
		then()
	}
	x.failure = nil // the next caller of Pull tries again
}

// madeLocal drops the hold on an object whose bytes have arrived, unless that hold is lasting.
func (rt *Table) madeLocal(o *ownership.Object) {
	if b, ok := o.Producer.(*Borrowed); ok {
		b.pulled = true
		rt.stopReading(o, b)
	} else {
		rt.Release(o.ID)
	}
	rt.losses.BecameLocal(o)
}

// upstreamFailed handles a value of which no copy can be reached, although the link to the upstream is open. A borrower
// asks the owner again. The owner reconstructs the value.
func (rt *Table) upstreamFailed(o *ownership.Object, err error) {
	x, err := rt.byID[o.ID], cmp.Or(err, transfer.ErrGone)
	gone := errors.Is(err, transfer.ErrGone) || errors.Is(err, transfer.ErrSize)
	if !o.Live() || rt.requestAgain(o, x, gone) { // If the object was just freed, its effect removes the record.
		return
	}
	e := x.primaryLost
	if e == nil {
		rt.Log.Warn("cannot pull an object from another node", "object", o.ID, "node", x.Link.Node, "error", err)
		e = pullFailedError(o.ID, x.Link, err)
	}
	var from CopySources
	if x.primaryLost != nil || gone { // Otherwise a search would find the same unreachable copy again.
		from.Lost = x.Link
	}
	rt.reconstructOrFail(x, e, from)
}

// reconstructOrFail drops the hold on an object that its upstream cannot provide. The object is reconstructed, or fails
// with e.
func (rt *Table) reconstructOrFail(x *Record, e *mobulav1.ErrorValue, from CopySources) {
	rt.Release(x.Object.ID)
	if rt.losses.ObjectLost(x.Object, e, from) {
		rt.losses.Reconstruct([]*ownership.Object{x.Object})
	}
}

// moveHold makes the peer of a link the upstream of a result whose primary copy is lost. held says whether the peer has
// confirmed that.
func (rt *Table) moveHold(o *ownership.Object, to *kernel.Link, held bool) {
	x := rt.byID[o.ID]
	if x.Held {
		rt.Loop.Send(x.Link.Session, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: o.ID[:]})
	}
	if x.Link, x.Held = to, held; held {
		x.primaryLost = nil
	}
}

// keepCopy gives the owner of a value a hold on this node's copy, and reports whether there is one. A cached copy
// becomes an object again.
func (rt *Table) keepCopy(s *kernel.Session, oid id.Object, stamp uint32, encoded []byte) (bool, error) {
	if rt.Dir.Lookup(oid) == nil && rt.Store.HasCached(oid, uint64(stamp)) {
		rt.borrow(s, oid, true)
		if err := rt.OnOwnerResult(s, &mobulav1.Result{ObjectId: oid[:], Value: encoded}); err != nil {
			return false, err
		}
	}
	o := rt.objects.Lookup(s, oid)
	if !hasStamp(o, stamp) || rt.UpstreamOf(o) != nil && !rt.cacheHit(o) {
		return false, nil
	}
	rt.Dir.Hold(o, s.ID)
	return true, nil
}

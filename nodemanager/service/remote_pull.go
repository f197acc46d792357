package service

import (
	"cmp"
	"errors"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/errorreason"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/transfer"
)

// pull makes sure that the bytes of a value are local, and that they are intact if they were spilled. That must happen
// before a client is told where the bytes are. If pull returns true, the caller must wait until then is called.
func (ro *remoteObjects) pull(o *ownership.Object, then func()) bool {
	x := ro.byID[o.ID]
	if x != nil && x.object != o { // The objects share an id, and therefore a place in the store.
		if _, local := ro.store.Lookup(o.ID); local && ro.dir.Lookup(o.ID) == o {
			ro.release(o.ID)
			ro.reconstruction.becameLocal(x.object)
			x = nil
		} else {
			o = x.object
		}
	}
	if x == nil || o.Value() == nil || !o.Value().Stored || x.failure != nil {
		return ro.storage.verifySpilled(o, then)
	}
	return ro.peering.pull(ro, o, then)
}

// pullRemote is pull for a value that is stored on another node.
func (ro *remoteObjects) pullRemote(o *ownership.Object, then func()) bool {
	if ro.cacheHit(o) {
		return false
	}
	ro.locations.pull(o, then)
	return true
}

// pullAll starts to pull the values that are stored on the peer of a link, up to limit at a time. It also requests the
// outcomes of the pending objects that the peer owns.
func (ro *remoteObjects) pullAll(l *link, limit int) {
	pulls := 0
	for _, oid := range ro.objectsAt(l) {
		switch x, o := ro.byID[oid], ro.dir.Lookup(oid); {
		case x == nil || x.link != l || o == nil || pulls >= limit:
		case o.Value() == nil:
			ro.requestFromOwner(o)
		case o.Value().Stored:
			pulls++
			if !ro.locations.pulling(o) {
				ro.pull(o, func() {})
			}
		}
	}
}

// pullError returns why the pull of an object has just failed, or nil.
func (ro *remoteObjects) pullError(o *ownership.Object) *mobulav1.ErrorValue {
	if x := ro.byID[o.ID]; x != nil {
		return x.failure
	}
	return nil
}

// pullArgs pulls the remote arguments of a task, and reports whether the task cannot be sent now. then is called when
// one argument has arrived. If a pull has failed, the task fails.
func (ro *remoteObjects) pullArgs(t *task, then func()) bool {
	pulling := false
	for _, o := range t.refs[:t.Args] {
		if v := o.Value(); v == nil || !v.Stored || ro.byID[o.ID] == nil {
			continue // the dispatcher postpones the task if an argument is being reconstructed
		}
		if e := ro.pullError(o); e != nil {
			ro.lifecycle.Unsendable(&t.Task, e, ro.loop.now())
			ro.loop.applyLifecycleEffects()
			return true
		}
		if ro.pull(o, then) {
			pulling, then = true, func() {} // one callback is enough, because it checks all arguments again
		}
	}
	if pulling {
		t.MarkUnsent() // in case the worker exits in the meantime
	}
	return pulling
}

// pullDone handles the end of a pull, and calls its waiters. The bytes are local, unless the store has refused them.
func (ro *remoteObjects) pullDone(o *ownership.Object, refused *mobulav1.ErrorValue, waiting []func()) {
	x := ro.byID[o.ID]
	if x.failure = refused; refused == nil {
		ro.madeLocal(o)
	}
	for _, then := range waiting {
		then()
	}
	x.failure = nil // the next caller of pull tries again
}

// madeLocal drops the hold on an object whose bytes have arrived, unless that hold is lasting.
func (ro *remoteObjects) madeLocal(o *ownership.Object) {
	if f, ok := o.Producer.(*borrowedObject); ok {
		f.pulled = true
		ro.stopReading(o, f)
	} else {
		ro.release(o.ID)
	}
	ro.reconstruction.becameLocal(o)
}

// upstreamOf returns the link over which this node holds an object, or nil if the object is local.
func (ro *remoteObjects) upstreamOf(o *ownership.Object) *link {
	if x := ro.byID[o.ID]; x != nil && x.object == o {
		return x.link
	}
	return nil
}

// upstreamFailed handles a value of which no copy can be reached, although the link to the upstream is open. A borrower
// asks the owner again. The owner reconstructs the value.
func (ro *remoteObjects) upstreamFailed(o *ownership.Object, err error) {
	x, err := ro.byID[o.ID], cmp.Or(err, transfer.ErrGone)
	gone := errors.Is(err, transfer.ErrGone) || errors.Is(err, transfer.ErrSize)
	if !o.Live() || ro.requestAgain(o, x, gone) { // If the object was just freed, its effect removes the record.
		return
	}
	e := x.primaryLost
	if e == nil {
		ro.log.Warn("cannot pull an object from another node", "object", o.ID, "node", x.link.node, "error", err)
		e = pullFailedError(o.ID, x.link, err)
	}
	var from copySources
	if x.primaryLost != nil || gone { // Otherwise a search would find the same unreachable copy again.
		from.lost = x.link
	}
	ro.reconstructOrFail(x, e, from)
}

// reconstructOrFail drops the hold on an object that its upstream cannot provide. The object is reconstructed, or fails
// with e.
func (ro *remoteObjects) reconstructOrFail(x *remoteObject, e *mobulav1.ErrorValue, from copySources) {
	ro.release(x.object.ID)
	if ro.reconstruction.objectLost(x.object, e, from) {
		ro.reconstruction.reconstruct([]*ownership.Object{x.object})
	}
}

// moveHold makes the peer of a link the upstream of a result whose primary copy is lost. held says whether the peer has
// confirmed that.
func (ro *remoteObjects) moveHold(o *ownership.Object, to *link, held bool) {
	x := ro.byID[o.ID]
	if x.held {
		ro.loop.send(x.link.session, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: o.ID[:]})
	}
	if x.link, x.held = to, held; held {
		x.primaryLost = nil
	}
}

// keepCopy gives the owner of a value a hold on this node's copy, and reports whether there is one. A cached copy
// becomes an object again.
func (ro *remoteObjects) keepCopy(s *session, oid id.Object, stamp uint32, encoded []byte) (bool, error) {
	if ro.dir.Lookup(oid) == nil && ro.store.HasCached(oid, uint64(stamp)) {
		ro.borrow(s, oid, true)
		if err := ro.onOwnerResult(s, &mobulav1.Result{ObjectId: oid[:], Value: encoded}); err != nil {
			return false, err
		}
	}
	o := ro.objects.lookup(s, oid)
	if !hasStamp(o, stamp) || ro.upstreamOf(o) != nil && !ro.cacheHit(o) {
		return false, nil
	}
	ro.dir.Hold(o, s.id)
	return true, nil
}

// pullFailedError returns the error of an object that could not be pulled and cannot be reconstructed.
func pullFailedError(oid id.Object, l *link, err error) *mobulav1.ErrorValue {
	e := errorreason.ObjectLost(oid, "could not be pulled from %s: %v", l.name(), err)
	e.Reason = mobulav1.ErrorReason_ERROR_REASON_OBJECT_UNREACHABLE
	e.Node, e.Hint = l.node.String(), lostObjectHint
	return e
}

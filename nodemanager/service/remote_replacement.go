package service

import (
	"errors"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/transfer"
)

// A call may reach its actor through intermediate nodes. Each of them retains the call's lineage, and so does the caller's node. If the
// actor's node is lost, the last intermediate node repeats the call. The other nodes must not repeat it too. When they find that a result
// is gone, they keep their hold at the upstream, and request the replacement from there.
//
// Until the answer arrives, the object is pending and has a producer's hold, and its remoteObject has awaited set. An awaited object is
// never superseded, because its waiters would then get no outcome.

// requestReplacement requests the new value of a result or item that could not be pulled, and reports whether it did. It does so only if
// the upstream is an intermediate node.
func (ro *remoteObjects) requestReplacement(o *ownership.Object, x *remoteObject, err error) bool {
	t, v := taskOfObject(o), o.Value()
	switch {
	case t == nil, t.tmpl.kind != mobulav1.TemplateKind_TEMPLATE_KIND_METHOD, t.latest() != t, !t.Done() && t.Stream() == nil:
		return false
	case v.AtSender, x.link.session == nil, x.primaryLost != nil, ro.dir.Lookup(o.ID) != o:
		return false
	case !errors.Is(err, transfer.ErrGone), x.replacements == requestAgainMax:
		return false
	}
	ro.markPending(o)
	x.awaited = true
	x.replacements++
	ro.loop.send(x.link.session, mobulav1.FrameKind_FRAME_KIND_GET, &mobulav1.Get{ObjectIds: o.ID[:]})
	return true
}

// markPending removes the stored value of an object, and gives the object a producer's hold.
func (ro *remoteObjects) markPending(o *ownership.Object) {
	v := o.Value()
	ro.dir.MarkLost(o)
	ro.objects.chargeItem(o, v, false)
}

// onReplacement handles the answer to requestReplacement.
func (ro *remoteObjects) onReplacement(s *session, x *remoteObject, encoded []byte) error {
	o := x.object
	v, err := ro.objects.decode(s, o.ID, encoded)
	if err != nil {
		return err
	}
	if v.Failed {
		if e := errorvalue.Decode(v.Encoded); !endsReconstruction(e) {
			lost := pullFailedError(o.ID, x.link, transfer.ErrGone)
			lost.Cause = e
			ro.reconstructOrFail(x, lost)
			return nil
		}
	}
	x.awaited = false
	ro.objects.resolve(o, v)
	if !v.Stored {
		ro.madeLocal(o)
	}
	return nil
}

// endsReconstruction reports whether the error of an intermediate node is final. After any other error, this node may still be able to
// repeat the call, for example because it has lineage for which the intermediate node had no room.
func endsReconstruction(e *mobulav1.ErrorValue) bool {
	switch e.GetKind() {
	case mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED, mobulav1.ErrorKind_ERROR_KIND_CANCELLED, mobulav1.ErrorKind_ERROR_KIND_DEADLINE_EXCEEDED:
		return true
	default:
		return e.GetReason() == mobulav1.ErrorReason_ERROR_REASON_RETRIES_EXHAUSTED
	}
}

// stopAwaiting gives up the replacements of a task's results, because this node repeats the task. The producer's holds pass to the new run.
func (ro *remoteObjects) stopAwaiting(t *task) {
	for o := range t.results {
		if x := ro.byID[o.ID]; x != nil && x.object == o && x.awaited {
			ro.release(o.ID)
		}
	}
}

// handOverToRepeat prepares a remote result or item to be produced by t, which has the id of the earlier task, and reports whether it did.
// The object is then pending, and has a producer's hold. An awaited object is always handed over. Any other object is handed over only if
// an intermediate node repeats the call, and the actor is now on this node.
func (ro *remoteObjects) handOverToRepeat(t *task, o *ownership.Object) bool {
	earlier, x := taskOfObject(o), ro.byID[o.ID]
	switch {
	case earlier == nil, x == nil, x.object != o, !x.storedOrAwaited():
		return false
	case x.awaited:
	case t.tmpl.kind != mobulav1.TemplateKind_TEMPLATE_KIND_METHOD, !t.forwardedHere(), earlier.from == t.from, !earlier.latest().Done():
		return false
	default:
		ro.markPending(o)
	}
	markShared(nil, t.tmpl.job, []*ownership.Object{o})
	ro.madeLocal(o)
	return true
}

// storedOrAwaited reports whether the object has a stored value, or waits for the replacement of one.
func (x *remoteObject) storedOrAwaited() bool {
	return x.awaited || x.object.Value() != nil && x.object.Value().Stored
}

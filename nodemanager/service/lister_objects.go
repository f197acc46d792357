package service

import (
	"bytes"
	"context"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/stateapi"
)

// holdersMax bounds the number of holders in an object's row.
const holdersMax = 100

// Objects implements stateapi.Source.
func (ls *lister) Objects(ctx context.Context, visit func(stateapi.Object), pause func()) error {
	return scan(ctx, ls.loop, ls.dir.All(), scanPiece, func(o *ownership.Object) {
		x := stateapi.Object{
			Entry: stateapi.Entry{ID: o.ID[:], Item: o}, State: objectState(o), OwnedByPeer: ownedByPeer(o),
		}
		if v := o.Value(); v != nil {
			x.SizeBytes = v.Size
		}
		if j := jobOf(o); j != nil {
			x.JobID = j.id[:]
		}
		visit(x)
	}, pause)
}

// Copy implements stateapi.Source.
func (ls *lister) Copy(oid id.Object) *mobulav1.ObjectInfo {
	ls.loop.lock()
	defer ls.loop.unlock()
	if o := ls.dir.Lookup(oid); o != nil {
		row := ls.objectRow(o)
		if row.GetStored() && ls.store.HasCached(oid, uint64(o.Value().Stamp)) {
			row.NodeId = bytes.Clone(ls.id[:])
		}
		return row
	}
	cached, ok := ls.store.Lookup(oid)
	if !ok {
		return nil
	}
	return &mobulav1.ObjectInfo{
		ObjectId:  oid[:],
		State:     mobulav1.ObjectState_OBJECT_STATE_READY,
		SizeBytes: cached.Block.Size,
		Stored:    true,
		NodeId:    bytes.Clone(ls.id[:]),
	}
}

// ownedByPeer reports whether a peer owns an object. In a list of the whole cluster, that peer provides the object's
// row.
func ownedByPeer(o *ownership.Object) bool {
	switch m := o.Producer.(type) {
	case *borrowedObject:
		return true
	case *task:
		return m.from.link != nil
	case *item:
		return m.task.from.link != nil
	default:
		return false
	}
}

func objectState(o *ownership.Object) mobulav1.ObjectState {
	switch v := o.Value(); {
	case v == nil:
		return mobulav1.ObjectState_OBJECT_STATE_PENDING
	case v.Failed:
		return mobulav1.ObjectState_OBJECT_STATE_FAILED
	default:
		return mobulav1.ObjectState_OBJECT_STATE_READY
	}
}

func (ls *lister) objectRow(o *ownership.Object) *mobulav1.ObjectInfo {
	row := &mobulav1.ObjectInfo{ObjectId: bytes.Clone(o.ID[:]), State: objectState(o)}
	if j := jobOf(o); j != nil {
		row.JobId = bytes.Clone(j.id[:])
	}
	row.CallSite, row.Function = originOf(o)
	if v := o.Value(); v != nil {
		row.SizeBytes, row.Stored, row.NodeId = v.Size, v.Stored, bytes.Clone(ls.id[:])
		if x := ls.remote.get(o.ID); x != nil && v.Stored {
			row.NodeId = bytes.Clone(x.link.node[:])
		}
	}
	if row.Stored {
		if i, ok := ls.store.Lookup(o.ID); ok {
			row.Pins, row.OnDisk = i.Pins, i.File
		}
	}
	sessions, internal := o.Holders()
	row.InternalHolds = uint32(internal)
	for _, sid := range sessions[:min(len(sessions), holdersMax)] {
		s := ls.loop.session(sid)
		if s == nil {
			continue // the session is being closed
		}
		h := &mobulav1.ObjectHolder{Pid: s.pid, Worker: s.worker != nil, Holds: uint32(o.HeldBy(sid))}
		if s.link != nil {
			h.NodeId = bytes.Clone(s.link.node[:])
		}
		row.Holders = append(row.Holders, h)
	}
	return row
}

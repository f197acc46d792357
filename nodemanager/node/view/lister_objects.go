package view

import (
	"bytes"
	"context"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
)

// holdersMax bounds the number of holders in an object's row.
const holdersMax = 100

// Objects implements stateapi.Source.
func (ls *Lister) Objects(ctx context.Context, visit func(stateapi.Object), pause func()) error {
	return kernel.Scan(ctx, ls.Loop, ls.Dir.All(), kernel.ScanPiece, func(o *ownership.Object) {
		x := stateapi.Object{
			ID: o.ID[:], Item: o, State: objectState(o), OwnedByPeer: ownedByPeer(ls.Shared, o),
		}
		if v := o.Value(); v != nil {
			x.SizeBytes = v.Size
		}
		if j := kernel.JobOf(o); j != nil {
			x.JobID = j.ID[:]
		}
		visit(x)
	}, pause)
}

// Copy implements stateapi.Source.
func (ls *Lister) Copy(oid id.Object) *mobulav1.ObjectInfo {
	ls.Loop.Lock()
	defer ls.Loop.Unlock()
	if o := ls.Dir.Lookup(oid); o != nil {
		row := ls.objectRow(o)
		if row.GetStored() && ls.Store.HasCached(oid, uint64(o.Value().Stamp)) {
			row.NodeId = bytes.Clone(ls.ID[:])
		}
		return row
	}
	cached, ok := ls.Store.Lookup(oid)
	if !ok {
		return nil
	}
	return &mobulav1.ObjectInfo{
		ObjectId:  oid[:],
		State:     mobulav1.ObjectState_OBJECT_STATE_READY,
		SizeBytes: cached.Block.Size,
		Stored:    true,
		NodeId:    bytes.Clone(ls.ID[:]),
	}
}

// ownedByPeer reports whether a peer owns an object. In a list of the whole cluster, that peer provides the object's
// row. A large value that has outlived its owner is listed by the node that serves it.
func ownedByPeer(sh *kernel.Shared, o *ownership.Object) bool {
	large := o.Value() != nil && o.Value().Stored
	isForwarded := func(t *kernel.Task) bool {
		return t.ForwardedHere() && (!large || t.From.Link.Session != nil || sh.Cluster.Objects.Lender(o) != nil)
	}
	switch m := o.Producer.(type) {
	case kernel.Borrowed:
		return !large || !m.TakenOver()
	case *kernel.Task:
		return isForwarded(m)
	case *kernel.Item:
		return isForwarded(m.Task)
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

func (ls *Lister) objectRow(o *ownership.Object) *mobulav1.ObjectInfo {
	row := &mobulav1.ObjectInfo{ObjectId: bytes.Clone(o.ID[:]), State: objectState(o)}
	if j := kernel.JobOf(o); j != nil {
		row.JobId = bytes.Clone(j.ID[:])
	}
	row.CallSite, row.Function = originOf(o)
	if v := o.Value(); v != nil {
		row.SizeBytes, row.Stored, row.NodeId = v.Size, v.Stored, bytes.Clone(ls.ID[:])
		if l := ls.Cluster.Objects.Source(o.ID).Link; l != nil && v.Stored {
			row.NodeId = bytes.Clone(l.Node[:])
		}
	}
	if row.Stored {
		if i, ok := ls.Store.Lookup(o.ID); ok {
			row.Pins, row.OnDisk = i.Pins, i.File
		}
	}
	sessions, internal := o.Holders()
	row.InternalHolds = uint32(internal)
	for _, sid := range sessions[:min(len(sessions), holdersMax)] {
		s := ls.Loop.Session(sid)
		if s == nil {
			continue // the session is being closed
		}
		h := &mobulav1.ObjectHolder{Pid: s.PID, Worker: s.Worker != nil, Holds: uint32(o.HeldBy(sid))}
		if s.Link != nil {
			h.NodeId = bytes.Clone(s.Link.Node[:])
		}
		row.Holders = append(row.Holders, h)
	}
	return row
}

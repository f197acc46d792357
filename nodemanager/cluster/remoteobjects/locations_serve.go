package remoteobjects

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/system/objectstore"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

// copyLinger is how long a large borrowed copy is kept after another node has read a range of it. That node has no hold
// here, and would otherwise lose its source as soon as this node's own task has finished.
const copyLinger = 500 * time.Millisecond

// lingerMin is the size up to which a copy does not linger, because one request reads all of it.
const lingerMin = 1 << 20

// source returns where the bytes are for which another node asks, and keeps them there until the source is closed. If
// this node must first pull or verify the bytes, source returns the zero Source, and calls then when the caller should
// try again.
//
// A request without a stamp gets only a complete value of an object in the directory. A request with a stamp is also
// served from a pull in progress and from a cached copy. Only a node that was given the value knows its stamp.
func (lc *Locations) source(key transfer.Key, then func()) (transfer.Source, error) {
	oid, stamped := id.Object(key.ID), key.Stamp != 0
	o := lc.Dir.Lookup(oid)
	known := o != nil && o.Value() != nil && o.Value().Stored && (!stamped || o.Value().Stamp == key.Stamp)
	remote := known && lc.remote.UpstreamOf(o) != nil
	switch {
	case lc.Loop.Closing():
		return transfer.Source{}, transfer.ErrGone
	case stamped && (!known || remote) && lc.Store.HasCached(oid, uint64(key.Stamp)):
		return lc.storedSource(oid, nil)
	case !known, !stamped && lc.remote.pullError(o) != nil, remote && stamped && !key.Relay && !lc.pulling(o):
		return transfer.Source{}, transfer.ErrGone
	case remote && stamped:
		if !lc.pulling(o) {
			lc.remote.Pull(o, func() {})
		}
		if !lc.pulling(o) {
			return transfer.Source{}, transfer.ErrGone
		}
		return lc.downloadSource(o), nil
	case lc.remote.Pull(o, then):
		return transfer.Source{}, nil
	default:
		return lc.storedSource(oid, o)
	}
}

// AwaitSource is source for a caller that does not hold the lock. It waits until the bytes can be read.
func (lc *Locations) AwaitSource(ctx context.Context, key transfer.Key) (transfer.Source, error) {
	for {
		var src transfer.Source
		var err error
		ready := make(chan struct{})
		lc.Loop.Locked(func() { src, err = lc.source(key, func() { close(ready) }) })
		if err != nil || src.File != nil {
			return src, err
		}
		select {
		case <-ready:
		case <-ctx.Done():
			return src, context.Cause(ctx)
		}
	}
}

// storedSource pins a value in the store. o is nil for a cached copy.
func (lc *Locations) storedSource(oid id.Object, o *ownership.Object) (transfer.Source, error) {
	p, err := lc.Store.Pin(lc.puller.SessionID(), oid)
	if err != nil {
		return transfer.Source{}, errors.Join(transfer.ErrGone, err)
	}
	if p.File && p.State == objectstore.Damaged || o != nil && !objects.HasHeader(o.Value(), p.Header) {
		return transfer.Source{}, errors.Join(transfer.ErrGone, lc.Store.Unpin(lc.puller.SessionID(), oid))
	}
	lc.linger(o)
	return transfer.Source{
		File:   countingReader{objects.FileOf(p.Descriptor), &lc.sent},
		Offset: int64(p.Block.Offset),
		Size:   int64(p.Block.Size),
		Close:  func() { lc.Loop.Locked(func() { lc.unpin(oid) }) },
	}, nil
}

// downloadSource serves a value that this node is pulling.
func (lc *Locations) downloadSource(o *ownership.Object) transfer.Source {
	p := lc.byID[o.ID].pull
	p.readers++
	lc.linger(o)
	src := p.download.Source()
	src.File = countingReader{src.File, &lc.sent}
	src.Close = func() {
		lc.Loop.Locked(func() {
			if p.readers--; p.readers > 0 || !p.over {
				return
			}
			if lc.releaseDownload(p); p.pinned {
				lc.unpin(o.ID)
			}
		})
	}
	return src
}

func (lc *Locations) unpin(oid id.Object) {
	if err := lc.Store.Unpin(lc.puller.SessionID(), oid); err != nil {
		lc.Log.Error("cannot unpin an object that another node has pulled", "object", oid, "error", err)
	}
}

// linger holds an object for copyLinger, if it is large and borrowed. o may be nil.
func (lc *Locations) linger(o *ownership.Object) {
	if o == nil || !kernel.IsBorrowed(o) || o.Value().Size <= lingerMin {
		return
	}
	lc.Dir.Retain(o)
	time.AfterFunc(copyLinger, func() {
		lc.Loop.Locked(func() {
			if !lc.Loop.Closing() {
				lc.Dir.Drop(o)
			}
		})
	})
}

// countingReader adds the bytes that are read to a counter.
type countingReader struct {
	from  io.ReaderAt
	bytes *atomic.Uint64
}

// ReadAt implements io.ReaderAt.
func (r countingReader) ReadAt(b []byte, offset int64) (int, error) {
	n, err := r.from.ReadAt(b, offset)
	r.bytes.Add(uint64(n))
	return n, err
}

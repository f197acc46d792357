package remoteobjects

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/kernel"
	"github.com/mobula-dev/mobula/nodemanager/objects"
	"github.com/mobula-dev/mobula/nodemanager/objectstore"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/transfer"
)

// copyLinger is how long a large borrowed copy is kept after another node has read a range of it. That node has no hold
// here, and would otherwise lose its source as soon as this node's own task has finished.
const copyLinger = 500 * time.Millisecond

// source returns where the bytes are for which another node asks, and keeps them there until the source is closed. If
// this node must first pull or verify the bytes, source returns the zero Source, and calls then when the caller should
// try again.
//
// A request without a stamp gets only a complete value of an object in the directory. A request with a stamp is also
// served from a pull in progress and from a cached copy. Only a node that was given the value knows its stamp.
func (lt *Locations) source(key transfer.Key, then func()) (transfer.Source, error) {
	oid, stamped := id.Object(key.ID), key.Stamp != 0
	o := lt.Dir.Lookup(oid)
	known := o != nil && o.Value() != nil && o.Value().Stored && (!stamped || o.Value().Stamp == key.Stamp)
	remote := known && lt.remote.UpstreamOf(o) != nil
	switch {
	case lt.Loop.Closing():
		return transfer.Source{}, transfer.ErrGone
	case stamped && (!known || remote) && lt.Store.HasCached(oid, uint64(key.Stamp)):
		return lt.storedSource(oid, nil)
	case !known, !stamped && lt.remote.pullError(o) != nil, remote && stamped && !key.Relay && !lt.pulling(o):
		return transfer.Source{}, transfer.ErrGone
	case remote && stamped:
		if !lt.pulling(o) {
			lt.remote.Pull(o, func() {})
		}
		if !lt.pulling(o) {
			return transfer.Source{}, transfer.ErrGone
		}
		return lt.downloadSource(o), nil
	case lt.remote.Pull(o, then):
		return transfer.Source{}, nil
	default:
		return lt.storedSource(oid, o)
	}
}

// AwaitSource is source for a caller that does not hold the lock. It waits until the bytes can be read.
func (lt *Locations) AwaitSource(ctx context.Context, key transfer.Key) (transfer.Source, error) {
	for {
		var src transfer.Source
		var err error
		ready := make(chan struct{})
		lt.Loop.Locked(func() { src, err = lt.source(key, func() { close(ready) }) })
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
func (lt *Locations) storedSource(oid id.Object, o *ownership.Object) (transfer.Source, error) {
	p, err := lt.Store.Pin(lt.puller.SessionID(), oid)
	if err != nil {
		return transfer.Source{}, errors.Join(transfer.ErrGone, err)
	}
	if p.File && p.State == objectstore.Damaged {
		return transfer.Source{}, errors.Join(transfer.ErrGone, lt.Store.Unpin(lt.puller.SessionID(), oid))
	}
	lt.linger(o)
	return transfer.Source{
		File:   countingReader{objects.FileOf(p.Descriptor), &lt.sent},
		Offset: int64(p.Block.Offset),
		Size:   int64(p.Block.Size),
		Close:  func() { lt.Loop.Locked(func() { lt.unpin(oid) }) },
	}, nil
}

// downloadSource serves a value that this node is pulling.
func (lt *Locations) downloadSource(o *ownership.Object) transfer.Source {
	p := lt.byID[o.ID].pull
	p.readers++
	lt.linger(o)
	src := p.download.Source()
	src.File = countingReader{src.File, &lt.sent}
	src.Close = func() {
		lt.Loop.Locked(func() {
			if p.readers--; p.readers > 0 || !p.over {
				return
			}
			if lt.releaseDownload(p); p.pinned {
				lt.unpin(o.ID)
			}
		})
	}
	return src
}

func (lt *Locations) unpin(oid id.Object) {
	if err := lt.Store.Unpin(lt.puller.SessionID(), oid); err != nil {
		lt.Log.Error("cannot unpin an object that another node has pulled", "object", oid, "error", err)
	}
}

// linger holds an object for copyLinger, if it is large and borrowed. o may be nil.
func (lt *Locations) linger(o *ownership.Object) {
	if o == nil || !kernel.IsBorrowed(o) || o.Value().Size <= smallValueMax {
		return
	}
	lt.Dir.Retain(o)
	time.AfterFunc(copyLinger, func() {
		lt.Loop.Locked(func() {
			if !lt.Loop.Closing() {
				lt.Dir.Drop(o)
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

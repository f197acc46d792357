package service

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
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
func (lt *locationTracker) source(key transfer.Key, then func()) (transfer.Source, error) {
	oid, stamped := id.Object(key.ID), key.Stamp != 0
	o := lt.dir.Lookup(oid)
	known := o != nil && o.Value() != nil && o.Value().Stored && (!stamped || o.Value().Stamp == key.Stamp)
	remote := known && lt.remote.upstreamOf(o) != nil
	switch {
	case lt.loop.closing():
		return transfer.Source{}, transfer.ErrGone
	case stamped && (!known || remote) && lt.store.HasCached(oid, uint64(key.Stamp)):
		return lt.storedSource(oid, nil)
	case !known, !stamped && lt.remote.pullError(o) != nil, remote && stamped && !key.Relay && !lt.pulling(o):
		return transfer.Source{}, transfer.ErrGone
	case remote && stamped:
		if !lt.pulling(o) {
			lt.remote.pull(o, func() {})
		}
		if !lt.pulling(o) {
			return transfer.Source{}, transfer.ErrGone
		}
		return lt.downloadSource(o), nil
	case lt.remote.pull(o, then):
		return transfer.Source{}, nil
	default:
		return lt.storedSource(oid, o)
	}
}

// awaitSource is source for a caller that does not hold the lock. It waits until the bytes can be read.
func (lt *locationTracker) awaitSource(ctx context.Context, key transfer.Key) (transfer.Source, error) {
	for {
		var src transfer.Source
		var err error
		ready := make(chan struct{})
		lt.loop.locked(func() { src, err = lt.source(key, func() { close(ready) }) })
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
func (lt *locationTracker) storedSource(oid id.Object, o *ownership.Object) (transfer.Source, error) {
	p, err := lt.store.Pin(lt.puller.session, oid)
	if err != nil {
		return transfer.Source{}, errors.Join(transfer.ErrGone, err)
	}
	if p.File && p.State == objectstore.Damaged {
		return transfer.Source{}, errors.Join(transfer.ErrGone, lt.store.Unpin(lt.puller.session, oid))
	}
	lt.linger(o)
	return transfer.Source{
		File: countingReader{fileOf(p.Descriptor), &lt.sent}, Offset: int64(p.Block.Offset), Size: int64(p.Block.Size),
		Close: func() { lt.loop.locked(func() { lt.unpin(oid) }) },
	}, nil
}

// downloadSource serves a value that this node is pulling.
func (lt *locationTracker) downloadSource(o *ownership.Object) transfer.Source {
	p := lt.byID[o.ID].pull
	p.readers++
	lt.linger(o)
	src := p.download.Source()
	src.File = countingReader{src.File, &lt.sent}
	src.Close = func() {
		lt.loop.locked(func() {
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

func (lt *locationTracker) unpin(oid id.Object) {
	if err := lt.store.Unpin(lt.puller.session, oid); err != nil {
		lt.log.Error("cannot unpin an object that another node has pulled", "object", oid, "error", err)
	}
}

// linger holds an object for copyLinger, if it is large and borrowed. o may be nil.
func (lt *locationTracker) linger(o *ownership.Object) {
	if o == nil || !isBorrowed(o) || o.Value().Size <= smallValueMax {
		return
	}
	lt.dir.Retain(o)
	time.AfterFunc(copyLinger, func() {
		lt.loop.locked(func() {
			if !lt.loop.closing() {
				lt.dir.Drop(o)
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

package service

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/segment"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/objectstore"
)

// storeClient is a client of the object store within the node. It writes pulled or moved values into segments, and its
// session pins the values that the node reads.
//
// open and effect are called with the node's lock. All other methods may block, so they are called without the lock and
// take it when they need it.
type storeClient struct {
	loop     *eventLoop
	store    *objectstore.Store
	log      *slog.Logger
	session  objectstore.Session
	writer   *segment.Writer
	requests map[uint64]chan granted // pending requests for space, by number; guarded by the node's lock
	last     uint64                  // the number of the latest request; guarded by the node's lock
}

// granted is the store's answer to a request for space.
type granted struct {
	grant segment.Grant
	file  *os.File // set if the segment is on disk; the store keeps it open until the segment is given back
	err   *objectstore.FullError
}

// open starts the client's session with the object store.
func (p *storeClient) open(loop *eventLoop, store *objectstore.Store, log *slog.Logger) error {
	p.loop, p.store, p.log = loop, store, log
	p.session, p.requests = objectstore.Session(loop.internalSession(nil).id), make(map[uint64]chan granted)
	p.writer = segment.NewWriter(segment.WriterConfig{Name: "mobula-node"}, p)
	return store.Open(p.session, id.Job{})
}

// close frees the client's segments.
func (p *storeClient) close() error {
	if p.writer == nil {
		return nil
	}
	return p.writer.Close()
}

// Grant implements segment.Granter.
func (p *storeClient) Grant(ctx context.Context, size uint64) (segment.Grant, error) {
	answer := make(chan granted, 1)
	var number uint64
	var err error
	p.loop.locked(func() {
		p.last++
		number = p.last
		p.requests[number] = answer
		now := time.Now()
		r := objectstore.Request{Session: p.session, ID: number, Bytes: size, TakesFile: true}
		if deadline, ok := ctx.Deadline(); ok {
			r.Deadline = deadline
		}
		err = p.store.RequestGrant(now, r)
	})
	if err != nil {
		return segment.Grant{}, err
	}
	select {
	case g := <-answer:
		return p.result(g)
	case <-ctx.Done():
	}
	p.loop.locked(func() {
		if p.requests[number] != nil {
			delete(p.requests, number)
			p.store.Withdraw(p.session, number)
		}
	})
	select {
	case g := <-answer:
		return p.result(g)
	default:
		return segment.Grant{}, context.Cause(ctx)
	}
}

func (p *storeClient) result(g granted) (_ segment.Grant, err error) {
	if g.err != nil {
		return segment.Grant{}, g.err
	}
	if g.file != nil {
		if g.grant.File, err = wire.Dup(g.file); err != nil {
			p.GiveBack(g.grant.Segment)
		}
	}
	return g.grant, err
}

// Announce implements segment.Granter.
func (p *storeClient) Announce(g segment.Grant, f *os.File) error {
	f, err := wire.Dup(f)
	if err != nil {
		return err
	}
	p.loop.locked(func() { err = p.store.Register(p.session, g.Segment, g.Length, f) })
	if err != nil {
		return errors.Join(err, f.Close())
	}
	return nil
}

// GiveBack implements segment.Granter.
func (p *storeClient) GiveBack(number uint32) {
	p.loop.locked(func() {
		if err := p.store.GiveBack(p.session, number); err != nil {
			p.log.Error("cannot return a segment of the node's own values to the store", "segment",
				number, "error", err)
		}
	})
}

// effect applies an effect of the object store. It returns false if the effect is not for the client.
func (p *storeClient) effect(e objectstore.Effect) bool {
	if e.Session != p.session || p.session == 0 {
		return false
	}
	switch e.Kind {
	case objectstore.Granted, objectstore.Refused:
		if answer := p.requests[e.Request]; answer != nil {
			delete(p.requests, e.Request)
			g := granted{grant: segment.Grant{Segment: e.Segment, Length: e.Length}, err: e.Err}
			if e.Descriptor != nil {
				g.file = fileOf(e.Descriptor)
			}
			answer <- g
		}
	case objectstore.Freed:
		p.loop.goBackground(func() { p.free(e.Blocks, e.GiveBack) })
	case objectstore.Collect:
		p.loop.goBackground(func() { p.free(nil, true) })
	case objectstore.SegmentGone:
	default:
		return false
	}
	return true
}

// free releases blocks of the client's segments. If giveBack is set, it also returns empty segments to the store.
func (p *storeClient) free(blocks []segment.Block, giveBack bool) {
	var errs []error
	for _, b := range blocks {
		errs = append(errs, p.writer.Free(b))
	}
	if giveBack {
		_, err := p.writer.Trim(0)
		errs = append(errs, err)
	}
	if err := errors.Join(errs...); err != nil {
		p.log.Error("cannot free the memory of the node's own values", "error", err)
	}
}

package objects

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/segment"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/objectstore"
)

// StoreClient is a client of the object store within the node. It writes pulled or moved values into segments, and its
// session pins the values that the node reads.
//
// Open and Effect are called with the node's lock. The other methods that use the store may block, so they are called
// without the lock and take it when they need it.
type StoreClient struct {
	loop     *kernel.Loop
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

// Open starts the client's session with the object store.
func (p *StoreClient) Open(loop *kernel.Loop, store *objectstore.Store, log *slog.Logger) error {
	p.loop, p.store, p.log = loop, store, log
	p.session, p.requests = objectstore.Session(loop.InternalSession(nil).ID), make(map[uint64]chan granted)
	p.writer = segment.NewWriter(segment.WriterConfig{Name: "mobula-node"}, p)
	return store.Open(p.session, id.Job{})
}

// SessionID returns the client's session with the object store.
func (p *StoreClient) SessionID() objectstore.Session { return p.session }

// Segments returns the writer of the client's segments.
func (p *StoreClient) Segments() *segment.Writer { return p.writer }

// Close frees the client's segments.
func (p *StoreClient) Close() error {
	if p.writer == nil {
		return nil
	}
	return p.writer.Close()
}

// Grant implements segment.Granter.
func (p *StoreClient) Grant(ctx context.Context, size uint64) (segment.Grant, error) {
	answer := make(chan granted, 1)
	var number uint64
	var err error
	p.loop.Locked(func() {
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
	p.loop.Locked(func() {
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

// result converts the store's answer. It gives the writer its own descriptor of a segment on disk.
func (p *StoreClient) result(g granted) (_ segment.Grant, err error) {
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
func (p *StoreClient) Announce(g segment.Grant, f *os.File) error {
	f, err := wire.Dup(f)
	if err != nil {
		return err
	}
	p.loop.Locked(func() { err = p.store.Register(p.session, g.Segment, g.Length, f) })
	if err != nil {
		return errors.Join(err, f.Close())
	}
	return nil
}

// GiveBack implements segment.Granter.
func (p *StoreClient) GiveBack(number uint32) {
	p.loop.Locked(func() {
		if err := p.store.GiveBack(p.session, number); err != nil {
			p.log.Error("cannot return a segment of the node's own values to the store",
				"segment", number, "error", err)
		}
	})
}

// Effect applies an effect of the object store. It returns false if the effect is not for the client.
func (p *StoreClient) Effect(e objectstore.Effect) bool {
	if e.Session != p.session || p.session == 0 {
		return false
	}
	switch e.Kind {
	case objectstore.Granted, objectstore.Refused:
		if answer := p.requests[e.Request]; answer != nil {
			delete(p.requests, e.Request)
			g := granted{grant: segment.Grant{Segment: e.Segment, Length: e.Length}, err: e.Err}
			if e.Descriptor != nil {
				g.file = FileOf(e.Descriptor)
			}
			answer <- g
		}
	case objectstore.Freed:
		p.loop.GoBackground(func() { p.Free(e.Blocks, e.GiveBack) })
	case objectstore.Collect:
		p.loop.GoBackground(func() { p.Free(nil, true) })
	case objectstore.SegmentGone:
	default:
		return false
	}
	return true
}

// Free releases blocks of the client's segments. If giveBack is set, it also returns empty segments to the store.
func (p *StoreClient) Free(blocks []segment.Block, giveBack bool) {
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

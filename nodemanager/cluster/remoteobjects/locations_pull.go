package remoteobjects

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/segment"
	"github.com/mobula-dev/mobula/nodemanager/cluster/distribution"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/objectpull"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/system/objectstore"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

// pull is the transfer of one value into this node's store, from as many sources as it takes. One goroutine runs it,
// and holds the object.
type pull struct {
	download *transfer.Download
	cancel   context.CancelCauseFunc
	sources  *transfer.Pull
	value    *trackedValue

	// The node's lock guards these fields.
	batch   *batch        // the pulls with which it asks for its first source
	from    transfer.From // how it reads from its source; the zero value while it has none
	source  id.Node       // the latest source; the zero value until the pull has one
	since   int64         // when the pull got its first source, by the loop's clock
	tried   []id.Node     // the sources so far
	waiting []func()      // called when the pull is over
	readers int           // the requests of other nodes that are being served from the download
	over    bool          // the goroutine has finished
	pinned  bool          // the pull has succeeded, and the value stays pinned until those requests are answered
}

// Upstream implements distribution.Receiver. The rate within one machine is not reported. It only shows which process
// has had the processors, so another source would be no faster.
func (p *pull) Upstream() (distribution.Upstream, bool) {
	t := p.value
	if t.pull != p || !t.state.Registered() || p.from.Client != nil && p.from.Client.OnThisMachine() {
		return nil, t.pull == p
	}
	return linkUpstream{t.locations.Loop, t.upstream}, true
}

// linkUpstream is the peer of a link, as the receiver of this node's rate.
type linkUpstream struct {
	loop *kernel.Loop
	link *kernel.Link
}

// Send implements distribution.Upstream.
func (u linkUpstream) Send(m *mobulav1.Location) {
	u.loop.Send(u.link.Session, mobulav1.FrameKind_FRAME_KIND_LOCATION, m)
}

// Open prepares the node to pull values from other nodes, to load the code of restorable actors, and to read and write
// large checkpoints.
func (lc *Locations) Open() error { return lc.puller.Open(lc.Loop, lc.Store, lc.Log) }

// Close frees the segments that hold pulled values. It is called without the lock, after all pulls have ended.
func (lc *Locations) Close() error {
	lc.Loop.Lock()
	for p := range lc.downloads {
		p.download.Close(kernel.ErrShutdown) // Another node may still be reading from it.
	}
	lc.Loop.Unlock()
	return lc.puller.Close()
}

// pulling reports whether this node pulls an object.
func (lc *Locations) pulling(o *ownership.Object) bool {
	t := lc.byID[o.ID]
	return t != nil && t.value == o.Value() && t.pull != nil
}

// IsArriving reports whether this node pulls an object, and has received some of its bytes, or waits only because its
// source sends other values first. The upstream gets no such credit, because it may have to pull the value itself.
func (lc *Locations) IsArriving(o *ownership.Object) bool {
	if !lc.pulling(o) {
		return false
	}
	p := lc.byID[o.ID].pull
	return p.download.Bytes() > 0 || p.from.Client != nil && !p.from.Key.Relay && p.from.Client.Delivers()
}

// pullsStalledAfter is how long this node's pulls may receive nothing before they no longer count as work that can make
// room. Two nodes that relay values for each other could otherwise wait for each other's store forever.
const pullsStalledAfter = time.Minute

// Receiving reports whether a pull is filling memory that can be spilled or freed once the pull is over.
func (lc *Locations) Receiving() bool {
	if bytes := lc.traffic.ValueBytes(); bytes != lc.progress.bytes {
		lc.progress.bytes, lc.progress.at = bytes, lc.Loop.Now()
	}
	return lc.filling > 0 && lc.Loop.Now()-lc.progress.at < int64(pullsStalledAfter)
}

// pull starts to pull the value of a remote object, unless a pull is in progress. It calls then when the pull is over.
func (lc *Locations) pull(o *ownership.Object, then func()) {
	t := lc.track(o)
	if t.pull != nil {
		t.pull.waiting = append(t.pull.waiting, then)
		return
	}
	ctx, cancel := context.WithCancelCause(lc.Ctx)
	download := lc.traffic.NewDownload(t.value.Size)
	p := &pull{
		download: download,
		cancel:   cancel,
		sources:  transfer.NewPull(download),
		value:    t,
		waiting:  []func(){then},
	}
	if !lc.Loop.GoBackground(func() { lc.run(ctx, t, p) }) {
		cancel(nil)
		return
	}
	if lc.starting == nil || lc.starting.closed {
		lc.starting = &batch{locked: lc.Loop.Locked}
	}
	t.pull, lc.downloads[p], p.batch = p, struct{}{}, lc.starting
	p.batch.join()
	lc.Dir.Retain(o)
}

// run performs a pull, without the lock. It waits for room first, for as long as the store lets a put wait. Other nodes
// may depend on this copy as soon as the pull has asked for a source.
func (lc *Locations) run(ctx context.Context, t *trackedValue, p *pull) {
	defer p.cancel(nil)
	writer := lc.puller.Segments()
	b, memory, back, err := writer.AcquireUnbacked(ctx, t.value.Size)
	if err != nil {
		p.download.Close(err)
		lc.Loop.Locked(func() {
			lc.finish(t, p, b, err)
			p.batch.ready(func() {})
		})
		return
	}
	p.download.IntoUnbacked(memory, back)
	lc.Loop.Locked(func() {
		lc.progress.at = lc.Loop.Now()
		if j := kernel.JobOf(t.object); j != nil {
			j.Budget.Progress.CountGrant()
		}
		lc.filling++
		p.batch.ready(func() {
			if t.pull == p && !lc.Loop.Closing() {
				lc.apply(t, t.state.Pull())
				lc.traffic.Watch(p)
			}
		})
	})
	err = p.sources.Run(ctx, lc.Loop.Locked, func(err error, progress bool) {
		if t.pull == p {
			lc.Log.Debug("a source of a value has failed", "object", t.object.ID, "error", err)
			t.failure, p.from = err, transfer.From{}
			lc.apply(t, t.state.FetchFailed(distribution.FailureOf(err), progress))
		}
	})
	if err == nil {
		err = writer.Seal(b)
	}
	stored := false
	lc.Loop.Locked(func() {
		lc.filling--
		stored = lc.finish(t, p, b, err)
	})
	if !stored { // If the machine is out of memory, it gets the empty segments back.
		lc.puller.Free([]segment.Block{b}, errors.Is(err, transfer.ErrNoBuffer))
	}
}

// fetchFrom gives a pull its next source. Only the upstream is asked to relay, because this node has a hold there and
// nowhere else.
func (lc *Locations) fetchFrom(t *trackedValue, p objectpull.Peer) {
	from := transfer.From{Key: transfer.Key{Kind: transfer.KindObject, ID: t.object.ID, Stamp: t.value.Stamp}}
	if l := linkOf(p); l != nil {
		from.Client, from.Key.Relay = peers.BulkClientOf(l), l == t.upstream
	} else {
		from.Client = lc.peers.BulkClient(p.Node, p.Address)
		// The source may have been named before its death. If it is silent, the pull soon asks for another one.
		p.Optional = p.Optional || lc.peers.HasEverDied(p.Node)
	}
	if t.pull.source = p.Node; len(t.pull.tried) == 0 {
		t.pull.since = lc.Loop.Now()
	}
	if !slices.Contains(t.pull.tried, p.Node) {
		from.Optional, t.pull.tried = p.Optional && !from.Key.Relay, append(t.pull.tried, p.Node)
	}
	t.pull.from = from
	t.pull.sources.ReadFrom(from)
}

// finish handles the end of a pull. The bytes are in block b, unless err is set. finish reports whether the store has
// taken the block.
func (lc *Locations) finish(t *trackedValue, p *pull, b segment.Block, err error) (stored bool) {
	defer lc.Dir.Drop(t.object)
	defer lc.releaseDownload(p)
	// The value was lost or replaced in the meantime, and the waiters will see that.
	if t.pull != p || lc.Loop.Closing() {
		p.download.Close(transfer.ErrGone)
		if !lc.Loop.Closing() {
			for _, then := range p.waiting {
				then()
			}
		}
		return false
	}
	t.pull = nil
	if err == nil {
		err = lc.seal(t, b)
	}
	if err != nil {
		p.download.Close(err)
	} else if p.readers > 0 {
		_, pinError := lc.Store.Pin(lc.puller.SessionID(), t.object.ID)
		p.pinned = pinError == nil
	}
	switch {
	case errors.Is(err, objectstore.ErrExists):
		// A client still reads an earlier copy. That one is kept, and its bytes may differ.
		lc.forget(t.object.ID)
		t.value.Stamp = newStamp()
	case err != nil:
		lc.apply(t, t.state.Abandon())
		lc.remote.pullDone(t.object, notStoredError(t.object.ID, err), p.waiting)
		return false
	default:
		lc.arrived(t.object)
	}
	lc.remote.pullDone(t.object, nil, p.waiting)
	return true
}

// errOtherResult means that the store has the bytes of a run whose result has other refs.
var errOtherResult = errors.New("the store has the result of another run")

// seal adds the bytes of a finished pull to the store.
func (lc *Locations) seal(t *trackedValue, b segment.Block) error {
	oid := t.object.ID
	if earlier, ok := lc.Store.Lookup(oid); ok && !objects.HasHeader(t.value, earlier.Header) {
		return errOtherResult
	}
	return lc.Store.Seal(lc.puller.SessionID(), oid, b, objectstore.Meta{Header: t.value.Encoded})
}

// StoreBytes adds a value to the store that has not come from a peer. It runs without the lock, and waits for room
// until ctx is done.
func (lc *Locations) StoreBytes(ctx context.Context, oid id.Object, data []byte, meta objectstore.Meta) error {
	b, memory, err := lc.puller.Segments().Acquire(ctx, uint64(len(data)))
	if err != nil {
		return err
	}
	copy(memory, data)
	if err = lc.puller.Segments().Seal(b); err == nil {
		lc.Loop.Locked(func() { err = lc.Store.Seal(lc.puller.SessionID(), oid, b, meta) })
	}
	if err != nil {
		lc.puller.Free([]segment.Block{b}, false)
	}
	return err
}

// releaseDownload forgets a pull that is over, unless other nodes still read from it.
func (lc *Locations) releaseDownload(p *pull) {
	if p.over = true; p.readers == 0 {
		delete(lc.downloads, p)
	}
}

// newStamp returns a random stamp.
func newStamp() uint32 { return 1 + rand.Uint32N(1<<32-1) } //nolint:gosec // a stamp is not a secret

// notStoredError returns the error of a pull whose bytes cannot be put into the store.
func notStoredError(oid id.Object, err error) *mobulav1.ErrorValue {
	if errors.Is(err, errOtherResult) {
		return objects.OtherResultError(oid)
	}
	kind := mobulav1.ErrorKind_ERROR_KIND_STORE_FULL
	if full, ok := errors.AsType[*objectstore.FullError](err); ok {
		kind = objects.FullKind(full)
	}
	return &mobulav1.ErrorValue{
		Kind: kind, Message: fmt.Sprintf(
			"object %v is on another node, and the local object store has no room for it: %v", oid, err,
		),
		Hint: "release refs that are not needed, or start the node with a larger store (--store-bytes)",
	}
}

// jobsAwaitingRoom returns the job of each pull, if any pull waits for room in the store.
func (lc *Locations) jobsAwaitingRoom() (jobs []*kernel.Job) {
	if lc.Store.Waiting(lc.puller.SessionID()) == 0 {
		return nil
	}
	for _, t := range lc.byID {
		if t.pull != nil {
			jobs = append(jobs, kernel.JobOf(t.object))
		}
	}
	return jobs
}

// PullerEffect applies an effect of the object store that is for the node's own session, and reports whether it was
// one.
func (lc *Locations) PullerEffect(e objectstore.Effect) bool { return lc.puller.Effect(e) }

// trim returns the empty segments of pulled values to the system, in the background.
func (lc *Locations) trim() {
	lc.Loop.GoBackground(func() { lc.puller.Free(nil, true) })
}

package transfer

import (
	"context"
	"errors"
	"sync"
	"time"
)

// optionalSilence is how long a pull waits for an optional source that sends not even heartbeats.
const optionalSilence = 1250 * time.Millisecond

// errReplaced ends the reading from a source when the pull has got another one.
var errReplaced = errors.New("the pull has another source")

// From is a node from which a pull reads.
type From struct {
	Client *Client
	Key    Key
	// Optional means that other nodes have the data too. If this one falls silent, it soon fails with ErrNotYet.
	Optional bool
}

// Pull fills a download from as many sources as it takes. Its methods may be called from any goroutine.
type Pull struct {
	download *Download
	changed  chan struct{} // has an element if Run has not seen the latest source

	mu      sync.Mutex // guards the fields below
	current *From
	stop    context.CancelCauseFunc // ends the reading that is in progress
}

// NewPull returns a pull that has no source yet.
func NewPull(d *Download) *Pull {
	return &Pull{download: d, changed: make(chan struct{}, 1), stop: func(error) {}}
}

// ReadFrom gives the pull a source, in place of the one that it has. It keeps the bytes that have arrived.
func (p *Pull) ReadFrom(from From) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.current = &from
	p.stop(errReplaced)
	select {
	case p.changed <- struct{}{}:
	default:
	}
}

// Run reads until the download is complete, its buffer fails or ctx is cancelled. If the current source fails, Run
// calls failed, and waits for another source. progress says whether the source has delivered any bytes. Run holds lock
// during that call. The callers of ReadFrom must hold it too, so that they never hear of a source that they have
// replaced.
func (p *Pull) Run(ctx context.Context, lock func(func()), failed func(err error, progress bool)) error {
	for {
		select {
		case <-p.changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		before := p.download.Bytes()
		from, err := p.read(ctx)
		if err == nil || ctx.Err() != nil || errors.Is(err, ErrNoBuffer) {
			return err
		}
		lock(func() {
			p.mu.Lock()
			current := p.current == from
			p.mu.Unlock()
			if current {
				failed(err, p.download.Bytes() > before)
			}
		})
	}
}

// read reads from the current source, and returns it.
func (p *Pull) read(ctx context.Context) (*From, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	p.mu.Lock()
	from := p.current
	p.stop = cancel
	select {
	case <-p.changed:
	default:
	}
	p.mu.Unlock()
	var patience time.Duration
	if from.Optional {
		patience = optionalSilence
	}
	return from, from.Client.resume(ctx, from.Key, p.download, patience)
}

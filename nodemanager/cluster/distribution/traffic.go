package distribution

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/objectpull"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

// reportInterval is how often a node reports its rate while bytes arrive.
const reportInterval = 50 * time.Millisecond

// Upstream is a node that chooses sources for this node. It must be comparable.
type Upstream interface {
	// Send sends a message to that node. It never blocks.
	Send(m *mobulav1.Location)
}

// Receiver is a pull of this node.
type Receiver interface {
	// Upstream returns the node that needs this node's rate, or nil. active is false once the pull is over.
	Upstream() (upstream Upstream, active bool)
}

// Offered is the record of a value or a file for which this node chooses sources.
type Offered interface {
	// SendTo sends a message about it to a reader.
	SendTo(reader objectpull.Peer, m *mobulav1.Location)
}

// Traffic reports this node's rate to its upstreams, and handles the reports of its own readers. Its methods need the
// node's lock, unless they say otherwise.
type Traffic struct {
	*kernel.Shared

	load objectpull.Load

	values, files atomic.Uint64 // the bytes that have arrived since the node started
	receivers     []Receiver    // a report is scheduled exactly if there are any
	reported      struct {
		bytes, rate uint64
		at          int64
	}
}

// NewObject returns the state of a value or a file. It sets the fields Load and Value of cfg.
func (tr *Traffic) NewObject(record Offered, cfg objectpull.Config) *objectpull.Object {
	cfg.Load, cfg.Value = &tr.load, record
	return objectpull.New(cfg)
}

// NewDownload returns the download of a value, whose bytes are counted.
func (tr *Traffic) NewDownload(size uint64) *transfer.Download {
	return transfer.NewDownload(int64(size), &tr.values)
}

// newFileDownload returns the download of a file into a buffer. It needs no lock.
func (tr *Traffic) newFileDownload(to []byte) *transfer.Download {
	d := transfer.NewDownload(int64(len(to)), &tr.files)
	d.Into(to)
	return d
}

// ValueBytes returns how many bytes of values have arrived since the node started. It needs no lock.
func (tr *Traffic) ValueBytes() uint64 { return tr.values.Load() }

// Leftovers returns the number of nodes that are recorded as busy.
func (tr *Traffic) Leftovers() int { return tr.load.Hosts() }

// OnRate handles a reader's OP_RATE, and moves readers away from it if it holds them up.
func (tr *Traffic) OnRate(from id.Node, m *mobulav1.Location) {
	moves := tr.load.Report(from, float64(m.GetRate()))
	if len(moves) > 0 {
		tr.Log.Debug("readers get other sources", "slow", from, "rate", m.GetRate(), "moves", len(moves))
	}
	for _, move := range moves {
		if record, ok := move.Value.(Offered); ok {
			record.SendTo(move.Reader, EncodeSource(mobulav1.Location_OP_MOVE, tr.ID, move.Source))
		}
	}
}

// Watch reports the node's rate to the upstream of a pull, for as long as that is active.
func (tr *Traffic) Watch(r Receiver) {
	if tr.receivers = append(tr.receivers, r); len(tr.receivers) == 1 {
		tr.reported.bytes, tr.reported.rate, tr.reported.at = tr.values.Load()+tr.files.Load(), 0, tr.Loop.Now()
		tr.scheduleReport()
	}
}

func (tr *Traffic) scheduleReport() {
	time.AfterFunc(reportInterval, func() { tr.Loop.Locked(tr.report) })
}

// report sends the rate since the previous report. It does not repeat a rate of zero.
func (tr *Traffic) report() {
	if tr.Loop.Closing() {
		return
	}
	bytes, before := tr.values.Load()+tr.files.Load(), tr.reported
	rate := uint64(float64(bytes-before.bytes) / time.Duration(max(tr.Loop.Now()-before.at, 1)).Seconds())
	tr.reported.bytes, tr.reported.rate, tr.reported.at = bytes, rate, tr.Loop.Now()
	told := make(map[Upstream]bool)
	tr.receivers = slices.DeleteFunc(tr.receivers, func(r Receiver) bool {
		upstream, active := r.Upstream()
		if active && upstream != nil && !told[upstream] && rate+before.rate > 0 {
			told[upstream] = true
			upstream.Send(&mobulav1.Location{Op: mobulav1.Location_OP_RATE, Rate: rate})
		}
		return !active
	})
	if len(tr.receivers) > 0 {
		tr.scheduleReport()
	}
}

// FailureOf classifies the error of a source. It needs no lock.
func FailureOf(err error) objectpull.Failure {
	switch {
	case errors.Is(err, transfer.ErrGone), errors.Is(err, transfer.ErrSize):
		return objectpull.Gone
	case errors.Is(err, transfer.ErrNotYet):
		return objectpull.Slow
	default:
		return objectpull.Unreachable
	}
}

package kernel

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/topic"
	"github.com/mobula-dev/mobula/nodemanager/pure/watch"
)

// FollowStream reads a stream of the control plane until ctx ends, and opens it again whenever it fails. open gets the
// error of the previous stream, or nil. The caller must not hold the lock.
func FollowStream[M any](
	ctx context.Context, sh *Shared,
	open func(ctx context.Context, previous error) (grpc.ServerStreamingClient[M], error), handle func(*M),
) {
	var previous error
	for retry := backoff.New(RecordRetry, RecordRetryMax); ctx.Err() == nil; {
		attempt, cancel := context.WithCancel(ctx)
		stream, err := open(attempt, previous)
		for err == nil {
			var m *M
			if m, err = stream.Recv(); err == nil {
				retry.Reset()
				handle(m)
			}
		}
		cancel()
		if previous = err; ctx.Err() != nil || errors.Is(err, errReopened) {
			continue
		}
		if status.Code(err) != codes.FailedPrecondition { // That code means that the node is not registered yet.
			sh.Log.Debug("a stream of the control plane has ended; opening it again", "error", err)
		}
		retry.Wait(ctx)
	}
}

// errReopened ends a watch that needs another topic.
var errReopened = errors.New("the watch is opened again for a new topic")

// A watch that needs another topic is opened again after reopenPause, and reopenPausePerTopic for each of its topics.
// The topics that are added meanwhile share that request.
const reopenPause, reopenPausePerTopic = time.Millisecond, 20 * time.Microsecond

// overdueAfter is how long a decision waits for the records of a new topic, if it can also do without them. The servers
// need a majority to read them.
const overdueAfter = time.Second

// Watch follows the topics that this node needs of one table (ADR 78). Package watch decides what to ask for.
//
// All methods but Run need the lock.
type Watch struct {
	sh     *Shared
	cursor *watch.Cursor
	reopen func() // ends the open stream; nil if there is none, or if its end is scheduled

	onOverdue func()
	awaiting  *time.Timer // nil unless a topic has been missing since the watch last read records
	overdue   bool
}

// NewWatch returns a watch of some topics of a table.
func NewWatch(sh *Shared, table mobulav1.Table, topics ...topic.Topic) *Watch {
	w := &Watch{sh: sh, cursor: watch.New(table), onOverdue: func() {}}
	for _, t := range topics {
		w.cursor.Need(t)
	}
	return w
}

// Need adds a topic, and reports whether the node has its records. If not, they come in a later update.
func (w *Watch) Need(t topic.Topic) (held bool) {
	held = w.cursor.Need(t)
	w.reopenIfOutdated()
	if !held && w.awaiting == nil {
		w.await()
	}
	return held
}

// OnOverdue has f called with the lock when the watch becomes overdue. It must be called before Run.
func (w *Watch) OnOverdue(f func()) { w.onOverdue = f }

// IsOverdue reports whether the watch has read no records for overdueAfter, although a topic is missing.
func (w *Watch) IsOverdue() bool { return w.overdue }

func (w *Watch) await() {
	var timer *time.Timer
	timer = time.AfterFunc(overdueAfter, func() {
		w.sh.Loop.Locked(func() {
			if w.awaiting == timer && !w.sh.Loop.Closing() {
				w.overdue = true
				w.onOverdue()
			}
		})
	})
	w.awaiting = timer
}

// Drop removes a topic.
func (w *Watch) Drop(t topic.Topic) { w.cursor.Drop(t) }

// Holds reports whether the node has the records of a topic.
func (w *Watch) Holds(t topic.Topic) bool { return w.cursor.Holds(t) }

// Len returns the number of topics.
func (w *Watch) Len() int { return w.cursor.Len() }

func (w *Watch) reopenIfOutdated() {
	if w.reopen != nil && w.cursor.MustReopen() {
		time.AfterFunc(reopenPause+time.Duration(w.cursor.Len())*reopenPausePerTopic, w.reopen)
		w.reopen = nil
	}
}

// Run calls apply with the lock for each update, until ctx ends. The watch must have a topic until then.
func (w *Watch) Run(ctx context.Context, apply func(watch.Update)) {
	FollowStream(ctx, w.sh, w.open, func(m *mobulav1.WatchRecordsResponse) {
		w.sh.Loop.Locked(func() {
			if u, ok := w.cursor.OnMessage(m); ok {
				if len(u.Read) > 0 && w.awaiting != nil {
					w.awaiting.Stop()
					w.awaiting, w.overdue = nil, false
				}
				apply(u)
			}
			w.reopenIfOutdated()
		})
	})
}

func (w *Watch) open(
	ctx context.Context, previous error,
) (grpc.ServerStreamingClient[mobulav1.WatchRecordsResponse], error) {
	ctx, cancel := context.WithCancelCause(ctx)
	var request *mobulav1.WatchRecordsRequest
	w.sh.Loop.Locked(func() {
		if status.Code(previous) == codes.OutOfRange {
			w.cursor.OnForgotten()
		}
		request, w.reopen = w.cursor.Open(), func() { cancel(errReopened) }
	})
	stream, err := w.sh.Config.ControlPlane.WatchRecords(ctx, request)
	return reopenedStream{stream, ctx}, err
}

// reopenedStream fails with errReopened if that is why its context has ended.
type reopenedStream struct {
	grpc.ServerStreamingClient[mobulav1.WatchRecordsResponse]
	ctx context.Context
}

// Recv implements grpc.ServerStreamingClient.
func (s reopenedStream) Recv() (*mobulav1.WatchRecordsResponse, error) {
	m, err := s.ServerStreamingClient.Recv()
	if err != nil && errors.Is(context.Cause(s.ctx), errReopened) {
		err = errReopened
	}
	return m, err
}

package kernel

import (
	"context"
	"fmt"

	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

const (
	// queriesMax is how many of a session's queries may be in progress. Further queries wait.
	queriesMax = 64
	// queriesBytes limits the size of a session's waiting queries. A client's thread waits for each answer, so only a
	// faulty client reaches it.
	queriesBytes = 64 << 20
)

// QueryServer answers the queries that need the control plane or another node, in the background. It also serves the
// key-value store.
//
// Invariant: every query gets exactly one reply, at the latest Limits.Answer after its turn has come. The lookup of an
// actor may take longer: see execution.LookupTimeout.
type QueryServer struct {
	*Shared
	recorder *recorder.Recorder
}

// PendingQueries holds the unanswered queries of a session.
type PendingQueries struct {
	UnderWay int             // the queries that are in progress
	waiting  []*pendingQuery // in the order of their arrival
	bytes    int             // the size of the waiting queries
}

// pendingQuery is one unanswered query.
type pendingQuery struct {
	size  int
	reply *mobulav1.Reply
	find  func(context.Context) error // fills in the reply; it runs without the lock
}

// AnswerLater runs find in the background and then sends the reply. If the session has too many queries in progress,
// the query waits for its turn.
func (qs *QueryServer) AnswerLater(s *Session, q *mobulav1.Query, r *mobulav1.Reply, find func(context.Context) error) {
	x, all := &pendingQuery{size: q.SizeVT() + 512, reply: r, find: find}, &s.Queries
	switch {
	case all.UnderWay < queriesMax:
		all.UnderWay++
		qs.Loop.GoBackground(func() {
			for x != nil {
				x = qs.answer(s, x)
			}
		})
	case all.bytes+x.size > queriesBytes:
		r.Error = &mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_QUEUE_FULL,
			Message:   fmt.Sprintf("%d queries of this process wait for an answer", len(all.waiting)+all.UnderWay),
			Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
			Hint:      "wait for some answers before you send more queries",
		}
		qs.Loop.Send(s, mobulav1.FrameKind_FRAME_KIND_REPLY, r)
	default:
		all.waiting, all.bytes = append(all.waiting, x), all.bytes+x.size
	}
}

// answer answers a query, and returns the session's next waiting query or nil. The caller must not hold the lock.
func (qs *QueryServer) answer(s *Session, x *pendingQuery) (next *pendingQuery) {
	ctx, cancel := context.WithTimeout(backoff.UntilDeadline(qs.Ctx), qs.Limits.Answer)
	defer cancel()
	r, err := x.reply, x.find(ctx)
	qs.Loop.Locked(func() {
		switch {
		case err == nil || r.GetError() != nil:
		case ctx.Err() != nil:
			r.Error = qs.recorder.TimeoutError()
		default:
			r.Error = &mobulav1.ErrorValue{
				Kind:    mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE,
				Message: "control plane: " + status.Convert(err).Message(),
			}
		}
		qs.Reply(s, r)
		all := &s.Queries
		if len(all.waiting) == 0 || qs.Loop.Session(s.ID) != s {
			all.UnderWay--
			return
		}
		next = all.waiting[0]
		all.waiting[0] = nil
		all.waiting, all.bytes = all.waiting[1:], all.bytes-next.size
	})
	return next
}

// Reply sends the answer to a query. If the answer does not fit into a frame, it sends an error instead.
func (qs *QueryServer) Reply(s *Session, r *mobulav1.Reply) {
	if r.SizeVT() > wire.MaxPayload {
		r = &mobulav1.Reply{Id: r.GetId(), Error: &mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT,
			Message:   "the answer is longer than 1 MiB",
			Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
			Hint:      "ask for less: a longer prefix, a shorter value, one placement group",
		}}
	}
	qs.Loop.Send(s, mobulav1.FrameKind_FRAME_KIND_REPLY, r)
}

package service

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/recorder"
	"github.com/mobula-dev/mobula/nodemanager/resource"
)

const (
	// queriesMax is how many of a session's queries may be in progress. Further queries wait.
	queriesMax = 64
	// queriesBytes limits the size of a session's waiting queries. A client's thread waits for each answer, so only a
	// faulty client reaches it.
	queriesBytes = 64 << 20
	// queryTimeout limits how long a query waits for the control plane.
	queryTimeout = 10 * time.Second // limits.md: query
	// localQueryTimeout replaces queryTimeout if the control plane is in the node's memory. Only an overloaded machine
	// can delay the answer.
	localQueryTimeout = time.Minute // limits.md: localQuery
)

// queryServer answers the queries that need the control plane or another node, in the background. It also serves the
// key-value store.
//
// Invariant: every query gets exactly one reply, at the latest limits.answer after its turn has come. The lookup of an
// actor may take longer: see lookupTimeout.
type queryServer struct {
	*shared
	loop     *eventLoop
	recorder *recorder.Recorder
}

// columnOf returns the resource column with that index.
func columnOf(i int) resource.Column { return resource.Column(i) }

// pendingQueries holds the unanswered queries of a session.
type pendingQueries struct {
	underWay int
	waiting  []*pendingQuery // in the order of their arrival
	bytes    int             // the size of the waiting queries
}

// pendingQuery is one unanswered query.
type pendingQuery struct {
	size  int
	reply *mobulav1.Reply
	find  func(context.Context) error // fills in the reply; it runs without the lock
}

// answerLater runs find in the background and then sends the reply. If the session has too many queries in progress,
// the query waits for its turn.
func (qs *queryServer) answerLater(s *session, q *mobulav1.Query, r *mobulav1.Reply, find func(context.Context) error) {
	x, all := &pendingQuery{size: q.SizeVT() + 512, reply: r, find: find}, &s.queries
	switch {
	case all.underWay < queriesMax:
		all.underWay++
		qs.loop.goBackground(func() {
			for x != nil {
				x = qs.answer(s, x)
			}
		})
	case all.bytes+x.size > queriesBytes:
		r.Error = &mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_QUEUE_FULL,
			Message:   fmt.Sprintf("%d queries of this process wait for an answer", len(all.waiting)+all.underWay),
			Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
			Hint:      "wait for some answers before you send more queries",
		}
		qs.loop.send(s, mobulav1.FrameKind_FRAME_KIND_REPLY, r)
	default:
		all.waiting, all.bytes = append(all.waiting, x), all.bytes+x.size
	}
}

// answer answers a query, and returns the session's next waiting query or nil. The caller must not hold the lock.
func (qs *queryServer) answer(s *session, x *pendingQuery) (next *pendingQuery) {
	ctx, cancel := context.WithTimeout(backoff.UntilDeadline(qs.ctx), qs.limits.answer)
	defer cancel()
	r, err := x.reply, x.find(ctx)
	qs.loop.locked(func() {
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
		qs.reply(s, r)
		all := &s.queries
		if len(all.waiting) == 0 || qs.loop.session(s.id) != s {
			all.underWay--
			return
		}
		next = all.waiting[0]
		all.waiting[0] = nil
		all.waiting, all.bytes = all.waiting[1:], all.bytes-next.size
	})
	return next
}

// reply sends the answer to a query. If the answer does not fit into a frame, it sends an error instead.
func (qs *queryServer) reply(s *session, r *mobulav1.Reply) {
	if r.SizeVT() > wire.MaxPayload {
		r = &mobulav1.Reply{Id: r.GetId(), Error: &mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT,
			Message:   "the answer is longer than 1 MiB",
			Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
			Hint:      "ask for less: a longer prefix, a shorter value, one placement group",
		}}
	}
	qs.loop.send(s, mobulav1.FrameKind_FRAME_KIND_REPLY, r)
}

// keyValue does one operation on the key-value store. The caller must not hold the lock.
func (qs *queryServer) keyValue(ctx context.Context, s *session, q *mobulav1.KeyValue, r *mobulav1.Reply) error {
	namespace := cmp.Or(q.GetNamespace(), s.job.namespace) // A library names its reserved namespace explicitly.
	if keyspace.IsInternal(namespace) || q.GetNamespace() == "" && keyspace.IsReserved(namespace) {
		r.Error = &mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT,
			Message:   fmt.Sprintf("the keys of namespace %q are reserved for Mobula", namespace),
			Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
			Hint:      fmt.Sprintf("use a namespace that does not begin with %q", keyspace.Prefix),
		}
		return nil
	}
	key := &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_KEYS, Namespace: namespace, Name: q.GetKey()}
	put := &mobulav1.PutKey{Namespace: namespace, Key: q.GetKey(), Value: q.GetValue()}
	switch q.GetOp() {
	case mobulav1.KeyValue_OP_GET:
		resp, err := qs.cfg.ControlPlane.GetRecords(ctx, &mobulav1.GetRecordsRequest{Keys: []*mobulav1.RecordKey{key}})
		if err != nil {
			return err
		}
		r.Entries = appendEntry(nil, resp.GetRecords()[0])
		return nil
	case mobulav1.KeyValue_OP_LIST:
		return qs.listKeys(ctx, key, r)
	case mobulav1.KeyValue_OP_PUT:
	case mobulav1.KeyValue_OP_PUT_IF_ABSENT:
		put.Condition = mobulav1.PutKey_CONDITION_ABSENT
	case mobulav1.KeyValue_OP_COMPARE_AND_SET:
		put.Condition, put.Version = mobulav1.PutKey_CONDITION_VERSION, q.GetVersion()
	case mobulav1.KeyValue_OP_DELETE:
		qs.recorder.Apply(ctx, &mobulav1.Command{Kind: &mobulav1.Command_DeleteKey{DeleteKey: &mobulav1.DeleteKey{
			Namespace: namespace, Key: q.GetKey(), Version: q.GetVersion(),
		}}}, r)
		return nil
	default:
		r.Error = &mobulav1.ErrorValue{
			Kind: mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, Message: "unknown operation on a key",
		}
		return nil
	}
	qs.recorder.Apply(ctx, &mobulav1.Command{Kind: &mobulav1.Command_PutKey{PutKey: put}}, r)
	return nil
}

// keysMax limits how many keys a listing returns.
const keysMax = 10_000

// listKeys lists the keys that have a prefix.
func (qs *queryServer) listKeys(ctx context.Context, prefix *mobulav1.RecordKey, r *mobulav1.Reply) error {
	req := &mobulav1.ListRecordsRequest{Prefix: prefix, KeysOnly: true}
	for len(r.Entries) < keysMax {
		resp, err := qs.cfg.ControlPlane.ListRecords(ctx, req)
		if err != nil {
			return err
		}
		for _, rec := range resp.GetRecords() {
			r.Entries = appendEntry(r.Entries, rec)
		}
		if req.PageToken = resp.GetNextPageToken(); len(req.PageToken) == 0 {
			return nil
		}
	}
	return nil
}

func appendEntry(entries []*mobulav1.KeyValueEntry, rec *mobulav1.Record) []*mobulav1.KeyValueEntry {
	k := rec.GetKey()
	if k == nil {
		return entries
	}
	return append(entries, &mobulav1.KeyValueEntry{Key: k.GetKey(), Value: k.GetValue(), Version: k.GetVersion()})
}

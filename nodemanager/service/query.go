package service

import (
	"context"
	"fmt"
	"strings"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/resource"
	"google.golang.org/grpc/status"
)

const (
	// queriesMax is how many queries of a session are under way at the control plane; more wait.
	queriesMax = 64
	// queriesBytes is how much may wait. A thread that asks waits for its answer, so that only a client that does not comes so far.
	queriesBytes = 64 << 20
	// queryTimeout bounds the control plane's answer.
	queryTimeout = 10 * time.Second
)

// onQuery answers a query: at once from what the node knows, or later when the control plane has answered.
func (n *Node) onQuery(s *session, q *mobulav1.Query) error {
	r := &mobulav1.Reply{Id: q.GetId()}
	switch k := q.GetKind().(type) {
	case *mobulav1.Query_GetActor:
		n.ask(s, q, r, func(ctx context.Context) error { return n.findActor(ctx, s, k.GetActor, r) })
		return nil
	case *mobulav1.Query_KeyValue:
		n.ask(s, q, r, func(ctx context.Context) error { return n.keyValue(ctx, s, k.KeyValue, r) })
		return nil
	case *mobulav1.Query_Resources:
		l := n.sched.Ledger()
		r.Total, r.Available = make(map[string]int64), make(map[string]int64)
		for i := range l.Columns() {
			c := columnOf(i)
			r.Total[l.Name(c)], r.Available[l.Name(c)] = l.Total(c), l.Free(c)
		}
	case *mobulav1.Query_Explain:
		n.ask(s, q, r, func(ctx context.Context) error { n.explain(ctx, s, k.Explain, r); return nil })
		return nil
	case *mobulav1.Query_State:
		n.ask(s, q, r, func(ctx context.Context) error { return n.stateCall(ctx, k.State, r) })
		return nil
	case *mobulav1.Query_CreatePlacementGroup, *mobulav1.Query_RemovePlacementGroup, *mobulav1.Query_ListPlacementGroups:
		if n.queryPlacement(s, q, r) {
			return nil
		}
	case *mobulav1.Query_ListNamedActors:
		n.ask(s, q, r, func(ctx context.Context) error { return n.listNames(ctx, s, k.ListNamedActors, r) })
		return nil
	case *mobulav1.Query_ServedModule:
		n.ask(s, q, r, func(context.Context) error { r.Error = n.putSchema(s.job, k.ServedModule); return nil })
		return nil
	default:
		r.Error = &mobulav1.ErrorValue{
			Kind: mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, Message: fmt.Sprintf("this node does not know the query %T", q.GetKind()),
		}
	}
	n.send(s, mobulav1.FrameKind_FRAME_KIND_REPLY, r)
	return nil
}

// columnOf is the column with that number.
func columnOf(i int) resource.Column { return resource.Column(i) }

// questions are a session's queries that take time.
type questions struct {
	underWay int
	waiting  []*question // in the order in which they came
	bytes    int         // of those that wait
}

// question is one of them.
type question struct {
	size  int
	reply *mobulav1.Reply
	find  func(context.Context) error // fills the reply in
}

// ask answers a query aside, now or in its turn.
func (n *Node) ask(s *session, q *mobulav1.Query, r *mobulav1.Reply, find func(context.Context) error) {
	x, all := &question{size: q.SizeVT() + 512, reply: r, find: find}, &s.queries
	switch {
	case all.underWay < queriesMax:
		all.underWay++
		n.aside(func() {
			for x != nil {
				x = n.answer(s, x)
			}
		})
	case all.bytes+x.size > queriesBytes:
		r.Error = &mobulav1.ErrorValue{
			Kind: mobulav1.ErrorKind_ERROR_KIND_QUEUE_FULL, Message: fmt.Sprintf("%d queries of this process wait for an answer", len(all.waiting)+all.underWay),
			Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED, Hint: "wait for some of them before more are asked",
		}
		n.send(s, mobulav1.FrameKind_FRAME_KIND_REPLY, r)
	default:
		all.waiting, all.bytes = append(all.waiting, x), all.bytes+x.size
	}
}

// answer answers a query and returns the session's next one, or nil.
func (n *Node) answer(s *session, x *question) (next *question) {
	ctx, cancel := context.WithTimeout(n.ctx, n.limits.answer)
	defer cancel()
	r, err := x.reply, x.find(ctx)
	n.locked(func() {
		switch {
		case err == nil || r.GetError() != nil:
		case ctx.Err() != nil:
			r.Error = n.unanswered()
		default:
			r.Error = &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, Message: "control plane: " + status.Convert(err).Message()}
		}
		if r.SizeVT() > wire.MaxPayload {
			r = &mobulav1.Reply{Id: r.GetId(), Error: &mobulav1.ErrorValue{
				Kind: mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, Message: "the answer is longer than 1 MiB", Hint: "ask for less: a longer prefix, a shorter value",
			}}
		}
		n.send(s, mobulav1.FrameKind_FRAME_KIND_REPLY, r)
		all := &s.queries
		if len(all.waiting) == 0 || n.sessions[s.id] != s {
			all.underWay--
			return
		}
		next = all.waiting[0]
		all.waiting[0] = nil
		all.waiting, all.bytes = all.waiting[1:], all.bytes-next.size
	})
	return next
}

// keyValue does one access to the key-value table.
func (n *Node) keyValue(ctx context.Context, s *session, q *mobulav1.KeyValue, r *mobulav1.Reply) error {
	namespace := q.GetNamespace()
	if namespace == "" {
		namespace = s.job.namespace
	}
	key := &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_KEYS, Namespace: namespace, Name: q.GetKey()}
	put := &mobulav1.PutKey{Namespace: namespace, Key: q.GetKey(), Value: q.GetValue()}
	switch q.GetOp() {
	case mobulav1.KeyValue_OP_GET:
		resp, err := n.recorder.client.GetRecords(ctx, &mobulav1.GetRecordsRequest{Keys: []*mobulav1.RecordKey{key}})
		if err != nil {
			return err
		}
		r.Entries = appendEntry(nil, resp.GetRecords()[0])
		return nil
	case mobulav1.KeyValue_OP_LIST:
		return n.listKeys(ctx, key, r)
	case mobulav1.KeyValue_OP_PUT:
	case mobulav1.KeyValue_OP_PUT_IF_ABSENT:
		put.Condition = mobulav1.PutKey_CONDITION_ABSENT
	case mobulav1.KeyValue_OP_COMPARE_AND_SET:
		put.Condition, put.Version = mobulav1.PutKey_CONDITION_VERSION, q.GetVersion()
	case mobulav1.KeyValue_OP_DELETE:
		return n.applyOne(ctx, &mobulav1.Command{Kind: &mobulav1.Command_DeleteKey{DeleteKey: &mobulav1.DeleteKey{
			Namespace: namespace, Key: q.GetKey(), Version: q.GetVersion(),
		}}}, r)
	default:
		r.Error = &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, Message: "unknown operation on a key"}
		return nil
	}
	return n.applyOne(ctx, &mobulav1.Command{Kind: &mobulav1.Command_PutKey{PutKey: put}}, r)
}

// keysMax bounds a listing of keys.
const keysMax = 10_000

func (n *Node) listKeys(ctx context.Context, prefix *mobulav1.RecordKey, r *mobulav1.Reply) error {
	req := &mobulav1.ListRecordsRequest{Prefix: prefix, KeysOnly: true}
	for len(r.Entries) < keysMax {
		resp, err := n.recorder.client.ListRecords(ctx, req)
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

// applyOne has the recorder apply a command and waits for its result.
func (n *Node) applyOne(ctx context.Context, c *mobulav1.Command, r *mobulav1.Reply) error {
	type outcome struct {
		result *mobulav1.CommandResult
		failed *mobulav1.ErrorValue
	}
	ch := make(chan outcome, 1)
	n.mu.Lock()
	n.record(c, func(result *mobulav1.CommandResult, failed *mobulav1.ErrorValue) { ch <- outcome{result, failed} })
	n.mu.Unlock()
	select {
	case o := <-ch:
		switch {
		case o.failed != nil:
			r.Error = o.failed
		case o.result.GetCode() == mobulav1.ResultCode_RESULT_CODE_OK:
			r.Entries = []*mobulav1.KeyValueEntry{{Version: o.result.GetVersion()}}
		default:
			r.Error = &mobulav1.ErrorValue{Kind: kindOf(o.result.GetCode()), Message: o.result.GetMessage(), Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED}
		}
		return nil
	case <-ctx.Done():
		n.mu.Lock()
		defer n.mu.Unlock()
		r.Error = n.unanswered()
		return nil
	}
}

// kindOf is the error that a refusal of the control plane is.
func kindOf(c mobulav1.ResultCode) mobulav1.ErrorKind {
	switch c {
	case mobulav1.ResultCode_RESULT_CODE_NOT_FOUND:
		return mobulav1.ErrorKind_ERROR_KIND_NOT_FOUND
	case mobulav1.ResultCode_RESULT_CODE_ALREADY_EXISTS, mobulav1.ResultCode_RESULT_CODE_CONFLICT:
		return mobulav1.ErrorKind_ERROR_KIND_ALREADY_EXISTS
	case mobulav1.ResultCode_RESULT_CODE_LIMIT_EXCEEDED:
		return mobulav1.ErrorKind_ERROR_KIND_QUEUE_FULL
	default:
		return mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT
	}
}

// explain says why a task has not finished, and asks the node that has it for more.
func (n *Node) explain(ctx context.Context, s *session, q *mobulav1.ExplainTask, r *mobulav1.Reply) {
	oid, err := id.ObjectFromBytes(q.GetObjectId())
	if err != nil {
		r.Error = &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, Message: err.Error()}
		return
	}
	e := &explainer{n: n}
	n.locked(func() {
		o := n.lookup(s, oid)
		if o == nil {
			r.Error = unknownObject(oid)
			return
		}
		e.lines = []string{n.explainInFull(o)}
		if l := n.whoMakes(o); l != nil {
			e.leadsTo(0, l.node, oid[:])
		}
	})
	e.follow(ctx, 1)
	r.Text = strings.Join(e.lines, "\n")
}

package peers

import (
	"context"
	"errors"
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// sentQueries are the queries that this node has sent over a link and that have no reply yet.
type sentQueries struct {
	last    uint64                           // the id of the latest query
	waiting map[uint64]chan *mobulav1.Reply  // by id; closed if the link closes
	then    map[uint64]func(*mobulav1.Reply) // by id; see AskThen
}

// Ask sends a query over a link and waits for the reply. It sets the id of q.
func (ls *Links) Ask(ctx context.Context, l *kernel.Link, q *mobulav1.Query) (*mobulav1.Reply, error) {
	return ls.askIf(ctx, l, q, func() bool { return true })
}

// askIf is Ask, but fails unless wanted returns true. It calls wanted under the lock, in the event that sends the
// query.
func (ls *Links) askIf(
	ctx context.Context, l *kernel.Link, q *mobulav1.Query, wanted func() bool,
) (*mobulav1.Reply, error) {
	answer := make(chan *mobulav1.Reply, 1)
	queries := &transportOf(l).queries
	ls.Loop.Locked(func() {
		if l.Session == nil || !wanted() {
			close(answer)
			return
		}
		if queries.waiting == nil {
			queries.waiting = make(map[uint64]chan *mobulav1.Reply)
		}
		queries.last++
		q.Id = queries.last
		queries.waiting[q.GetId()] = answer
		ls.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_QUERY, q)
	})
	select {
	case r := <-answer:
		if r == nil {
			return nil, fmt.Errorf("%s was lost", l.Name())
		}
		return r, nil
	case <-ctx.Done():
		ls.Loop.Locked(func() { delete(queries.waiting, q.GetId()) })
		return nil, context.Cause(ctx)
	}
}

// AskThen is Ask without a time limit. It calls then under the lock, in the event that handles the reply.
func (ls *Links) AskThen(l *kernel.Link, q *mobulav1.Query, then func(*mobulav1.Reply)) error {
	queries := &transportOf(l).queries
	_, err := ls.askIf(ls.Ctx, l, q, func() bool {
		if queries.then == nil {
			queries.then = make(map[uint64]func(*mobulav1.Reply))
		}
		queries.then[queries.last+1] = then
		return true
	})
	return err
}

// OnReply passes a peer's reply to the goroutine that waits for it.
func (ls *Links) OnReply(s *kernel.Session, m *mobulav1.Reply) error {
	queries := &transportOf(s.Link).queries
	if then := queries.then[m.GetId()]; then != nil {
		delete(queries.then, m.GetId())
		then(m)
	}
	if answer := queries.waiting[m.GetId()]; answer != nil {
		delete(queries.waiting, m.GetId())
		answer <- m
	}
	return nil
}

// CallTimeout is how long Call waits for an answer. In a search, a node that does not answer keeps all that it may use.
const CallTimeout = 5 * time.Second // limits.md: orphanAnswer

// Call sends a request over a link, and waits for the answer for at most CallTimeout. An error in the reply is returned
// as an error. The caller must not hold the lock.
func (ls *Links) Call(ctx context.Context, l *kernel.Link, m *mobulav1.PeerRequest) (*mobulav1.PeerAnswer, error) {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	reply, err := ls.Ask(ctx, l, kernel.PeerQuery(m))
	if e := reply.GetError(); e != nil {
		return nil, errors.New(e.GetMessage())
	}
	return reply.GetPeer(), err
}

// Answers reports whether the peer of a link answers within some time. It asks for an actor that does not exist, which
// any node answers at once. The caller must not hold the lock.
func (ls *Links) Answers(l *kernel.Link, within time.Duration) bool {
	ctx, cancel := context.WithTimeout(ls.Ctx, within)
	defer cancel()
	return ls.answers(ctx, l)
}

// AwaitAnswer asks the same question, and returns when the peer has answered or the link has closed.
func (ls *Links) AwaitAnswer(l *kernel.Link) { ls.answers(ls.Ctx, l) }

func (ls *Links) answers(ctx context.Context, l *kernel.Link) bool {
	_, err := ls.Ask(ctx, l, &mobulav1.Query{Kind: &mobulav1.Query_LocateActor{LocateActor: make([]byte, id.TaskSize)}})
	return err == nil
}

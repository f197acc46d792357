package checkpointfiles

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// silenceMax is how long a node may take to answer before the next node is asked for a copy.
const silenceMax = time.Second

// errRefused is wrapped by the error of a node that has answered, but has not copied a file.
var errRefused = errors.New("it has not copied the file")

// sender asks other nodes to copy the files of this node. It has no state, and runs without the lock.
type sender struct {
	*kernel.Shared
	peers  *peers.Links
	others *nodeLister
}

// secure repeats a request until enough nodes have the file, and returns their ids. If the servers are not nodes,
// fallback chooses the nodes.
func (sd *sender) secure(
	ctx context.Context, seed []byte, request *mobulav1.PeerRequest,
	fallback func([]*mobulav1.NodeRecord) ([][]byte, error),
) (places [][]byte, err error) {
	for retry := backoff.New(kernel.RecordRetry, kernel.RecordRetryMax); ; {
		others, err := sd.others.list(ctx, seed)
		switch {
		case err != nil:
		case others.hasServers:
			servers := others.serversAnd(nil)
			places, err = askAtOnce(ctx, servers, copiesNeeded(&sd.Config, len(servers)), sd.Limits.Answer,
				func(ctx context.Context, n *mobulav1.NodeRecord) error { return sd.ask(ctx, n, request) })
		default:
			places, err = fallback(others.all)
		}
		if err == nil || !retry.Wait(ctx) {
			return places, err
		}
	}
}

// askAtOnce asks all servers at the same time, and returns as soon as enough of them have succeeded. A server that
// fails is asked again until the timeout.
func askAtOnce(
	ctx context.Context, servers []*mobulav1.NodeRecord, needed int, timeout time.Duration,
	ask func(context.Context, *mobulav1.NodeRecord) error,
) (places [][]byte, err error) {
	if len(servers) < needed {
		return nil, errors.New("no server is running as a node")
	}
	type result struct {
		server []byte
		err    error
	}
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	results := make(chan result, len(servers))
	for _, n := range servers {
		asking.Go(func() {
			err := ask(ctx, n)
			for retry := backoff.New(kernel.RecordRetry, kernel.RecordRetryMax); err != nil && retry.Wait(ctx); {
				if again := ask(ctx, n); again == nil || ctx.Err() == nil { // The timeout would hide the cause.
					err = again
				}
			}
			results <- result{n.GetRef().GetNodeId(), err}
		})
	}
	for left := len(servers); len(places) < needed; left-- {
		if left == 0 {
			return nil, fmt.Errorf("%d more servers must have the file, but %w", needed-len(places), err)
		}
		if r := <-results; r.err == nil {
			places = append(places, r.server)
		} else if !errors.Is(err, errRefused) {
			err = r.err
		}
	}
	return places, nil
}

// askInTurn asks nodes one after the other, and returns the id of the first that has copied a file. It returns nothing
// if there is no node that will stay.
func (sd *sender) askInTurn(
	ctx context.Context, nodes []*mobulav1.NodeRecord, request *mobulav1.PeerRequest,
) (places [][]byte, err error) {
	for _, n := range nodes {
		if n.GetStatus() != mobulav1.NodeStatus_NODE_STATUS_ALIVE {
			continue
		}
		if !sd.answers(ctx, n) {
			err = fmt.Errorf("node %x does not answer", n.GetRef().GetNodeId())
		} else if err = sd.ask(ctx, n, request); err == nil {
			return [][]byte{n.GetRef().GetNodeId()}, nil
		}
	}
	return nil, err
}

// answers reports whether a node answers quickly. A silent node is passed over, although a copy may take long.
func (sd *sender) answers(ctx context.Context, n *mobulav1.NodeRecord) bool {
	ctx, cancel := context.WithTimeout(ctx, silenceMax)
	defer cancel()
	l, err := sd.link(ctx, n)
	return err == nil && sd.peers.Answers(l, silenceMax)
}

func (sd *sender) link(ctx context.Context, n *mobulav1.NodeRecord) (*kernel.Link, error) {
	address := n.GetAddress()
	return sd.peers.LinkForCalls(ctx, sd.peers.NodeLinks(), id.Node(n.GetRef().GetNodeId()), &address)
}

// ask asks one node to copy a file, and waits until the copy is on that node's disk.
func (sd *sender) ask(ctx context.Context, n *mobulav1.NodeRecord, request *mobulav1.PeerRequest) error {
	ctx, cancel := context.WithTimeout(ctx, sd.Limits.Answer)
	defer cancel()
	var r *mobulav1.Reply
	l, err := sd.link(ctx, n)
	if err == nil {
		r, err = sd.peers.Ask(ctx, l, kernel.PeerQuery(request))
	}
	switch {
	case err != nil:
		return fmt.Errorf("node %x does not answer: %w", n.GetRef().GetNodeId(), err)
	case r.GetError() != nil:
		return fmt.Errorf("node %x says that %w: %s", n.GetRef().GetNodeId(), errRefused, r.GetError().GetMessage())
	}
	return nil
}

// answerCopy runs receive in the background, and then replies to a request for a copy. It needs the lock.
func answerCopy(
	queries *kernel.QueryServer, s *kernel.Session, q *mobulav1.Query, r *mobulav1.Reply,
	receive func(ctx context.Context, from id.Node) error,
) {
	from := s.Link.Node
	queries.AnswerLater(s, q, r, func(ctx context.Context) error {
		if err := receive(ctx, from); err != nil {
			r.Error = &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, Message: err.Error()}
		}
		return nil
	})
}

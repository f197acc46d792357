package stateapi

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/logdir"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

// deadNodesHintMax is how many nodes deadNodesHint names.
const deadNodesHintMax = 3

// ListLogs implements mobulav1.NodeServiceServer.
func (s *Server) ListLogs(ctx context.Context, r *mobulav1.ListLogsRequest) (*mobulav1.ListLogsResponse, error) {
	n, err := s.attachedWithLogs()
	if err != nil {
		return nil, err
	}
	resp := new(mobulav1.ListLogsResponse)
	if node := r.GetNodeId(); !matches(node, n.ID[:]) {
		err := n.Peers.askOne(ctx, node, func(ctx context.Context, p *peer) (err error) {
			resp, err = p.ListLogs(ctx, &mobulav1.ListLogsRequest{Glob: r.GetGlob()})
			return err
		})
		if err != nil {
			return nil, n.withDeadNodesHint(ctx, err)
		}
		return resp, nil
	}
	if err := checkText("glob", r.GetGlob()); err != nil {
		return nil, err
	}
	found, err := n.Logs.List(r.GetGlob())
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	for _, f := range found {
		resp.Files = append(resp.Files, &mobulav1.LogFile{
			Name:           f.Name,
			SizeBytes:      uint64(f.Size),
			ModifiedUnixNs: f.Modified.UnixNano(),
			Live:           f.Live,
			Kind:           n.Source.LogKind(f.Name),
			NodeId:         bytes.Clone(n.ID[:]),
		})
	}
	if r.GetScope() == scopeCluster && len(r.GetNodeId()) == 0 {
		n.addPeerLogs(ctx, resp, r.GetGlob())
	}
	return resp, nil
}

// ReadLog implements mobulav1.NodeServiceServer.
func (s *Server) ReadLog(ctx context.Context, r *mobulav1.ReadLogRequest) (*mobulav1.ReadLogResponse, error) {
	n, err := s.attachedWithLogs()
	if err != nil {
		return nil, err
	}
	q := proto.CloneOf(r)
	q.Scope, q.NodeId = scopeShare, nil
	if node := r.GetNodeId(); !matches(node, n.ID[:]) {
		var page *mobulav1.ReadLogResponse
		err := n.Peers.askOne(ctx, node, func(ctx context.Context, p *peer) (err error) {
			page, err = p.ReadLog(ctx, q)
			return err
		})
		return page, n.withDeadNodesHint(ctx, err)
	}
	page, err := n.readLog(r)
	if r.GetScope() == scopeCluster && len(r.GetNodeId()) == 0 && logIsElsewhere(err) {
		return n.readPeerLog(ctx, q, err)
	}
	if err == nil {
		page.NodeId = bytes.Clone(n.ID[:])
	}
	return page, err
}

// attachedWithLogs returns the node, or an error if it keeps no logs.
func (s *Server) attachedWithLogs() (*Node, error) {
	n, err := s.attached()
	if err == nil && n.Logs == nil {
		return nil, status.Error(codes.FailedPrecondition,
			"this node keeps no logs: it runs inside a program's unit test")
	}
	return n, err
}

// readLog reads a page of one of this node's logs.
func (n *Node) readLog(r *mobulav1.ReadLogRequest) (*mobulav1.ReadLogResponse, error) {
	name, alive, err := n.logName(r)
	if code := status.Code(err); r.GetPid() != 0 && len(r.GetTaskId()) > 0 &&
		(code == codes.NotFound || code == codes.FailedPrecondition) {
		task := r.GetTaskId()
		r = proto.CloneOf(r)
		r.TaskId = nil
		name, alive, err = n.logName(r)
		if code == codes.NotFound { // Otherwise the task's lines cannot be told from the other lines of its process.
			r.TaskId = task
		}
	}
	if err != nil {
		return nil, err
	}
	q := logdir.Query{Name: name, From: r.GetOffset(), Inside: r.GetInside(), Tail: -1}
	if r.Tail != nil {
		q.Tail = int(r.GetTail())
	}
	if len(r.GetTaskId()) > 0 {
		q.Task = id.Task(r.GetTaskId()).String()
	}
	page, err := n.Logs.Read(q)
	switch {
	case errors.Is(err, logdir.ErrNotFound) && r.GetName() == "": // the worker has printed nothing
		return &mobulav1.ReadLogResponse{Name: name, End: true, Live: alive}, nil
	case errors.Is(err, logdir.ErrNotFound):
		return nil, status.Errorf(codes.NotFound, "the node has no log %q", name)
	case err != nil:
		return nil, status.Error(codes.Internal, err.Error())
	}
	return &mobulav1.ReadLogResponse{
		Name:       name,
		Data:       page.Data,
		NextOffset: page.Next,
		Inside:     page.Inside,
		LostBytes:  page.Lost,
		End:        page.End,
		Live:       page.Live,
	}, nil
}

// logName validates a request. It returns the name of the log that the request selects, and whether the log's worker is
// alive.
func (n *Node) logName(r *mobulav1.ReadLogRequest) (name string, alive bool, err error) {
	selectors := 0
	for _, set := range []bool{
		r.GetName() != "", len(r.GetWorkerId()) > 0, len(r.GetActorId()) > 0, len(r.GetTaskId()) > 0, r.GetPid() != 0,
	} {
		if set {
			selectors++
		}
	}
	if selectors != 1 && (selectors != 2 || r.GetName() == "" && r.GetPid() == 0 || len(r.GetTaskId()) == 0) {
		return "", false, status.Error(codes.InvalidArgument,
			"no log was selected: give one of a file name, a worker, an actor, a task or a pid")
	}
	err = cmp.Or(checkID("worker", r.GetWorkerId(), len(id.Worker{})), checkID("actor", r.GetActorId(), id.TaskSize),
		checkID("task", r.GetTaskId(), id.TaskSize))
	if err != nil {
		return "", false, err
	}
	if r.GetName() != "" {
		return r.GetName(), false, checkText("name", r.GetName())
	}
	stream := workerpool.Stdout
	if r.GetStream() == mobulav1.LogStream_LOG_STREAM_ERR {
		stream = workerpool.Stderr
	}
	if name, alive, err = n.Source.WorkerLog(r, stream); name == "" && err == nil {
		name, err = n.forgottenWorkerLog(r, stream)
	}
	return name, alive, err
}

// forgottenWorkerLog finds the newest log file of a worker that the node no longer remembers.
func (n *Node) forgottenWorkerLog(r *mobulav1.ReadLogRequest, stream workerpool.Stream) (string, error) {
	pattern, what := fmt.Sprintf("*-%d.%v", r.GetPid(), stream), fmt.Sprintf("process %d", r.GetPid())
	if b := r.GetWorkerId(); len(b) > 0 {
		pattern, what = fmt.Sprintf("*-%v-*.%v", id.Worker(b), stream), fmt.Sprintf("worker %v", id.Worker(b))
	}
	found, err := n.Logs.List(pattern)
	if err != nil {
		return "", status.Error(codes.Internal, err.Error())
	}
	if len(found) == 0 {
		return "", status.Errorf(codes.NotFound, "the node knows no %s, and has no log of it", what)
	}
	return slices.MaxFunc(found, func(a, b *logdir.Info) int { return a.Modified.Compare(b.Modified) }).Name, nil
}

// addPeerLogs adds the log files of the peers to a response.
func (n *Node) addPeerLogs(ctx context.Context, resp *mobulav1.ListLogsResponse, glob string) {
	var mu sync.Mutex
	resp.Coverage = n.Peers.askAll(ctx, func(ctx context.Context, p *peer) error {
		share, err := p.ListLogs(ctx, &mobulav1.ListLogsRequest{Glob: glob})
		mu.Lock()
		defer mu.Unlock()
		resp.Files = firstRows(limitMax, append(resp.Files, share.GetFiles()...), func(a, b *mobulav1.LogFile) int {
			return cmp.Or(strings.Compare(a.GetName(), b.GetName()), bytes.Compare(a.GetNodeId(), b.GetNodeId()))
		})
		return err
	})
}

// logIsElsewhere reports whether an error means that a node lacks a log that another node may have.
func logIsElsewhere(err error) bool {
	return status.Code(err) == codes.NotFound || status.Code(err) == codes.FailedPrecondition
}

// readPeerLog asks all peers for a log that this node lacks. notFound is this node's error, which is returned if no
// peer has a better answer.
func (n *Node) readPeerLog(
	ctx context.Context, q *mobulav1.ReadLogRequest, notFound error,
) (*mobulav1.ReadLogResponse, error) {
	var mu sync.Mutex
	var found *mobulav1.ReadLogResponse
	coverage := n.Peers.askAll(ctx, func(ctx context.Context, p *peer) error {
		page, err := p.ReadLog(ctx, q)
		mu.Lock()
		defer mu.Unlock()
		switch {
		case err == nil:
			found = page
		case !logIsElsewhere(err):
			return err
		case status.Code(notFound) == codes.NotFound:
			notFound = err // the peer's error may be more specific
		}
		return nil
	})
	if found == nil {
		return nil, status.Error(status.Code(notFound),
			status.Convert(notFound).Message()+missingNodesText(coverage)+n.deadNodesHint(ctx))
	}
	return found, nil
}

// withDeadNodesHint appends deadNodesHint to a NOT_FOUND error.
func (n *Node) withDeadNodesHint(ctx context.Context, err error) error {
	if status.Code(err) != codes.NotFound {
		return err
	}
	return status.Error(codes.NotFound, status.Convert(err).Message()+n.deadNodesHint(ctx))
}

// deadNodesHint returns a line that names the most recently dead nodes, whose logs no live node has. It returns "" if
// there are none.
func (n *Node) deadNodesHint(ctx context.Context) string {
	var dead []*mobulav1.NodeRecord
	err := n.Recorder.List(ctx, &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NODES},
		nil, func(records []*mobulav1.Record) {
			for _, r := range records {
				if r.GetNode().GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DEAD {
					dead = append(dead, r.GetNode())
				}
			}
		})
	if err != nil || len(dead) == 0 {
		return "" // the caller's error matters more than this one
	}
	slices.SortFunc(dead, func(a, b *mobulav1.NodeRecord) int {
		return cmp.Compare(b.GetEndedUnixNs(), a.GetEndedUnixNs())
	})
	text := "\nLogs of nodes that have stopped are on their machines, in their directories:"
	for i, r := range dead {
		if i == deadNodesHintMax {
			return fmt.Sprintf("%s and %d more", text, len(dead)-i)
		}
		text += fmt.Sprintf(" node %x on %s,", r.GetRef().GetNodeId(), r.GetHostname())
	}
	return strings.TrimSuffix(text, ",")
}

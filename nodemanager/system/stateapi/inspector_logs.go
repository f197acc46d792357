package stateapi

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/logdir"
)

const (
	// logTextBytes is the size of the text at which an answer is full.
	logTextBytes = 1 << 20
	// cursorEntrySize is the length of a node's id and a time.
	cursorEntrySize = 16 + 8
)

// logCursor has, for each node, the time up to which its lines have been returned. Each time is on its own node's
// clock, so no line is lost or repeated if the clocks differ.
type logCursor map[id.Node]int64

func parseCursor(b []byte) (logCursor, error) {
	if len(b)%cursorEntrySize != 0 || len(b) > limitMax*cursorEntrySize {
		return nil, status.Errorf(codes.InvalidArgument,
			"the cursor of %d bytes is not valid: pass the cursor of the previous answer", len(b))
	}
	c := make(logCursor)
	for e := range slices.Chunk(b, cursorEntrySize) {
		c[id.Node(e)] = int64(binary.BigEndian.Uint64(e[16:]) & math.MaxInt64)
	}
	return c, nil
}

func (c logCursor) encode() []byte {
	var b []byte
	for node, at := range c {
		b = binary.BigEndian.AppendUint64(append(b, node[:]...), uint64(at))
	}
	return b
}

// SearchLogs implements mobulav1.InspectServiceServer.
func (in *Inspector) SearchLogs(
	ctx context.Context, r *mobulav1.SearchLogsRequest,
) (*mobulav1.SearchLogsResponse, error) {
	n, err := in.server.attachedWithLogs()
	limit, badLimit := checkLimit(r.GetLimit())
	cursor, badCursor := parseCursor(r.GetCursor())
	err = cmp.Or(err, badLimit, badCursor, checkText("text", r.GetText()), checkSelection(r))
	if err != nil {
		return nil, err
	}
	began := time.Now().UnixNano()
	parts, coverage, err := collect(ctx, n, fanOut{local: r.GetLocal(), node: r.GetNodeId()},
		func() (*mobulav1.SearchLogsResponse, error) { return n.searchLogs(ctx, r, cursor[n.ID], limit) },
		func(ctx context.Context, p *peer) (*mobulav1.SearchLogsResponse, error) {
			q := proto.CloneOf(r)
			q.Local, q.Cursor = true, logCursor{p.id: cursor[p.id]}.encode()
			return p.inspect.SearchLogs(ctx, q)
		})
	if err != nil {
		return nil, err
	}
	resp := mergeLines(parts, cursor, limit, r.GetTail())
	for _, m := range coverage.GetMissing() {
		if node, err := id.FromBytes[id.Node](m.GetNodeId()); err == nil && r.GetTail() && cursor[node] == 0 {
			cursor[node] = began // Otherwise a follower would get that node's whole log when it answers again.
		}
	}
	resp.Cursor, resp.Coverage = cursor.encode(), coverage
	return resp, nil
}

// selection is a request that selects workers.
type selection interface {
	GetJobId() []byte
	GetNodeId() []byte
	GetWorkerId() []byte
	GetActorId() []byte
	GetTaskId() []byte
	GetFunction() string
}

func checkSelection(r selection) error {
	return cmp.Or(checkJob(r.GetJobId()), checkID("node", r.GetNodeId(), len(id.Node{})),
		checkID("worker", r.GetWorkerId(), len(id.Worker{})),
		checkID("actor", r.GetActorId(), id.TaskSize), checkID("task", r.GetTaskId(), id.TaskSize),
		checkText("function", r.GetFunction()))
}

// mergeLines merges the answers of the nodes, and advances the cursor past the lines that it returns.
func mergeLines(
	parts []part[*mobulav1.SearchLogsResponse], cursor logCursor, limit int, tail bool,
) *mobulav1.SearchLogsResponse {
	resp := new(mobulav1.SearchLogsResponse)
	complete := int64(math.MaxInt64) // All nodes have returned their lines up to this time.
	for _, p := range parts {
		through, _ := parseCursor(p.answer.GetCursor()) // A node without a valid cursor keeps its old one.
		cursor[p.node] = max(cursor[p.node], through[p.node])
		if resp.Lines = append(resp.Lines, p.answer.GetLines()...); p.answer.GetMore() {
			resp.More, complete = true, min(complete, cursor[p.node])
		}
	}
	slices.SortFunc(resp.Lines, func(a, b *mobulav1.LogLine) int { return cmp.Compare(a.GetUnixNs(), b.GetUnixNs()) })
	if tail {
		slices.Reverse(resp.Lines)
	}
	kept, size := 0, 0
	for ; kept < min(limit, len(resp.Lines)) && size < logTextBytes &&
		(tail || resp.Lines[kept].GetUnixNs() <= complete); kept++ {
		size += len(resp.Lines[kept].GetText())
	}
	for _, l := range resp.Lines[kept:] {
		resp.More = true
		if node, err := id.FromBytes[id.Node](l.GetNodeId()); err == nil && !tail {
			cursor[node] = min(cursor[node], l.GetUnixNs()-1)
		}
	}
	if resp.Lines = resp.Lines[:kept]; tail {
		slices.Reverse(resp.Lines)
	}
	return resp
}

// searchLogs searches this node's logs for lines after a time.
func (n *Node) searchLogs(
	ctx context.Context, r *mobulav1.SearchLogsRequest, after int64, limit int,
) (*mobulav1.SearchLogsResponse, error) {
	var hosts map[id.Worker]int64
	if len(r.GetActorId()) > 0 {
		hosts = n.Inspect.ActorWorkers(id.Actor(r.GetActorId()))
	}
	found, err := n.Logs.Search(ctx, logdir.Search{
		Log: func(name string) (int64, bool) {
			w, _, stream := parseLogName(name)
			since, isHost := hosts[w]
			return since, stream != 0 && cmp.Or(r.GetStream(), stream) == stream && matches(r.GetWorkerId(), w[:]) &&
				(len(r.GetActorId()) == 0 || isHost)
		},
		Job:    hex.EncodeToString(r.GetJobId()),
		Task:   hex.EncodeToString(r.GetTaskId()),
		Text:   r.GetText(),
		Source: sourceOf(r.GetFunction()),
		After:  after,
		Newest: r.GetTail(),
		Lines:  limit,
		Bytes:  logTextBytes,
	})
	if err != nil {
		return nil, status.FromContextError(err).Err()
	}
	resp := &mobulav1.SearchLogsResponse{More: found.More, Cursor: logCursor{n.ID: found.Through}.encode()}
	for _, l := range found.Lines {
		w, pid, stream := parseLogName(l.Log)
		line := &mobulav1.LogLine{
			UnixNs:   l.Time,
			Text:     validText(l.Text),
			Function: validText(l.Source),
			Stream:   stream,
			NodeId:   n.ID[:],
			WorkerId: w[:],
			Pid:      pid,
		}
		line.JobId, _ = hex.DecodeString(l.Job) // The node has written both ids.
		line.TaskId, _ = hex.DecodeString(l.Task)
		resp.Lines = append(resp.Lines, line)
	}
	return resp, nil
}

// sourceOf returns the test for the name by which a worker attributes the output of a function. A method prints under
// the name of its class.
func sourceOf(function string) func(string) bool {
	name := shortName(function)
	class := shortName(strings.TrimSuffix(function, "."+name))
	return func(source string) bool { return strings.Contains(source, name) || source == class }
}

// shortName returns the last part of a function's name. Workers attribute their output, and name their frames, without
// the module.
func shortName(function string) string { return function[strings.LastIndexByte(function, '.')+1:] }

// validText makes a text fit for a protobuf string.
func validText(text string) string { return strings.ToValidUTF8(text, "\uFFFD") }

// parseLogName parses a name of workerpool.LogName. The stream is not set for any other name.
func parseLogName(name string) (w id.Worker, pid int32, stream mobulav1.LogStream) {
	_, rest, _ := strings.Cut(name, "-")
	worker, rest, _ := strings.Cut(rest, "-")
	number, suffix, _ := strings.Cut(rest, ".")
	w, badWorker := id.Parse[id.Worker](worker)
	process, badPID := strconv.ParseInt(number, 10, 32)
	switch {
	case badWorker != nil || badPID != nil:
	case suffix == "out":
		stream = mobulav1.LogStream_LOG_STREAM_OUT
	case suffix == "err":
		stream = mobulav1.LogStream_LOG_STREAM_ERR
	}
	return w, int32(process), stream
}

package rayapi

import (
	"context"
	"math"
	"net/http"
	"net/netip"
	"net/url"
	"regexp"
	"strings"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

const (
	// DefaultLines is how many lines from the end of a log are sent, unless the request says otherwise. A node goes
	// back at most tailMax lines.
	DefaultLines, tailMax = 1000, 1_000_000
	// A followed log is read again after defaultInterval, unless the request asks for another time within the bounds.
	defaultInterval, shortestInterval, longestInterval = 200 * time.Millisecond, 50 * time.Millisecond, time.Minute
	// sendTimeout is how long a client may take to read one part of a log.
	sendTimeout = 30 * time.Second // limits.md: logReaderStall
)

var ansiSequence = regexp.MustCompile(`\x1b\[[\x30-\x3f]*[\x20-\x2f]*[\x40-\x7e]`)

// findNode returns the id of the node that the parameters name, or nil if they name none.
func (s *state) findNode(ctx context.Context, p *parameters) ([]byte, error) {
	id, ip := p.id("node_id"), p.Get("node_ip")
	if p.err != nil || id != nil || ip == "" {
		return id, p.err
	}
	own, err := s.node.GetStatus(ctx, &mobulav1.GetStatusRequest{})
	if err != nil {
		return nil, err
	}
	if parsed, _ := netip.ParseAddr(ip); ip == addressOf(own.GetNode().GetRecord()) || ip == "localhost" ||
		parsed == netip.AddrFrom4([4]byte{127, 0, 0, 1}) {
		return own.GetNode().GetRecord().GetRef().GetNodeId(), nil
	}
	found, err := s.node.ListNodes(ctx, &mobulav1.ListNodesRequest{Limit: LimitMax})
	if err != nil {
		return nil, err
	}
	for _, n := range found.GetNodes() {
		if isAlive(n.GetRecord()) && addressOf(n.GetRecord()) == ip {
			return n.GetRecord().GetRef().GetNodeId(), nil
		}
	}
	return nil, errorf(http.StatusNotFound, "No live node has the address %.80q.", ip)
}

// listLogs sends the names of a node's log files by their kinds.
func (s *state) listLogs(w http.ResponseWriter, r *http.Request) {
	p := &parameters{Values: r.URL.Query()}
	ctx, cancel := context.WithTimeout(r.Context(), p.timeout())
	defer cancel()
	node, err := s.findNode(ctx, p)
	if err != nil {
		respond(w, nil, err)
		return
	}
	found, err := s.node.ListLogs(ctx, &mobulav1.ListLogsRequest{Glob: p.Get("glob"), NodeId: node})
	kinds := make(map[string][]string)
	for _, f := range found.GetFiles() {
		kinds[f.GetKind()] = append(kinds[f.GetKind()], f.GetName())
	}
	respond(w, kinds, err)
}

// logSender sends one log. The bytes are those that the process wrote, and need not be UTF-8.
type logSender struct {
	*state
	w                 http.ResponseWriter
	follow, plain     bool
	lines             int // from the end; -1 for all
	timeout, interval time.Duration
	started           bool // whether the status has been sent
}

func (s *state) sendLog(w http.ResponseWriter, r *http.Request, follow bool) {
	select {
	case s.logReaders <- struct{}{}:
		defer func() { <-s.logReaders }()
	default:
		respondPlain(w, errorf(http.StatusTooManyRequests, "The node is already sending %d logs.", logReadersMax))
		return
	}
	p := &parameters{Values: r.URL.Query()}
	sender := &logSender{
		state:    s,
		w:        w,
		follow:   follow,
		plain:    p.boolean("filter_ansi_code"),
		lines:    p.integer("lines", DefaultLines, -1, math.MaxInt32),
		timeout:  p.timeout(),
		interval: max(shortestInterval, p.seconds("interval", defaultInterval, longestInterval)),
	}
	var err error
	if p.Get("submission_id") != "" {
		err = sender.sendSubmission(r, p)
	} else {
		err = sender.sendFile(r.Context(), p)
	}
	switch {
	case err != nil && !sender.started:
		respondPlain(w, err)
	case err != nil:
		// The server breaks the connection, so that the client cannot take a part for the whole log.
		panic(http.ErrAbortHandler)
	}
}

func (s *logSender) write(data []byte) error {
	control := http.NewResponseController(s.w)
	_ = control.SetWriteDeadline(time.Now().Add(sendTimeout)) // A request within the process has no deadlines.
	if !s.started {
		s.w.Header().Set("Content-Type", "text/plain")
		s.started = true
	}
	if s.plain {
		data = ansiSequence.ReplaceAll(data, nil)
	}
	if _, err := s.w.Write(data); err != nil {
		return err
	}
	return control.Flush()
}

func (s *logSender) sendSubmission(r *http.Request, p *parameters) error {
	if s.follow {
		p.fail(`The log of a submission is followed with "ray job logs --follow".`)
	}
	if p.err != nil {
		return p.err
	}
	var answer struct {
		Logs string `json:"logs"`
	}
	if err := s.askJobs(r.Context(), r, "/api/jobs/"+url.PathEscape(p.Get("submission_id"))+"/logs",
		&answer); err != nil {
		return err
	}
	lines := strings.SplitAfter(answer.Logs, "\n")
	if lines[len(lines)-1] == "" {
		lines = lines[:len(lines)-1]
	}
	if s.lines >= 0 {
		lines = lines[max(0, len(lines)-s.lines):]
	}
	return s.write([]byte(strings.Join(lines, "")))
}

// firstRequest returns the request for the first part of the log that the parameters name.
func (s *logSender) firstRequest(ctx context.Context, p *parameters) (*mobulav1.ReadLogRequest, error) {
	request := &mobulav1.ReadLogRequest{Scope: cluster}
	switch suffix := p.Get("suffix"); suffix {
	case "", "out":
	case "err":
		request.Stream = mobulav1.LogStream_LOG_STREAM_ERR
	default:
		p.fail("suffix is %.40q, but must be out or err.", suffix)
	}
	switch {
	case p.Get("actor_id") != "":
		request.ActorId = p.id("actor_id")
	case p.Get("task_id") != "":
		request.TaskId = p.id("task_id")
	case p.Get("filename") != "":
		request.Name = p.Get("filename")
	case p.Has("pid"):
		request.Pid = int32(p.integer("pid", 0, 1, math.MaxInt32))
	default:
		p.fail("A log needs one of filename, actor_id, task_id, pid and submission_id.")
	}
	if s.lines >= 0 {
		request.Tail = new(uint32(min(s.lines, tailMax)))
	}
	attempt := p.integer("attempt_number", 0, 0, math.MaxInt32)
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	var err error
	if request.NodeId, err = s.findNode(ctx, p); err != nil || attempt == 0 || request.TaskId == nil {
		return request, err
	}
	found, err := s.node.ListTasks(ctx, &mobulav1.ListTasksRequest{TaskId: request.TaskId, Scope: cluster})
	if tasks := found.GetTasks(); len(tasks) > 0 && int(tasks[0].GetAttempt()) != attempt+1 {
		return nil, errorf(http.StatusNotFound,
			"Only the output of the task's latest attempt is known, not that of attempt %d.", attempt)
	}
	return request, err
}

func (s *logSender) sendFile(ctx context.Context, p *parameters) error {
	request, err := s.firstRequest(ctx, p)
	if err != nil {
		return err
	}
	for {
		part, err := s.read(ctx, request)
		if err != nil {
			return err
		}
		if err := s.write(part.GetData()); err != nil || part.GetEnd() && (!s.follow || !part.GetLive()) {
			return err
		}
		// Otherwise nothing has been printed, and there is no file yet.
		if request.NodeId = part.GetNodeId(); part.GetNextOffset() > 0 {
			request = &mobulav1.ReadLogRequest{
				Name:   part.GetName(),
				Offset: part.GetNextOffset(),
				Inside: part.GetInside(),
				TaskId: request.GetTaskId(),
				NodeId: part.GetNodeId(),
			}
		} else {
			request.Tail = nil // All that follows is new.
		}
		if part.GetEnd() {
			select {
			case <-time.After(s.interval):
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
}

func (s *logSender) read(ctx context.Context, request *mobulav1.ReadLogRequest) (*mobulav1.ReadLogResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	return s.node.ReadLog(ctx, request)
}

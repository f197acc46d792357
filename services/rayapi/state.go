package rayapi

import (
	"context"
	"fmt"
	"net/http"
	"strconv"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/internal/listlimit"
	"github.com/mobula-dev/mobula/internal/timeline"
)

const (
	// scansMax limits the lists and summaries that are computed at a time. Further requests wait, at most until their
	// timeout.
	scansMax = 4
	// logReadersMax limits the logs that are sent at a time. Further requests are refused.
	logReadersMax = 256 // limits.md: logReaders
)

// state serves the routes below /api/v0.
type state struct {
	node       mobulav1.NodeServiceClient
	port       http.Handler // has the Jobs API; nil outside a node
	scans      chan struct{}
	logReaders chan struct{}
}

// OpenState starts the state routes. It implements httproute.Open.
func OpenState(host httproute.Host) (httproute.Service, error) {
	return newState(mobulav1.NewNodeServiceClient(host.Conn), host.Routes), nil
}

func newState(node mobulav1.NodeServiceClient, port http.Handler) *state {
	return &state{
		node: node, port: port, scans: make(chan struct{}, scansMax), logReaders: make(chan struct{}, logReadersMax),
	}
}

// Routes implements httproute.Service.
func (s *state) Routes() []httproute.Route {
	var routes []httproute.Route
	add := func(path string, h http.HandlerFunc) {
		routes = append(routes, httproute.Route{Pattern: "GET /api/v0/" + path, Role: httproute.Read, Handler: h})
	}
	for _, resource := range Resources() {
		add(resource.Name, func(w http.ResponseWriter, r *http.Request) {
			answer, err := s.list(r, resource)
			respond(w, answer, err)
		})
	}
	for _, kind := range summaryKinds() {
		add(kind.resource.Name+"/summarize", func(w http.ResponseWriter, r *http.Request) {
			answer, err := s.summarize(r, kind)
			respond(w, answer, err)
		})
	}
	add("tasks/timeline", s.timeline)
	add("logs", s.listLogs)
	add("logs/file", func(w http.ResponseWriter, r *http.Request) { s.sendLog(w, r, false) })
	add("logs/stream", func(w http.ResponseWriter, r *http.Request) { s.sendLog(w, r, true) })
	return routes
}

// Close implements httproute.Service.
func (*state) Close() error { return nil }

// scan runs a scan when it is its turn. The turn ends before the answer is sent, so a client that never reads delays
// nobody.
func (s *state) scan(p *parameters, l *listing, scan func(context.Context, *listing) error) error {
	ctx, cancel := context.WithTimeout(l.request.Context(), p.timeout())
	defer cancel()
	if p.err != nil {
		return p.err
	}
	select {
	case s.scans <- struct{}{}:
		defer func() { <-s.scans }()
		return scan(ctx, l)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// highestLimit returns the highest limit that the variables of this process or of any node allow. It asks the nodes
// only if the request needs it.
func (s *state) highestLimit(ctx context.Context, p *parameters) int {
	highest := int(listlimit.FromEnvironment())
	if wanted, err := strconv.Atoi(p.Get("limit")); err != nil || wanted <= highest {
		return highest
	}
	ctx, cancel := context.WithTimeout(ctx, p.timeout())
	defer cancel()
	// If the call fails, the limit of this process applies.
	found, _ := s.node.ListNodes(ctx, &mobulav1.ListNodesRequest{Limit: LimitMax, Scope: cluster, WithoutClocks: true})
	for _, node := range found.GetNodes() {
		highest = max(highest, int(node.GetListingLimit()))
	}
	return highest
}

func (s *state) list(r *http.Request, resource *Resource) (Answer[[]Row], error) {
	p := &parameters{Values: r.URL.Query()}
	limit, columns, hide := p.integer("limit", DefaultLimit, 1, s.highestLimit(r.Context(), p)),
		resource.Columns(p.boolean("detail")), hidesEnvVars(r)
	rows := []Row{}
	l := &listing{state: s,
		request: r,
		filters: p.filters(resource),
		wanted:  max(scanMax, limit),
		visit: func(full Row) {
			if len(rows) == limit {
				return
			}
			row := make(Row, len(columns))
			for _, name := range columns {
				row[name] = full[name]
			}
			if hide {
				hideEnvVars(row)
			}
			rows = append(rows, row)
		}}
	if len(l.filters) == 0 {
		l.wanted = limit
	}
	err := s.scan(p, l, resource.scan)
	if len(l.filters) == 0 { // Every row matches, so the rows after the limit need not be read.
		l.counts.Scanned, l.counts.Matching = l.counts.Total, l.counts.Total
	}
	return Answer[[]Row]{l.counts, rows}, err
}

// timeline sends the finished tasks in Chrome's trace event format.
func (s *state) timeline(w http.ResponseWriter, r *http.Request) {
	p := &parameters{Values: r.URL.Query()}
	l := &listing{state: s, request: r, wanted: scanMax, visit: func(Row) {}}
	if job := p.id("job_id"); job != nil {
		l.filters = []Filter{{Column: "job_id", Value: p.Get("job_id")}}
	}
	var bars []timeline.Bar
	err := s.scan(p, l, func(ctx context.Context, l *listing) error {
		found, err := s.node.ListNodes(ctx, &mobulav1.ListNodesRequest{Limit: LimitMax, Scope: cluster})
		if err != nil {
			return err
		}
		nodes := make(map[string]*mobulav1.NodeInfo)
		for _, n := range found.GetNodes() {
			nodes[string(n.GetRecord().GetRef().GetNodeId())] = n
		}
		return scanTasksAs(ctx, l, func(t *mobulav1.TaskInfo) Row {
			if node := nodes[string(t.GetNodeId())]; t.GetBegunUnixNs() > 0 && t.GetEndedUnixNs() > 0 {
				bars = append(bars, timeline.BarOf(t, node,
					fmt.Sprintf("%s %x", node.GetRecord().GetHostname(), t.GetNodeId())))
			}
			return nil
		})
	})
	if err != nil {
		respond(w, nil, err)
		return
	}
	if l.counts.Missing != "" {
		w.Header().Set("Mobula-Missing", l.counts.Missing) // The format has no place for it.
	}
	w.Header().Set("Content-Type", "application/json")
	_ = timeline.Write(w, bars) // The client has disconnected if this fails.
}

// askJobs gets a path of the Jobs API in the name of a request's sender.
func (s *state) askJobs(ctx context.Context, r *http.Request, path string, into any) error {
	if s.port == nil {
		return errorf(http.StatusNotImplemented,
			"Only a node with a dashboard knows the jobs. Give its URL as the address.")
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, path, http.NoBody)
	if err != nil {
		return err
	}
	request.Header, request.Host = r.Header, r.Host
	response, err := inProcess{s.port}.RoundTrip(request) //nolint:bodyclose // Decode closes it.
	if err != nil {
		return err
	}
	return httproute.Decode(response, into)
}

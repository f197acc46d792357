package rayapi

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/httproute"
)

// answerMargin is how much longer a client waits than the timeout that it gives the server, so that it gets the
// server's error.
const answerMargin = 5 * time.Second

// Client calls the state and Serve routes. Errors from the server are of type *httproute.StatusError.
type Client struct {
	access httproute.Access
	http   *http.Client
}

// NewClient returns a client of a node's HTTP port.
func NewClient(access httproute.Access) *Client { return &Client{access, access.Client()} }

// NewLocalClient returns a client for a node that has no HTTP port. It runs the state routes in this process. Jobs and
// Serve are not available.
func NewLocalClient(node mobulav1.NodeServiceClient) *Client {
	mux := http.NewServeMux()
	for _, route := range newState(node, nil).Routes() {
		mux.HandleFunc(route.Pattern, func(w http.ResponseWriter, r *http.Request) {
			route.Handler(w, r.WithContext(httproute.WithCaller(r.Context(), httproute.Caller{Role: httproute.Write})))
		})
	}
	mux.HandleFunc(servePath+"/", func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w,
			`this machine's node has no dashboard: give the head's URL as the address, or use "mobula serve"`,
			http.StatusNotImplemented)
	})
	return &Client{httproute.Access{URL: "http://localhost"}, &http.Client{Transport: inProcess{mux}}}
}

func (c *Client) call(ctx context.Context, timeout time.Duration, method, path string, body, into any) error {
	ctx, cancel := context.WithTimeout(ctx, timeout+answerMargin)
	defer cancel()
	request, err := c.access.NewRequest(ctx, method, path, body)
	if err != nil {
		return err
	}
	response, err := c.http.Do(request) //nolint:bodyclose // Decode closes it.
	if err != nil {
		return err
	}
	return httproute.Decode(response, into)
}

func getState[T any](ctx context.Context, c *Client, path string, query url.Values, timeout time.Duration) (T, error) {
	query.Set("timeout", strconv.FormatFloat(timeout.Seconds(), 'f', -1, 64))
	var e envelope[T]
	err := c.call(ctx, timeout, http.MethodGet, "/api/v0/"+path+"?"+query.Encode(), nil, &e)
	return e.Data.Result, err
}

// ListOptions select the rows and the columns of a list.
type ListOptions struct {
	// Filters must all keep a row.
	Filters []Filter
	// Limit is the highest number of rows.
	Limit int
	// Detail adds the remaining columns.
	Detail bool
	// Timeout limits the time for the answer.
	Timeout time.Duration
}

// List lists a resource.
func (c *Client) List(ctx context.Context, resource *Resource, o ListOptions) (Answer[[]Row], error) {
	query := url.Values{"limit": {strconv.Itoa(o.Limit)}, "detail": {strconv.FormatBool(o.Detail)}}
	for _, f := range o.Filters {
		query.Add("filter_keys", f.Column)
		query.Add("filter_predicates", map[bool]string{false: "=", true: "!="}[f.Negated])
		query.Add("filter_values", f.Value)
	}
	return getState[Answer[[]Row]](ctx, c, resource.Name, query, o.Timeout)
}

// Summarize sums up the tasks, the actors or the objects.
func (c *Client) Summarize(ctx context.Context, resource string, timeout time.Duration) (Answer[Summary], error) {
	return getState[Answer[Summary]](ctx, c, resource+"/summarize", url.Values{}, timeout)
}

// LogOptions select a log. Their zero values are left out of a request.
type LogOptions struct {
	// NodeID or NodeIP names the node. By default it is the node that answers, or else the node that has the log.
	NodeID, NodeIP string
	// One of these names the log.
	Filename, ActorID, TaskID, PID, SubmissionID string
	// Attempt is the attempt of a task, from 0.
	Attempt int
	// Errors selects standard error instead of standard output.
	Errors bool
	// Lines is how many lines from the end are sent. With -1, all are.
	Lines int
	// Follow also sends what the process prints later.
	Follow bool
	// Timeout limits the time for each of the server's requests to a node.
	Timeout time.Duration
}

func (o LogOptions) query() url.Values {
	query := url.Values{}
	for name, value := range map[string]string{
		"node_id":       o.NodeID,
		"node_ip":       o.NodeIP,
		"filename":      o.Filename,
		"actor_id":      o.ActorID,
		"task_id":       o.TaskID,
		"pid":           o.PID,
		"submission_id": o.SubmissionID,
	} {
		if value != "" {
			query.Set(name, value)
		}
	}
	return query
}

// ListLogs returns the names of a node's log files that match a pattern, by their kinds.
func (c *Client) ListLogs(ctx context.Context, glob string, o LogOptions) (map[string][]string, error) {
	query := o.query()
	query.Set("glob", glob)
	return getState[map[string][]string](ctx, c, "logs", query, o.Timeout)
}

// CopyLog copies a log to w.
func (c *Client) CopyLog(ctx context.Context, w io.Writer, o LogOptions) error {
	query, path := o.query(), "/api/v0/logs/file?"
	query.Set("lines", strconv.Itoa(o.Lines))
	query.Set("attempt_number", strconv.Itoa(o.Attempt))
	query.Set("timeout", strconv.FormatFloat(o.Timeout.Seconds(), 'f', -1, 64))
	if o.Errors {
		query.Set("suffix", "err")
	}
	if o.Follow {
		path = "/api/v0/logs/stream?"
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	request, err := c.access.NewRequest(ctx, http.MethodGet, path+query.Encode(), nil)
	if err != nil {
		return err
	}
	unanswered := time.AfterFunc(o.Timeout+answerMargin, cancel)
	response, err := c.http.Do(request)
	if unanswered.Stop(); err != nil {
		return err
	}
	defer response.Body.Close() //nolint:errcheck // It was only read.
	if err = httproute.Check(response); err == nil {
		_, err = io.Copy(w, response.Body)
	}
	return err
}

// ServeDetails is the part of Serve's state that the commands show.
type ServeDetails struct {
	// Proxies has the proxies by their nodes.
	Proxies map[string]struct{ Status string }
	// Applications has the applications by their names.
	Applications map[string]ServeApplication
	// Capacity is the target capacity in percent, or nil.
	Capacity any `json:"target_capacity"`
}

// ServeApplication is the state of an application.
type ServeApplication struct {
	// Status is a word such as RUNNING, and Message explains a failure.
	Status, Message string
	// Deployed is the Unix time of the last deployment, in seconds.
	Deployed any `json:"last_deployed_time_s"`
	// Config is the application's entry in a configuration file, or nil.
	Config Row `json:"deployed_app_config"`
	// Deployments has the deployments by their names.
	Deployments map[string]struct {
		Status, Message string
		Trigger         string `json:"status_trigger"`
		Replicas        []struct{ State string }
	}
}

// ServeDetails returns the state of Serve.
func (c *Client) ServeDetails(ctx context.Context) (details ServeDetails, err error) {
	err = c.call(ctx, serveTimeout, http.MethodGet, servePath+"/", nil, &details)
	return details, err
}

// Deploy sends the content of a configuration file. It returns before the applications run.
func (c *Client) Deploy(ctx context.Context, config Row) error {
	return c.call(ctx, serveTimeout, http.MethodPut, servePath+"/", config, nil)
}

// ShutDownServe deletes all applications and stops Serve.
func (c *Client) ShutDownServe(ctx context.Context) error {
	return c.call(ctx, timeoutMax, http.MethodDelete, servePath+"/", nil, nil)
}

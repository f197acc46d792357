package dashboard

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/services/dashboard/internal/gateway"
	"github.com/mobula-dev/mobula/services/dashboard/internal/login"
)

const (
	// requestBytesMax limits the body of a request.
	requestBytesMax = 64 << 10 // limits.md: dashboardRequest
	// recordRequestsMax limits the requests that hold a whole record in memory. Further requests wait.
	recordRequestsMax = 2
)

// api answers the requests below /api/. All routes but those of the login need a user.
type api struct {
	http.ServeMux
	sessions    *sessions
	jobs        Jobs
	calls       *gateway.Shared // nil without a node
	recordSlots chan struct{}
}

// handler answers a request, or returns an error before it has written anything.
type handler func(w http.ResponseWriter, r *http.Request) error

// ServeHTTP implements http.Handler.
func (h handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if err := h(w, r); err != nil {
		writeError(w, r, err)
	}
}

func newAPI(authority *login.Authority, jobs Jobs, version string) *api {
	a := &api{jobs: jobs, recordSlots: make(chan struct{}, recordRequestsMax)}
	a.sessions = &sessions{
		authority: authority, about: sessionInfo{Mode: "records", Version: version, History: jobs.history != ""},
	}
	if jobs.live != nil {
		a.calls, a.sessions.about.Mode = gateway.Share(jobs.live.Gateway), "live"
	}
	a.Handle("POST /api/login", handler(a.sessions.login))
	a.Handle("POST /api/logout", handler(a.sessions.logout))
	a.Handle("GET /api/session", handler(a.sessions.describe))
	a.Handle("POST /api/rpc/{method}", handler(a.call))
	a.Handle("GET /api/records", a.sessions.require(a.listRecords))
	a.Handle("GET /api/records/{job}", a.sessions.require(a.limited(a.getRecord)))
	a.Handle("GET /api/report/{job}", a.sessions.require(a.limited(a.getReport)))
	a.Handle("/", handler(func(_ http.ResponseWriter, r *http.Request) error {
		return gateway.Errorf(gateway.NotFound, "The dashboard has no route %.10s %.100q.", r.Method, r.URL.Path)
	}))
	return a
}

func (a *api) close() {
	if a.calls != nil {
		a.calls.Close()
	}
}

// call calls one of the node's RPCs.
func (a *api) call(w http.ResponseWriter, r *http.Request) error {
	user, err := a.sessions.user(r)
	if err != nil {
		return err
	}
	m, err := gateway.Lookup(r.PathValue("method"))
	switch {
	case err != nil:
		return err
	case a.calls == nil:
		return gateway.Errorf(gateway.FailedPrecondition, "This dashboard shows records, and has no cluster to ask.")
	case m.Writes && user.Role != login.Write:
		return gateway.Errorf(gateway.PermissionDenied,
			`This login may only read. Run "mobula dashboard" for a link that may also write.`)
	}
	body, err := readBody(w, r)
	if err != nil {
		return err
	}
	request, err := m.ParseRequest(body)
	if err != nil {
		return err
	}
	response, err := a.calls.Call(r.Context(), m, request)
	if err != nil {
		return err
	}
	writeJSONText(w, http.StatusOK, response)
	return nil
}

func (a *api) listRecords(w http.ResponseWriter, _ *http.Request) error {
	list, err := a.jobs.listRecords()
	if err != nil {
		return err
	}
	return writeJSON(w, list)
}

// limited makes a handler wait for one of the record slots, and gives it the job that the path names.
func (a *api) limited(h func(http.ResponseWriter, *http.Request, id.Job) error) handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		job, err := id.Parse[id.Job](r.PathValue("job"))
		if err != nil {
			return gateway.Errorf(gateway.InvalidArgument,
				"%.100q is not a job's id, which has 32 hexadecimal digits.", r.PathValue("job"))
		}
		select {
		case a.recordSlots <- struct{}{}:
			defer func() { <-a.recordSlots }()
			return h(w, r, job)
		case <-r.Context().Done():
			return gateway.Errorf(gateway.Unavailable, "The request was canceled.")
		}
	}
}

func (a *api) getRecord(w http.ResponseWriter, r *http.Request, job id.Job) error {
	record, err := a.jobs.record(r.Context(), job)
	if err != nil {
		return err
	}
	return writeJSON(w, record)
}

func (a *api) getReport(w http.ResponseWriter, r *http.Request, job id.Job) error {
	report, err := a.jobs.Report(r.Context(), job)
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Content-Disposition", fmt.Sprintf("attachment; filename=%q", ReportName(job)))
	_, _ = w.Write(report.HTML) // The client has disconnected if this fails.
	return nil
}

// readBody returns the JSON body of a request. A form of another site cannot send that content type.
func readBody(w http.ResponseWriter, r *http.Request) ([]byte, error) {
	if kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); kind != "application/json" {
		return nil, gateway.Errorf(gateway.InvalidArgument,
			`The request needs the header "Content-Type: application/json".`)
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, requestBytesMax))
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return nil, gateway.Errorf(gateway.InvalidArgument, "The request is larger than %d KiB.", requestBytesMax>>10)
	}
	if err != nil {
		return nil, gateway.Errorf(gateway.InvalidArgument, "The request is incomplete: %v", err)
	}
	return body, nil
}

func writeJSON(w http.ResponseWriter, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return fmt.Errorf("encode the response: %w", err)
	}
	writeJSONText(w, http.StatusOK, text)
	return nil
}

func writeJSONText(w http.ResponseWriter, status int, text []byte) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(text) // The client has disconnected if this fails.
}

// writeError answers with an error. Browsers log each failed request to their console, so the pages ask for the status
// 200, and recognize an error by its header.
func writeError(w http.ResponseWriter, r *http.Request, err error) {
	e := gateway.AsError(err)
	status := statusOf(e.Code)
	if r.Header.Get("Mobula-Errors") == "200" {
		status = http.StatusOK
	}
	if status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	w.Header().Set("Mobula-Error", string(e.Code))
	text, _ := json.Marshal(e) // Strings always encode.
	writeJSONText(w, status, text)
}

func statusOf(code gateway.Code) int {
	switch code {
	case gateway.InvalidArgument:
		return http.StatusBadRequest
	case gateway.Unauthenticated:
		return http.StatusUnauthorized
	case gateway.PermissionDenied:
		return http.StatusForbidden
	case gateway.NotFound:
		return http.StatusNotFound
	case gateway.FailedPrecondition:
		return http.StatusConflict
	case gateway.ResourceExhausted:
		return http.StatusTooManyRequests
	case gateway.Unimplemented:
		return http.StatusNotImplemented
	case gateway.Unavailable:
		return http.StatusServiceUnavailable
	case gateway.DeadlineExceeded:
		return http.StatusGatewayTimeout
	default:
		return http.StatusInternalServerError
	}
}

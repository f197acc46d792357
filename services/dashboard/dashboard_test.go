package dashboard

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/cookiejar"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/dashboardconfig"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/services/dashboard/internal/gateway/gatewaytest"
	"github.com/mobula-dev/mobula/services/dashboard/internal/record"
	"github.com/mobula-dev/mobula/tests/framework/leakcheck"
)

func TestMain(m *testing.M) { leakcheck.Main(m) }

// markup is a name that would run a script if it were taken for HTML.
const markup = `</script><!--<script><img src=x onerror=alert(1)>`

var testJob, otherJob = id.Job{0xab, 1}, id.Job{0xab, 2}

// fakeNode has two jobs, and a control plane without a leader for ListNodes.
func fakeNode(_ context.Context, request proto.Message) (proto.Message, error) {
	switch request.(type) {
	case *mobulav1.ListJobsRequest:
		return &mobulav1.ListJobsResponse{Jobs: []*mobulav1.JobInfo{
			{
				Record: &mobulav1.JobRecord{
					JobId: testJob[:], Program: markup, Status: mobulav1.JobStatus_JOB_STATUS_RUNNING,
				},
			},
			{Record: &mobulav1.JobRecord{JobId: otherJob[:], Status: mobulav1.JobStatus_JOB_STATUS_RUNNING}},
		}}, nil
	case *mobulav1.ListNodesRequest:
		return nil, status.Error(codes.Unavailable, "shard 0 has no leader")
	}
	return nil, nil
}

// open starts the dashboard of a fake node.
func open(t *testing.T, settings dashboardconfig.Settings) Access {
	t.Helper()
	dir := t.TempDir()
	settings.Serve = true
	d, err := Open(settings, dashboardconfig.Node{
		Dir: dir, Conn: gatewaytest.Node(fakeNode), Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.Close(); err != nil {
			t.Error(err)
		}
		if _, err := ReadAccess(dir); !errors.Is(err, ErrNotServed) {
			t.Errorf("after Close: %v", err)
		}
	})
	if info, err := os.Stat(filepath.Join(dir, dashboardconfig.AccessFile)); err != nil ||
		info.Mode().Perm()&0o077 != 0 {
		t.Errorf("others can read the tokens: %v, %v", info, err)
	}
	access, err := ReadAccess(dir)
	if err != nil {
		t.Fatal(err)
	}
	return access
}

// visitor is a browser or a script.
type visitor struct {
	t      *testing.T
	url    string
	client http.Client
}

type reply struct {
	status int
	header http.Header
	body   string
}

func visit(t *testing.T, url string) *visitor {
	t.Helper()
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	return &visitor{t: t, url: url, client: http.Client{Jar: jar, Transport: &http.Transport{DisableKeepAlives: true}}}
}

// send posts a body, or gets the path if the body is empty. Each header has the form "Name: value".
func (v *visitor) send(path, body string, headers ...string) reply {
	v.t.Helper()
	method := http.MethodPost
	if body == "" {
		method = http.MethodGet
	}
	request, err := http.NewRequestWithContext(v.t.Context(), method, v.url+path, strings.NewReader(body))
	if err != nil {
		v.t.Fatal(err)
	}
	for _, h := range append([]string{"Content-Type: application/json"}, headers...) {
		name, value, _ := strings.Cut(h, ": ")
		request.Header.Set(name, value)
	}
	request.Host = request.Header.Get("Host")
	response, err := v.client.Do(request)
	if err != nil {
		v.t.Fatal(err)
	}
	text, err := io.ReadAll(response.Body)
	if err := errors.Join(err, response.Body.Close()); err != nil {
		v.t.Fatal(err)
	}
	return reply{response.StatusCode, response.Header, string(text)}
}

func (v *visitor) want(status int, says, path, body string, headers ...string) reply {
	v.t.Helper()
	r := v.send(path, body, headers...)
	if r.status != status || !strings.Contains(r.body, says) {
		v.t.Errorf("%s %.40s %q: got %d %.300s; want %d and %q", path, body, headers, r.status, r.body, status, says)
	}
	return r
}

func (v *visitor) logIn(link string) reply {
	v.t.Helper()
	_, code, _ := strings.Cut(link, "#code=")
	return v.want(200, `"role"`, "/api/login", `{"code":"`+code+`"}`)
}

func TestDataNeedsALogin(t *testing.T) {
	t.Parallel()
	access := open(t, dashboardconfig.Settings{})
	if !strings.HasPrefix(access.URL, "http://127.0.0.1:") || len(access.Notes) != 0 {
		t.Errorf("by default the dashboard is at %s, with the notes %q", access.URL, access.Notes)
	}
	v := visit(t, access.URL)
	routes := map[string]string{
		"/api/session":                     "",
		"/api/records":                     "",
		"/api/records/" + testJob.String(): "",
		"/api/report/" + testJob.String():  "",
		"/api/rpc/ListJobs":                "{}",
	}
	for path, body := range routes {
		v.want(401, "needs a login", path, body)
		v.want(401, "token does not belong", path, body, "Authorization: Bearer "+access.Token+"x")
		v.want(401, "token does not belong", path, body, "Authorization: Bearer")
		v.want(200, "", path, body, "Authorization: Bearer "+access.ReadToken)
	}
	v.want(401, "does not belong", "/api/login", `{"code":""}`)

	link := access.Link(false)
	cookie := v.logIn(link).header.Get("Set-Cookie")
	if !strings.Contains(cookie, "HttpOnly") || !strings.Contains(cookie, "SameSite=Strict") ||
		strings.Contains(cookie, "Secure") {
		t.Errorf("the cookie is %s", cookie)
	}
	for path, body := range routes {
		v.want(200, "", path, body)
	}
	v.want(200, "", "/api/session", "", "Authorization: Bearer of a proxy")
	visit(t, access.URL).want(401, "already used", "/api/login", `{"code":"`+link+`"}`)

	v.want(200, "", "/api/logout", "{}")
	session, _, _ := strings.Cut(cookie, ";")
	v.want(401, "login has expired", "/api/session", "", "Cookie: "+session)
}

func TestOnlyWritersMayWrite(t *testing.T) {
	t.Parallel()
	access := open(t, dashboardconfig.Settings{})
	reader, writer := visit(t, access.URL), visit(t, access.URL)
	reader.logIn(access.Link(true))
	writer.logIn(access.Link(false))
	for _, method := range []string{"Stop", "Drain"} {
		reader.want(403, "may only read", "/api/rpc/"+method, "{}")
		visit(t, access.URL).want(403, "may only read", "/api/rpc/"+method, "{}",
			"Authorization: Bearer "+access.ReadToken)
		writer.want(404, "no route", "/api/rpc/"+method, "")
		writer.want(200, "{}", "/api/rpc/"+method, "{}")
	}
	writer.want(404, "no method", "/api/rpc/Shutdown", "{}")
}

func TestOtherSitesAreRefused(t *testing.T) {
	t.Parallel()
	access := open(t, dashboardconfig.Settings{AllowedHosts: []string{"Proxy.example"}})
	v := visit(t, access.URL)
	for headers, status := range map[string]int{
		"Host: localhost:1":                                            200,
		"Host: [::1]:1":                                                200,
		"Host: proxy.example":                                          200,
		"Host: other.example":                                          403,
		"Host: localhost.other.example":                                403,
		"Origin: " + access.URL:                                        200,
		"Origin: http://127.0.0.1:1":                                   403,
		"Origin: https://other.example":                                403,
		"Origin: null":                                                 403,
		"Sec-Fetch-Site: same-site":                                    403,
		"Sec-Fetch-Site: cross-site|Sec-Fetch-Mode: navigate":          403,
		"Host: other.example|Sec-Fetch-Site: same-origin":              403,
		"Origin: https://proxy.example|Sec-Fetch-Site: same-origin":    200,
		"Origin: http://proxy.example|X-Forwarded-Host: proxy.example": 200,
	} {
		v.want(status, "", "/api/rpc/Stop", "{}",
			append(strings.Split(headers, "|"), "Authorization: Bearer "+access.Token)...)
	}
	page := v.want(200, `id="app"`, "/", "", "Sec-Fetch-Site: cross-site", "Sec-Fetch-Mode: navigate")
	if policy := page.header.Get("Content-Security-Policy"); !strings.HasPrefix(policy, "default-src 'none'") ||
		strings.Contains(policy, "unsafe") {
		t.Errorf("the policy is %q", policy)
	}
	if cookie := v.send("/api/login", `{"code":"`+access.Token+`"}`, "Host: proxy.example",
		"Origin: https://proxy.example").header.Get("Set-Cookie"); !strings.Contains(cookie, "Secure") {
		t.Errorf("behind HTTPS the cookie is %q", cookie)
	}
}

func TestMistakesAndOutagesAreExplained(t *testing.T) {
	t.Parallel()
	access := open(t, dashboardconfig.Settings{})
	v := visit(t, access.URL)
	v.logIn(access.Link(false))
	v.want(400, "not valid", "/api/rpc/ListJobs", `{"limt": 1}`)
	v.want(400, "not valid", "/api/rpc/ListJobs", `[`)
	v.want(400, "Content-Type", "/api/rpc/ListJobs", `{}`, "Content-Type: text/plain")
	v.want(400, "larger than 64 KiB", "/api/rpc/ListJobs", strings.Repeat(" ", requestBytesMax+1))
	v.want(400, "has the form", "/api/login", `"code"`)
	v.want(400, "not a job's id", "/api/records/nightly", "")
	v.want(404, "no record", "/api/report/"+id.Job{9}.String(), "")
	v.want(404, "no page", "/dashboard.json", "")
	v.want(503, "shard 0 has no leader", "/api/rpc/ListNodes", "{}")
	if r := v.want(200, `"code":"unavailable"`, "/api/rpc/ListNodes", "{}",
		"Mobula-Errors: 200"); r.header.Get("Mobula-Error") != "unavailable" {
		t.Errorf("the headers are %v", r.header)
	}
}

func TestItWorksBelowAPrefix(t *testing.T) {
	t.Parallel()
	access := open(t, dashboardconfig.Settings{})
	v := visit(t, access.URL+"/user/ann/api/ray")
	v.want(200, `id="app"`, "/", "")
	script := v.want(200, appScript, "/app.js", "")
	v.want(304, "", "/app.js", "", "If-None-Match: "+script.header.Get("ETag"))
	v.logIn(access.Link(false))
	v.want(200, "JOB_STATUS_RUNNING", "/api/rpc/ListJobs", "{}")
	v.url = access.URL + "/user/bob/proxy"
	v.want(401, "", "/api/session", "") // The cookie is not sent to other prefixes.
}

func TestATakenPortIsReplaced(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close() //nolint:errcheck // nothing was sent
	_, text, _ := net.SplitHostPort(taken.Addr().String())
	port, _ := strconv.Atoi(text)
	access := open(t, dashboardconfig.Settings{Port: port})
	if !strings.Contains(access.Announcement, "Port "+text+" is taken") {
		t.Errorf("the announcement is %q", access.Announcement)
	}
	visit(t, access.URL).logIn(regexp.MustCompile(`http\S+`).FindString(access.Announcement))
}

func TestListeningForOtherMachinesIsPointedOut(t *testing.T) {
	t.Parallel()
	access := newAccess("0.0.0.0", 80, &net.TCPAddr{IP: net.IPv6unspecified, Port: 80}, false)
	if access.URL != "http://127.0.0.1:80" || !access.AllAddresses || len(access.Notes) != 1 ||
		!strings.Contains(access.Notes[0], "not encrypted") {
		t.Errorf("got %s and %q", access.URL, access.Notes)
	}
}

func TestRecordsAreShownWithoutACluster(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	r, err := NodeJobs(gatewaytest.Node(fakeNode), "", "").record(t.Context(), testJob)
	if err != nil {
		t.Fatal(err)
	}
	var whole strings.Builder
	if err := r.Write(&whole); err != nil {
		t.Fatal(err)
	}
	for job, text := range map[id.Job]string{testJob: whole.String()[:whole.Len()-10], otherJob: whole.String()[:10]} {
		if err := os.WriteFile(filepath.Join(dir, "job-"+job.String()+".jsonl"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s, err := ServeHistory(dashboardconfig.Settings{HistoryDir: dir}, "", slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close() //nolint:errcheck // the leak check shows whether it has stopped
	v := visit(t, s.Access().URL)
	v.logIn(s.Access().Link(false))
	v.want(200, `"mode":"records"`, "/api/session", "")
	v.want(200, `"total":2`, "/api/records", "")
	v.want(200, `"problem":"This record cannot be shown: the file is truncated`, "/api/records", "")
	v.want(200, "This record is truncated", "/api/records/"+testJob.String(), "")
	v.want(409, "the file is truncated", "/api/records/"+otherJob.String(), "")
	v.want(409, "no cluster", "/api/rpc/ListJobs", "{}")
}

func TestAJobIsFoundByTheStartOfItsID(t *testing.T) {
	t.Parallel()
	jobs := NodeJobs(gatewaytest.Node(fakeNode), "", "")
	for prefix, want := range map[string]string{
		"": testJob.String(), "AB02": otherJob.String(), "ab": "give more digits", "c": "no job in the cluster has",
	} {
		job, err := jobs.Find(t.Context(), prefix)
		if err == nil && job.String() != want || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %s, %v; want %s", prefix, job, err, want)
		}
	}
}

func TestAReportKeepsMarkupAsText(t *testing.T) {
	t.Parallel()
	r, err := NodeJobs(gatewaytest.Node(fakeNode), "", markup).record(t.Context(), testJob)
	if err != nil {
		t.Fatal(err)
	}
	for _, script := range []string{appScript, `show("</SCRIPT><!--")`} {
		page, err := renderReport(r, script, appStyle)
		if err != nil {
			t.Fatal(err)
		}
		// A browser takes everything up to the first closing tag as the content of these elements.
		elements := regexp.MustCompile(
			`(?is)<(?:style|script)[^>]*>(.*?)</(?:style|script)`,
		).FindAllStringSubmatch(string(page), -1)
		if len(elements) != 3 || strings.Contains(string(page), "<!--") ||
			strings.Contains(string(page), "<img src=x") {
			t.Fatalf("the report has %d elements, or markup from its data", len(elements))
		}
		if policy := "script-src '" + policyHash(elements[2][1]) + "'; style-src '" + policyHash(elements[0][1]) +
			"'"; !strings.Contains(string(page), policy) {
			t.Errorf("the report lacks the policy %s", policy)
		}
		var got record.Record
		if err := json.Unmarshal([]byte(elements[1][1]), &got); err != nil || got.Mobula != markup ||
			len(got.Calls) != len(r.Calls) {
			t.Errorf("the record in the report is %+v, %v", got.Header, err)
		}
	}
}

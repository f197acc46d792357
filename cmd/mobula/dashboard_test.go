package main

import (
	"bufio"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// post sends JSON to a dashboard, and returns the response.
func post(t *testing.T, url, token, body string) string {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	request.Header = http.Header{"Content-Type": {"application/json"}, "Authorization": {"Bearer " + token}}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(response.Body)
	if err := errors.Join(err, response.Body.Close()); err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// wantLogin checks what a link's login answers, and returns the dashboard's address.
func wantLogin(t *testing.T, link, want string) string {
	t.Helper()
	url, code, _ := strings.Cut(strings.TrimSpace(link), "#code=")
	if got := post(t, url+"api/login", "", `{"code":"`+code+`"}`); !strings.Contains(got, want) {
		t.Errorf("the login answers %s, want %s", got, want)
	}
	return url
}

// wantFile checks that a file has a text.
func wantFile(t *testing.T, path, want string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil || !strings.Contains(string(text), want) {
		t.Errorf("%s lacks %q: %v", path, want, err)
	}
	return string(text)
}

func TestDashboardPrintsALinkAndOpensABrowser(t *testing.T) {
	t.Parallel()
	head, other := newDir(t), newDir(t)
	member(t, found(t, head, "--dashboard-port", "0"), other)

	r := execute(t, "dashboard", "--address", head)
	if r.code != 0 || !strings.Contains(r.stderr, "Open the link in a browser") {
		t.Errorf("without a browser: %+v", r)
	}
	url := wantLogin(t, r.stdout, `"role":"write"`)
	wantLogin(t, must(t, "dashboard", "--address", head, "--read-only", "--no-browser"), `"role":"read"`)
	token := strings.TrimSpace(must(t, "dashboard", "--address", head, "--token", "--read-only"))
	if nodes := post(t, url+"api/rpc/ListNodes", token, `{"scope":"SCOPE_CLUSTER"}`); strings.Count(nodes,
		"NODE_STATUS_ALIVE") != 2 {
		t.Errorf("the nodes are %s", nodes)
	}

	browser := filepath.Join(t.TempDir(), "opened")
	if err := os.Symlink("/bin/true", browser); err != nil {
		t.Fatal(err)
	}
	if r := runIn(t, []string{"BROWSER=" + browser}, "dashboard", "--address", head); r.code != 0 || r.stderr != "" {
		t.Errorf("with a browser: %+v", r)
	}
	page := wantFile(t, filepath.Join(head, "dashboard-login.html"), "refresh")
	wantLogin(t, regexp.MustCompile(`http://[^"]+`).FindString(page), `"role":"write"`)

	if r := execute(t, "dashboard", "--address", other); r.code != exitFailed ||
		!strings.Contains(r.stderr, "serves no dashboard") {
		t.Errorf("at a member: %+v", r)
	}
	if r := execute(t, "dashboard", head); r.code != exitFailed || !strings.Contains(r.stderr, "use --address") {
		t.Errorf("with the node's directory as DIR: %+v", r)
	}
}

func TestAJobLeavesARecordThoughItsNodeIsKilled(t *testing.T) {
	t.Parallel()
	dir, history, reports := newDir(t), filepath.Join(t.TempDir(), "history"), t.TempDir()
	up(t, dir, "--no-dashboard", "--history-dir", history)
	if r := execute(t, "dashboard", "--address", dir); r.code != exitFailed {
		t.Errorf("with --no-dashboard: %+v", r)
	}
	if r := execute(t, "report", "--address", dir); r.code != exitFailed ||
		!strings.Contains(r.stderr, "there is no job") {
		t.Errorf("without a job: %+v", r)
	}
	startDriver(t, dir)
	job := regexp.MustCompile(`[0-9a-f]{32}`).FindString(must(t, "list", "jobs", "--address", dir))
	live := filepath.Join(reports, "live.html")
	must(t, "report", job[:6], "--address", dir, "-o", live)
	wantFile(t, live, "no luck")

	wait.Until(t, "the record has the failure", func() bool {
		text, _ := os.ReadFile(filepath.Join(history, "job-"+job+".jsonl")) // It may not exist yet.
		return strings.Contains(string(text), "no luck")
	})
	pid := pidOf(t, dir)
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "the node is gone", func() bool { return !alive(pid) })
	recorded := filepath.Join(reports, "recorded.html")
	must(t, "report", "--history-dir", history, "-o", recorded)
	wantFile(t, recorded, "no luck")
	wantFile(t, recorded, `"complete":false`)

	up(t, dir, "--dashboard-port", "0", "--history-dir", history)
	if r := execute(t, "report", "--address", dir, "-o", live); r.code != 0 ||
		!strings.Contains(r.stderr, "was lost or restarted") {
		t.Errorf("after a restart: %+v", r)
	}
	wantFile(t, live, "no luck")

	viewer := command(t.Context(), t, "dashboard", history, "--no-browser", "--dashboard-port", "0")
	out, err := viewer.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := viewer.Start(); err != nil {
		t.Fatal(err)
	}
	link, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	wantLogin(t, link, `"mode":"records"`)
	if err := errors.Join(viewer.Process.Signal(syscall.SIGINT), viewer.Wait()); err != nil {
		t.Errorf("after Ctrl-C: %v", err)
	}
}

func TestDownLeavesNoRecordRunning(t *testing.T) {
	t.Parallel()
	dir, history := newDir(t), t.TempDir()
	up(t, dir, "--no-dashboard", "--history-dir", history)
	startDriver(t, dir)
	job := regexp.MustCompile(`[0-9a-f]{32}`).FindString(must(t, "list", "jobs", "--address", dir))
	must(t, "down", "--address", dir)
	if text := wantFile(t, filepath.Join(history, "job-"+job+".jsonl"), `"complete":true`); strings.Contains(text,
		"JOB_STATUS_RUNNING") {
		t.Errorf("the record is %.600s", text)
	}
}

package client

import (
	"archive/zip"
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mobula-dev/mobula/services/jobs/submission"
)

func TestAPackageHasTheFilesThatAreNotIgnored(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "module")
	for name, text := range map[string]string{
		"a.py":           "",
		"a.bin":          "",
		"secret":         "",
		"sub/.rayignore": "/secret\n.rayignore",
		"sub/secret":     "",
		"sub/b.py":       "",
	} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil || os.WriteFile(path, []byte(text), 0o600) != nil {
			t.Fatalf("cannot write %s", path)
		}
	}
	for link, target := range map[string]string{"sub/loop": "..", "dangling": "nothing", "linked.py": "a.py"} {
		if err := os.Symlink(target, filepath.Join(dir, link)); err != nil {
			t.Fatal(err)
		}
	}
	for isModule, want := range map[bool]string{
		false: "a.py linked.py secret sub/ sub/b.py",
		true:  "module/a.py module/linked.py module/secret module/sub/ module/sub/b.py",
	} {
		var content bytes.Buffer
		if _, err := pack(&content, dir, isModule, []string{"*.bin"}); err != nil {
			t.Fatal(err)
		}
		r, err := zip.NewReader(bytes.NewReader(content.Bytes()), int64(content.Len()))
		if err != nil {
			t.Fatal(err)
		}
		var names []string
		for _, f := range r.File {
			names = append(names, f.Name)
		}
		if got := strings.Join(names, " "); got != want {
			t.Errorf("the package has %s, want %s", got, want)
		}
	}
}

func TestARequirementsFileIsSentAsItsLines(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "requirements.txt")
	if err := os.WriteFile(path, []byte("\ufeffa \r\n\r\nb==1\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, value := range []any{path, map[string]string{"packages": path}} {
		env, err := inlineRequirements(submission.RuntimeEnv{}.With("pip", value))
		if got := string(env["pip"]); err != nil || got != `{"packages":["a","b==1"]}` || env.Has("uv") {
			t.Errorf("%v becomes %s, %v", value, got, err)
		}
	}
}

func TestFollowContinuesWhereTheConnectionBroke(t *testing.T) {
	t.Parallel()
	var failures atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := `{"status":"SUCCEEDED"}`
		switch r.URL.Query().Get("offset") {
		case "0":
			answer = `{"text":"one ","next":4}`
		case "4":
			switch failures.Add(1) {
			case 1:
				answer = `{"text":"tw`
			case 2:
				w.WriteHeader(http.StatusBadGateway)
			default:
				answer = `{"text":"two","next":7,"done":true}`
			}
		}
		_, _ = fmt.Fprint(w, answer)
	}))
	defer server.Close()
	var log strings.Builder
	c := &Client{url: server.URL, headers: http.Header{}, http: server.Client()}
	if d, err := c.Follow(t.Context(), "id", &log); err != nil || d.Status != submission.Succeeded ||
		log.String() != "one two" {
		t.Errorf("%q, %v, %v", log.String(), d.Status, err)
	}
}

package jobcmd

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestAProgramMayHaveTheNameOfAShellKeyword(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "if"), []byte("#!/bin/sh\necho \"$@\"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	shell := exec.CommandContext(t.Context(), "/bin/sh", "-c", shellCommand([]string{"if", "then", "$HOME"}))
	shell.Env = []string{"PATH=" + dir}
	if out, err := shell.CombinedOutput(); err != nil || string(out) != "then $HOME\n" {
		t.Errorf("the program printed %q: %v", out, err)
	}
}

func TestSubmitSaysHowToTrustTheServerAndHowToStop(t *testing.T) {
	t.Setenv("RAY_AUTH_TOKEN", strings.Repeat("t", 32))
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"submission_id": "one", "status": "SUCCEEDED", "done": true}`) // The command reports a lost answer.
	}))
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug)
	server.StartTLS()
	defer server.Close()
	for verify, want := range map[string]string{
		"true":  "with --verify or in SSL_CERT_FILE",
		"false": "mobula submission stop --address " + server.URL + " --verify false one\n",
	} {
		var out strings.Builder
		cmd := NewSubmit()
		cmd.SetOut(io.Discard)
		cmd.SetErr(&out)
		cmd.SetArgs([]string{"--address", server.URL, "--verify", verify, "--", "true"})
		if err := cmd.ExecuteContext(t.Context()); !strings.Contains(out.String(), want) {
			t.Errorf("with --verify %s, the command printed %q and returned %v; want %q", verify, out.String(), err, want)
		}
	}
}

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

func TestTuneReportWritesAPageOrSaysWhyNot(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.CopyFS(dir, fstest.MapFS{
		"a/params.json": {Data: []byte(`{"lr": 1}`)}, "a/result.json": {Data: []byte(`{"acc": 1, "loss": 2}`)},
	}); err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(strings.TrimSpace(must(t, "tune", "report", dir, "--metric", "loss", "--mode", "min")))
	if err != nil || !strings.Contains(string(page), `"metric":"loss","mode":"min"`) {
		t.Errorf("the page is %s, %v", page, err)
	}
	for _, c := range []struct {
		args []string
		code int
		want string
	}{
		{nil, exitUsage, "accepts 1 arg"},
		{[]string{dir, "--mode", "best"}, exitUsage, "min or max"},
		{[]string{dir, "--metric", "los"}, exitFailed, `only ["acc" "loss"]`},
		{[]string{filepath.Join(dir, "a")}, exitFailed, "has no trials"},
		{[]string{filepath.Join(dir, "b")}, exitFailed, "no such file"},
		{[]string{dir, "-o", dir}, exitFailed, "is a directory"},
	} {
		if got := execute(t, append([]string{"tune", "report"}, c.args...)...); got.code != c.code ||
			!strings.Contains(got.stderr, c.want) {
			t.Errorf("%v: %+v, want status %d and %q", c.args, got, c.code, c.want)
		}
	}
}

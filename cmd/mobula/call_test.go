package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/tests/framework/long"
)

// goEnvironment is what the go command needs to find what it has built before.
func goEnvironment(t *testing.T) []string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "go", "env", "GOCACHE", "GOMODCACHE", "GOPROXY").Output()
	if err != nil {
		t.Fatal(err)
	}
	values := strings.Split(string(out), "\n")
	return []string{"GOCACHE=" + values[0], "GOMODCACHE=" + values[1], "GOFLAGS=-ldflags=-w", "GOPROXY=" + values[2]}
}

func TestFunctionsAreDescribedAndCalled(t *testing.T) {
	t.Parallel()
	long.Test(t, "it links several programs")
	const hello = "../../examples/hello"
	// What the commands build is built before their time runs.
	dir := t.TempDir()
	schema, program := filepath.Join(dir, "schema.json"), filepath.Join(dir, "hello")
	for _, args := range [][]string{
		{"build", "-ldflags=-w", "-o", program, hello}, {"list", "-export", "../../codegen/cmd/mobula-gen"},
	} {
		if out, err := exec.CommandContext(t.Context(), "go", args...).CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	const limit = 5 * time.Minute // A command links up to two Go programs, beside the other test suites.
	env := goEnvironment(t)
	// Each command that is given the package runs the generator, so most of them are given its schema.
	described := runWithin(t, limit, env, "describe", "--json", hello)
	if err := os.WriteFile(schema, []byte(described.stdout), 0o600); err != nil || described.code != 0 {
		t.Fatalf("%v\n%s", err, described.stderr)
	}
	for _, c := range []struct {
		args []string
		code int
		out  string
		err  string
	}{
		{[]string{"describe", schema}, 0, "  Add(a int, b int) int\n      Add returns the sum of a and b.\n", ""},
		{[]string{"call", hello + ".Add", "--json", `{"a": 3, "b": 4}`}, 0, "7\n", ""},
		{[]string{"call", schema, "hello.Square", "--program", program, "--json", `[5]`}, 0, "25\n", ""},
		{[]string{"call", hello}, exitUsage, "", "names no function"},
		{[]string{"describe"}, exitUsage, "", "name either a source, or a job"},
		{[]string{"call", schema, "Squre"}, exitUsage, "", "there is no function Squre: did you mean Square?"},
		{
			[]string{"call", schema, "Add", "--json", `{"a": 3}`}, exitUsage, "",
			"the argument b is missing: Add takes a, b",
		},
		{[]string{"call", schema, "Add", "--json", `{"a": 3, "b": 4.5}`}, exitUsage, "", "b is 4.5, and int is wanted"},
		{[]string{"call", schema, "Add", "--json", `{"a": 3`}, exitUsage, "", "the arguments are not valid JSON"},
		{
			[]string{"describe", "../../internal/id"}, exitFailed, "",
			"nothing in ../../internal/id can be called remotely",
		},
		{[]string{"describe", "missing.json"}, exitFailed, "", "read the schema: open missing.json"},
	} {
		r := runWithin(t, limit, env, c.args...)
		if r.code != c.code || !strings.Contains(r.stdout, c.out) || !strings.Contains(r.stderr, c.err) {
			t.Errorf("mobula %s: exit %d\n%s%s", strings.Join(c.args, " "), r.code, r.stdout, r.stderr)
		}
	}
}

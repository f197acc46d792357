// Package usermodule writes the go.mod of a user's module, which requires this checkout of Mobula. It also fills Go's
// build cache for such modules, so that parallel tests do not repeat each other's work.
package usermodule

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Mobula is the import path of Mobula's module.
const Mobula = "github.com/mobula-dev/mobula"

// Write writes go.mod and go.sum into the directory dir, for a module with the import path name. The module has
// mobula-gen as a tool.
//
// It requires everything that the repository requires, in the same versions, which "go get" would choose too. "go get"
// itself needs the go.mod of modules that no build uses, and a machine that has only built Mobula lacks those files.
func Write(tb testing.TB, dir, name string) {
	tb.Helper()
	root := Repository(tb)
	const moduleLine = "module " + Mobula + "\n"
	requirements, ok := strings.CutPrefix(read(tb, root, "go.mod"), moduleLine)
	if !ok {
		tb.Fatalf("go.mod does not begin with %q", moduleLine)
	}
	write(tb, dir, "go.mod", fmt.Sprintf("module %[1]s\n\nrequire %[2]s v0.0.0\n\nreplace %[2]s => %[3]s\n\n"+
		"tool %[2]s/codegen/cmd/mobula-gen\n%[4]s", name, Mobula, root, requirements))
	write(tb, dir, "go.sum", read(tb, root, "go.sum"))
}

// Repository returns the root of the repository above the test's directory.
func Repository(tb testing.TB) string {
	tb.Helper()
	dir, err := os.Getwd()
	if err != nil {
		tb.Fatal(err)
	}
	for {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir
		}
		parent := filepath.Dir(dir)
		if parent == dir {
			tb.Fatal("there is no go.mod above the test's directory")
		}
		dir = parent
	}
}

func read(tb testing.TB, dir, name string) string {
	tb.Helper()
	text, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		tb.Fatal(err)
	}
	return string(text)
}

func write(tb testing.TB, dir, name, text string) {
	tb.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
		tb.Fatal(err)
	}
}

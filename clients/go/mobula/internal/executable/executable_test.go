package executable

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/tests/framework/long"
)

var here = System{OS: "linux", Arch: runtime.GOARCH}

// write creates a directory with files.
func write(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestProgramThatFitsTheNodesIsNotBuiltAgain(t *testing.T) {
	t.Parallel()
	path, err := Provide(t.Context(), Config{System: here})
	if err != nil {
		t.Fatal(err)
	}
	own, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if target, err := os.Readlink(path); err != nil || target != own {
		t.Errorf("%s leads to %s (%v), want %s", path, target, err, own)
	}
}

func TestGivenExecutableMustFitTheNodes(t *testing.T) {
	t.Parallel()
	elf := "\x7fELF" + strings.Repeat("\x00", 14)
	dir := write(t, map[string]string{
		"arm64": elf + "\xb7\x00", "amd64": elf + "\x3e\x00", "macos": "\xcf\xfa\xed\xfe" + elf, "empty": "",
	})
	for name, want := range map[string]string{
		"arm64":   "",
		"amd64":   "another processor than arm64",
		"macos":   "not an executable for Linux",
		"empty":   "not an executable for Linux",
		"missing": "no such file",
	} {
		given := filepath.Join(dir, name)
		path, err := Provide(t.Context(), Config{System: System{OS: "linux", Arch: "arm64"}, Given: given})
		if want == "" && (err != nil || path != given) ||
			want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %q and %v, want the error %q", name, path, err, want)
		}
	}
}

func TestProgramIsBuiltWithItsOwnSettings(t *testing.T) {
	t.Parallel()
	module := write(t, map[string]string{
		"go.mod":           "module example.com/app\n\ngo 1.26\n",
		"cmd/run/main.go":  "package main\n\nvar version string\n\nfunc main() { print(version, \" \", edition) }\n",
		"cmd/run/extra.go": "//go:build extra\n\npackage main\n\nconst edition = \"extra\"\n",
	})
	p := program{
		path: "example.com/app/cmd/run", places: []string{filepath.Join(module, "deleted"), t.TempDir(), module},
		settings: []debug.BuildSetting{
			{Key: "-tags", Value: "extra"}, {Key: "-ldflags", Value: "-X main.version=v7"},
			{Key: "-race", Value: "true"},
		},
	}
	var source string
	c := Config{System: here, Dir: t.TempDir(), Building: func(dir string) { source = dir }}
	path, err := p.build(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	if out, err := exec.CommandContext(t.Context(), path).CombinedOutput(); string(out) != "v7 extra" ||
		source != filepath.Join(module, "cmd", "run") {
		t.Errorf("the program from %s prints %q (%v)", source, out, err)
	}

	p.settings = nil
	if _, err := p.build(t.Context(), c); err == nil || !strings.Contains(err.Error(), "undefined: edition") {
		t.Errorf("a build that fails returns %v, want the compiler's message", err)
	}
	p.path = "example.com/app/cmd/other"
	if _, err := p.build(t.Context(), c); err == nil ||
		!strings.Contains(err.Error(), "the source of example.com/app/cmd/other is neither") {
		t.Errorf("a build without source returns %v", err)
	}
}

func TestThisTestIsBuiltForAnotherProcessor(t *testing.T) {
	long.Test(t, "it compiles the standard library for another processor")
	t.Parallel()
	other := System{OS: "linux", Arch: "arm64"}
	if other == here {
		other.Arch = "amd64"
	}
	path, err := Provide(t.Context(), Config{System: other, Dir: t.TempDir(), Building: func(string) {}})
	if err != nil {
		t.Fatal(err)
	}
	if err := check(path, other); err != nil {
		t.Error(err)
	}
}

func TestProgramFindsItsOwnSource(t *testing.T) {
	long.Test(t, "it compiles the standard library for another processor")
	t.Parallel()
	want, err := filepath.Abs(filepath.Join("testdata", "driver"))
	if err != nil {
		t.Fatal(err)
	}
	for name, args := range map[string][]string{
		"from a file, in another directory":    {"-trimpath=false", filepath.Join(want, "main.go"), t.TempDir()},
		"from a package, in another directory": {"-trimpath=false", want, t.TempDir()},
		"without its paths, in its module":     {"-trimpath", want, filepath.Dir(want)},
	} {
		out, err := exec.CommandContext(t.Context(), "go",
			append(append([]string{"run"}, args...), t.TempDir())...).CombinedOutput()
		if err != nil || string(out) != want {
			t.Errorf("%s: the program builds %s (%v), want %s", name, out, err, want)
		}
	}
}

func TestBuildNeedsTheGoCommand(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	if _, err := Provide(t.Context(), Config{System: System{OS: "linux", Arch: "other"}}); err == nil ||
		!strings.Contains(err.Error(), "not on PATH") {
		t.Errorf("got %v", err)
	}
}

package codedigest

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/tests/framework/long"
)

func write(t *testing.T, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}

func build(t *testing.T, dir, module, body string) string {
	t.Helper()
	write(t, dir, "go.mod", "module "+module+"\ngo 1.26\n")
	write(t, dir, "main.go", "package main\nfunc main() { "+body+" }\n")
	cmd := exec.CommandContext(t.Context(), "go", "build", "-trimpath=false", "-buildvcs=false", "-o", "program")
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "GOOS=linux")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	content, err := os.ReadFile(filepath.Join(dir, "program"))
	if err != nil {
		t.Fatal(err)
	}
	return Program(bytes.NewReader(content))
}

func TestAProgramDiffersByItsCodeAndNotByItsFolder(t *testing.T) {
	t.Parallel()
	long.Test(t, "it builds eight programs")
	const same = `println("v1", 1)`
	root, deep := t.TempDir(), strings.Repeat(strings.Repeat("x", 200)+"/", 18)
	first := build(t, root+"/a", "app", same)
	for _, c := range []struct {
		dir, module, body string
		differs           bool
	}{
		{"b", "app", same, false},
		{deep[:400], "app", same, false},
		{deep, "app", same, false},
		{"c", "app", `println("v2", 1)`, true},
		{"d", "app", `println("v1", 2)`, true},
		{deep, "app", same + "; println(1.5)", true},
		{"e", "other", `println("v2", 2)`, false},
	} {
		if got := build(t, root+"/"+c.dir, c.module, c.body); got == "" || Differ(first, got) != c.differs {
			t.Errorf("%s of %s in %.10s: got %q, first %q, want a difference: %t", c.body, c.module, c.dir,
				got, first, c.differs)
		}
	}
}

func TestAProgramDiffersByTheTagsOfItsTypes(t *testing.T) {
	t.Parallel()
	long.Test(t, "it builds two programs")
	dir := t.TempDir()
	tagged := func(tag string) string { return build(t, dir, "app", "panic(struct{ A int `"+tag+"` }{})") }
	if first, second := tagged("a"), tagged("b"); !Differ(first, second) {
		t.Errorf("%q and %q do not differ", first, second)
	}
}

func TestAModuleDiffersByItsTextAndNotByItsFolder(t *testing.T) {
	t.Parallel()
	for name, digest := range map[string]func(dir, text string) string{
		"module": func(dir, text string) string {
			return Python("a.b.C", []string{"", write(t, dir, "a/b.py", text)})
		},
		"package": func(dir, text string) string {
			return Python("a.C", []string{write(t, dir, "a/__init__.py", text)})
		},
		"script": func(dir, text string) string { return TypeScript("./a.js#C", write(t, dir, "a.js", text)) },
		"bundle": func(dir, text string) string {
			return TypeScript("./a.js#C",
				write(t, dir, "a.js", fmt.Sprintf("%s %q\n//# sourceMappingURL=%x", text, dir, dir)))
		},
	} {
		first := digest(t.TempDir(), "1")
		if Differ(first, digest(t.TempDir(), "1")) || !Differ(first, digest(t.TempDir(), "2")) || Differ(first, "") {
			t.Errorf("%s: the digest %q does not depend on exactly the text", name, first)
		}
	}
}

func FuzzProgram(f *testing.F) {
	f.Add([]byte("#!/bin/sh"))
	f.Add([]byte("\x7fELF\x02\x01" + strings.Repeat("\x00", 54) + "\x01\x00\x00\x00"))
	f.Add([]byte("\x7fELF\x02\x01" + strings.Repeat("\xff", 200)))
	f.Fuzz(func(t *testing.T, file []byte) {
		if digest := Program(bytes.NewReader(file)); Differ(digest, digest) {
			t.Errorf("%q differs from itself", digest)
		}
	})
}

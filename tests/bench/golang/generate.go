package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// generated is how many functions the module has whose stubs are written.
const generated = 50

// generating has the generator, which is built before, write stubs in three languages: cold into a new module with an
// empty cache of the go command, then once more.
func generating(ctx context.Context, r *runner) ([]row, error) {
	generator := filepath.Join(r.dir, "mobula-gen")
	if err := build(ctx, r.root, "./codegen/cmd/mobula-gen", generator); err != nil {
		return nil, err
	}
	var took [2][]float64
	for round := range r.repeats(3) {
		dir := filepath.Join(r.dir, fmt.Sprintf("module-%d", round))
		if err := writeModule(r.root, dir); err != nil {
			return nil, fmt.Errorf("write a module: %w", err)
		}
		for i := range took {
			cmd := exec.CommandContext(ctx, generator, "-python", "python", "-ts", "typescript", "./...")
			cmd.Dir, cmd.Env = dir, append(os.Environ(), "GOCACHE="+dir+"-cache")
			start := time.Now()
			if out, err := cmd.CombinedOutput(); err != nil {
				return nil, fmt.Errorf("generate: %w\n%s", err, out)
			}
			took[i] = append(took[i], time.Since(start).Seconds())
		}
	}
	name := fmt.Sprintf("stubs of %d functions in three languages, ", generated)
	cold, warm := rowOf(name+"cold", "s", took[0]...), rowOf(name+"warm", "s", took[1]...)
	return []row{cold, warm}, nil
}

// writeModule writes a module that requires what the one at root does, and that one. Each of its functions has a
// structure of its own.
func writeModule(root, dir string) error {
	const own = "github.com/mobula-dev/mobula"
	mod, err := os.ReadFile(filepath.Join(root, "go.mod"))
	if err != nil {
		return err
	}
	sum, err := os.ReadFile(filepath.Join(root, "go.sum"))
	if err != nil {
		return err
	}
	mod = fmt.Appendf(nil, "%s\nrequire %s v0.0.0\nreplace %[2]s => %q\n",
		strings.Replace(string(mod), own, "example.com/shop", 1), own, root)
	source := fmt.Appendf(nil, "package shop\nimport (\n%q\n%q\n%q\n)\n", "context", "time", own+"/clients/go/mobula")
	for i := range generated {
		source = fmt.Appendf(source, "type Order%d struct{ Name string; Weights []float64; Placed time.Time; "+
			"Bill mobula.Ref[int] }\n"+
			"// Ship%[1]d ships.\n//\n//mobula:remote\nfunc Ship%[1]d(ctx context.Context, o Order%[1]d, "+
			"n int) (*Order%[1]d, error) { return &o, nil }\n", i)
	}
	write := func(name string, content []byte) error { return os.WriteFile(filepath.Join(dir, name), content, 0o600) }
	return errors.Join(os.Mkdir(dir, 0o700), write("go.mod", mod), write("go.sum", sum), write("shop.go", source))
}

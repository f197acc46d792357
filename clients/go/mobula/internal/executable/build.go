package executable

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/mobula-dev/mobula/internal/cause"
)

const (
	// namedFiles is the import path of a program whose files were named on the command line, as in "go run main.go".
	namedFiles = "command-line-arguments"
	// stackMax is how many callers are searched for the directory of the source.
	stackMax = 64
	// outputDelay is how long the output of a go command that was killed is still read. Its compilers may keep the pipe
	// open.
	outputDelay = time.Second
)

// program says how an executable was built, and where its source may be.
type program struct {
	path     string // the import path of package main, or of the tested package
	isTest   bool
	settings []debug.BuildSetting
	places   []string // directories that may belong to the program's module, the most likely first
}

// thisProgram describes the running program.
func thisProgram() (program, error) {
	info, ok := debug.ReadBuildInfo()
	if !ok || info.Path == "" {
		return program{}, errors.New("this program does not record from which package it was built")
	}
	p := program{settings: info.Settings}
	p.path, p.isTest = strings.CutSuffix(info.Path, ".test")
	// The function main of a test is generated, and a test runs in the directory of its package.
	if dir := mainDir(); dir != "" && !p.isTest {
		p.places = append(p.places, dir)
	}
	// Without an import path, another program there would go unnoticed.
	if dir, err := os.Getwd(); err == nil && p.path != namedFiles {
		p.places = append(p.places, dir)
	}
	return p, nil
}

// mainDir returns the directory in which package main was compiled. It returns "" if no caller is in that package, or
// after -trimpath.
func mainDir() string {
	pcs := make([]uintptr, stackMax)
	frames := runtime.CallersFrames(pcs[:runtime.Callers(0, pcs)])
	for more := true; more; {
		var frame runtime.Frame
		if frame, more = frames.Next(); strings.HasPrefix(frame.Function, "main.") && filepath.IsAbs(frame.File) {
			return filepath.Dir(frame.File)
		}
	}
	return ""
}

// build compiles the program for the nodes, and returns the path of the executable.
func (p program) build(ctx context.Context, c Config) (string, error) {
	if _, err := exec.LookPath("go"); err != nil {
		return "", errors.New("the go command is not on PATH")
	}
	source, err := p.findSource(ctx, c.System)
	if err != nil {
		return "", err
	}
	c.Building(source)
	path := filepath.Join(c.Dir, "worker")
	command := []string{"build"}
	if p.isTest {
		command = []string{"test", "-c"}
	}
	if _, err := p.run(ctx, source, c.System, command, "-o", path, "."); err != nil {
		return "", fmt.Errorf("build %s: %w", source, err)
	}
	return path, nil
}

// findSource returns the directory of the program's package.
func (p program) findSource(ctx context.Context, system System) (string, error) {
	pattern := p.path
	if pattern == namedFiles {
		pattern = "."
	}
	for _, place := range p.places {
		if dir, err := p.run(ctx, place, system, []string{"list"}, "-e", "-find", "-f", "{{.Dir}}",
			pattern); err == nil && dir != "" {
			return dir, nil
		}
	}
	if err := cause.Of(ctx); err != nil {
		return "", err
	}
	return "", fmt.Errorf(
		"the source of %s is neither where the program was built nor in the module of the working directory", p.path,
	)
}

// run runs a go command with the settings of the program's own build, and returns its standard output. It leaves out
// the settings that need cgo or that belong to the driver's processor.
func (p program) run(ctx context.Context, dir string, system System, command []string, args ...string) (string, error) {
	var flags []string
	env := []string{"GOOS=" + system.OS, "GOARCH=" + system.Arch, "CGO_ENABLED=0"}
	for _, s := range p.settings {
		switch s.Key {
		case "-tags", "-ldflags", "-gcflags", "-trimpath":
			flags = append(flags, s.Key+"="+s.Value)
		case "GOEXPERIMENT":
			env = append(env, s.Key+"="+s.Value)
		}
	}
	cmd := exec.CommandContext(ctx, "go", slices.Concat(command, flags, args)...)
	var stderr bytes.Buffer
	cmd.Dir, cmd.Stderr, cmd.WaitDelay = dir, &stderr, outputDelay
	cmd.Env = append(cmd.Environ(), env...)
	out, err := cmd.Output()
	if err != nil && ctx.Err() != nil {
		return "", cause.Of(ctx)
	}
	if err != nil {
		return "", fmt.Errorf("%w\n%s", err, bytes.TrimSpace(stderr.Bytes()))
	}
	return strings.TrimSpace(string(out)), nil
}

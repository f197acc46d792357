// Command golang is the benchmark suite of the Go client. It has the cases of `ray microbenchmark`, and cases of its
// own for transfers, spilling, memory, the control plane and the generator. `make bench SUITES=golang` runs it.
//
// Its flags are for profiling one case without the runner:
//
//	go run ./tests/bench/golang -embedded -cpuprofile DIR -filter 'tasks async'
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/mobula-dev/mobula/tests/bench/golang/profile"
	"github.com/mobula-dev/mobula/tests/bench/sample"
)

//go:generate go run ../../../codegen/cmd/mobula-gen ../...

// config is the command line.
type config struct {
	timing   timing
	quick    bool
	filter   []string
	embedded bool
	binary   string
	profiles string
}

func parse(args []string) (config, error) {
	c := config{quick: sample.Quick(), timing: fullTiming}
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	filter := f.String("filter", "", "measure only lines whose names contain one of these `words`, separated by commas")
	f.BoolVar(&c.embedded, "embedded", false,
		"let the node be this executable, as in a user's program, in place of mobula up")
	f.StringVar(&c.binary, "mobula", "", "use this mobula `binary` in place of building one")
	f.StringVar(&c.profiles, "cpuprofile", "",
		"write CPU profiles of the driver, the workers and, with -embedded, the node to this `directory`")
	if err := f.Parse(args); err != nil {
		return c, err
	}
	if f.NArg() > 0 {
		return c, fmt.Errorf("unexpected argument %q", f.Arg(0))
	}
	if *filter != "" {
		c.filter = strings.Split(*filter, ",")
	}
	if c.quick {
		c.timing = quickTiming
	}
	return c, nil
}

// wants reports whether a line is to be measured.
func (c config) wants(name string) bool {
	for _, word := range c.filter {
		if strings.Contains(name, word) {
			return true
		}
	}
	return len(c.filter) == 0
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		_, _ = fmt.Fprintln(os.Stderr, "bench:", err) // the exit status says it too
		os.Exit(1)
	}
}

// run measures the chosen cases. It continues after a failed case, and returns all failures.
func run(ctx context.Context, args []string) (err error) {
	c, err := parse(args)
	if err != nil {
		return err
	}
	r := &runner{cfg: c, progress: os.Stderr, began: time.Now(), binary: c.binary}
	if r.root, err = moduleRoot(ctx); err != nil {
		return err
	}
	if r.dir, err = os.MkdirTemp("", "mobula-bench-"); err != nil {
		return fmt.Errorf("make a directory: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(r.dir)) }()
	if err := r.prepareProfiles(); err != nil {
		return err
	}
	broken := r.run(ctx)
	if !errors.Is(broken, errStuck) {
		r.drop()
	}
	return errors.Join(broken, r.failures)
}

// prepareProfiles makes the directory of profiles, and has this process and all that it starts listen for the signals.
// This process listens only if it was started with the variable, so it runs itself again with it.
func (r *runner) prepareProfiles() error {
	if r.cfg.profiles == "" {
		return nil
	}
	dir, err := filepath.Abs(r.cfg.profiles)
	if err != nil {
		return fmt.Errorf("profiles: %w", err)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil { //nolint:gosec // profiles are for everybody
		return fmt.Errorf("profiles: %w", err)
	}
	r.cfg.profiles = dir
	if os.Getenv(profile.Dir) == dir {
		return nil
	}
	if err := errors.Join(os.RemoveAll(r.dir), profile.Clean(dir), os.Setenv(profile.Dir, dir)); err != nil {
		return fmt.Errorf("profiles: %w", err)
	}
	return fmt.Errorf("profiles: run this program again: %w", syscall.Exec("/proc/self/exe", os.Args, os.Environ()))
}

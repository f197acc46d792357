package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/bench/golang/profile"
	"github.com/mobula-dev/mobula/tests/bench/sample"
)

// row holds the samples of one case.
type row struct {
	name, unit string
	values     []float64
}

func rowOf(name, unit string, values ...float64) row {
	return row{name: name, unit: unit, values: values}
}

const (
	// lineLimit is how long a line may take beyond its rounds, setting up included.
	lineLimit = 60 * time.Second
	// stuckLimit is how long a line may go on after its session was closed.
	stuckLimit = 15 * time.Second
)

// errStuck means that a line did not end although its session was closed: there is nothing left but to give up.
var errStuck = errors.New("the line did not end although its session was closed")

// runner runs the benchmark.
type runner struct {
	cfg      config
	root     string // of the module
	dir      string // for everything temporary
	progress io.Writer
	began    time.Time
	binary   string // mobula; empty until it was built
	node     *node  // nil until it is needed, and after a failure
	failures error  // of all cases so far
}

// run measures every line and every other row that is wanted.
func (r *runner) run(ctx context.Context) error {
	for _, l := range lines() {
		if err := r.line(ctx, l, l.name, true); err != nil {
			return err
		}
		if l.shared && !r.cfg.quick {
			if err := r.line(ctx, l, l.name+sharedSuffix, false); err != nil {
				return err
			}
		}
	}
	for _, e := range extras() {
		if !r.cfg.wants(e.name) {
			continue
		}
		r.say("%s", e.name)
		var rows []row
		err := r.guard(r.cfg.timing, e.lines, func() (err error) {
			rows, err = e.measure(ctx, r)
			return err
		})
		if fatal(ctx, err) {
			return err
		}
		r.record(e.table, rows...)
		if err != nil {
			r.fail(e.name, err)
		}
	}
	return nil
}

// line measures a line and adds its row. The error means that the benchmark cannot go on.
func (r *runner) line(ctx context.Context, l line, name string, isolated bool) error {
	if !r.cfg.wants(name) {
		return nil
	}
	r.say("%s", name)
	var rates []float64
	err := r.guard(r.cfg.timing, 1, func() (err error) {
		rates, err = r.measure(ctx, l, name, isolated)
		return err
	})
	if fatal(ctx, err) {
		return err
	}
	if err != nil {
		r.fail(name, err)
	} else {
		r.record("calls", rowOf(name, cmp.Or(l.unit, "/s"), rates...))
	}
	debug.FreeOSMemory() // what a line leaves behind is not to slow down the next one
	return nil
}

func fatal(ctx context.Context, err error) bool { return errors.Is(err, errStuck) || ctx.Err() != nil }

// measure sets a line up, times it and takes it down.
func (r *runner) measure(ctx context.Context, l line, name string, isolated bool) (rates []float64, err error) {
	if err := r.start(ctx); err != nil {
		return nil, err
	}
	s := &scene{ctx: r.node.ctx, isolated: isolated}
	defer func() { err = errors.Join(err, s.close()) }()
	call, err := l.setup(s)
	if err != nil {
		return nil, fmt.Errorf("set up: %w", err)
	}
	warm, done := func() {}, func() error { return nil }
	if r.cfg.profiles != "" {
		warm, done = r.profiles(name)
	}
	rates, err = r.cfg.timing.measure(l.times, call, warm)
	return rates, errors.Join(err, done())
}

// profiles returns what begins and ends the profiles of all processes that run this executable.
func (r *runner) profiles(name string) (begin func(), end func() error) {
	var pids []int
	var failed error
	begin = func() { pids, failed = profile.Start(r.cfg.profiles) }
	end = func() error {
		return errors.Join(failed, profile.Stop(r.cfg.profiles, pids, func(pid int) string {
			role := "worker"
			switch {
			case pid == os.Getpid():
				role = "driver"
			case pid == r.node.pid:
				role = "node"
			case isGuard(pid):
				role = "guard"
			}
			return fileName(name) + "." + role + "-" + strconv.Itoa(pid) + ".pprof"
		}))
	}
	return begin, end
}

// fileName makes a file name of a line's name.
func fileName(name string) string {
	return strings.Map(func(c rune) rune {
		if c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' {
			return c
		}
		return '-'
	}, name)
}

// start sees to it that there is a node with a session.
func (r *runner) start(ctx context.Context) error {
	if r.node != nil {
		return nil
	}
	var err error
	if r.cfg.embedded {
		r.node = &node{options: r.options()}
		err = r.node.open(ctx)
	} else {
		r.node, err = r.fresh(ctx)
	}
	if err != nil {
		r.node = nil
	}
	return err
}

// options are those of every session: workers inherit little of the environment, so the directory of profiles is handed
// to them.
func (r *runner) options() []mobula.InitOption {
	if r.cfg.profiles == "" {
		return nil
	}
	return []mobula.InitOption{mobula.WithWorkerEnv(profile.Dir, r.cfg.profiles)}
}

// fresh starts another node, with flags of its own.
func (r *runner) fresh(ctx context.Context, flags ...string) (*node, error) {
	if err := r.mobula(ctx); err != nil {
		return nil, err
	}
	return startNode(ctx, r.binary, r.dir, r.options(), flags...)
}

// mobula sees to it that there is the node's binary.
func (r *runner) mobula(ctx context.Context) error {
	if r.binary != "" {
		return nil
	}
	output := filepath.Join(r.dir, "mobula")
	if err := build(ctx, r.root, "./cmd/mobula", output, "-trimpath", "-ldflags=-s -w"); err != nil {
		return err
	}
	r.binary = output
	return nil
}

// drop gives up the node; the next line starts another one.
func (r *runner) drop() {
	if r.node == nil {
		return
	}
	if err := r.node.close(); err != nil {
		r.say("  end of the node: %v", err)
	}
	r.node = nil
}

// guard runs f, which measures some lines. When it takes too long, every goroutine is written to a file, and its
// session is closed, which ends whatever waits for it.
func (r *runner) guard(t timing, lines int, f func() error) error {
	limit := time.Duration(lines) * (t.WarmUp + time.Duration(t.Rounds)*t.Round + lineLimit)
	var late atomic.Bool
	done := make(chan error, 1)
	go func() { done <- f() }()
	select {
	case err := <-done:
		return err
	case <-time.After(limit):
		late.Store(true)
	}
	r.dump()
	if r.node != nil && r.node.closeSession != nil {
		go r.node.closeSession()
	}
	select {
	case err := <-done:
		return errors.Join(fmt.Errorf("it took more than %v", limit), err)
	case <-time.After(stuckLimit):
		return errStuck
	}
}

// dump writes the stacks of all goroutines, so that a hang can be looked into.
func (r *runner) dump() {
	f, err := os.CreateTemp("", "mobula-bench-stuck-*.txt")
	if err != nil {
		return
	}
	defer f.Close() //nolint:errcheck // it only helps to understand
	if pprof.Lookup("goroutine").WriteTo(f, 2) == nil {
		r.say("  stuck; all goroutines are in %s", f.Name())
	}
}

// say writes a line of progress, after the time since the run began.
func (r *runner) say(format string, args ...any) {
	// Nothing depends on it.
	_, _ = fmt.Fprintf(r.progress, "%4.0fs  "+format+"\n", append([]any{time.Since(r.began).Seconds()}, args...)...)
}

// record reports the samples of some cases.
func (r *runner) record(table string, rows ...row) {
	for _, w := range rows {
		err := sample.Record(sample.Cell{
			Table: table, Case: w.name, Column: "Measured", Unit: w.unit, Values: w.values,
		})
		r.failures = errors.Join(r.failures, err)
	}
}

// fail notes the failure of a case. The next case gets a new node.
func (r *runner) fail(name string, err error) {
	r.failures = errors.Join(r.failures, fmt.Errorf("%s: %w", name, err))
	r.drop()
}

// linux reports whether /proc can be read.
func linux() error {
	if runtime.GOOS != "linux" {
		return errors.New("only Linux tells the memory of a process")
	}
	return nil
}

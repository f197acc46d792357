package mobula

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"sync"
	"syscall"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/gotest"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/session"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/usermetrics"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/worker"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/platform"
	"github.com/mobula-dev/mobula/internal/stacks"
	"github.com/mobula-dev/mobula/internal/takeover"
	"github.com/mobula-dev/mobula/internal/telemetry"
)

// Takeover turns the process into a worker or a node when it was started as one, and then never returns. Generated code
// calls it from an init function of package main, after all registrations and before main. A program without generated
// code must call it at the start of main.
func Takeover() {
	if os.Getenv(takeover.EnvRole) != "" && (testsFollow() || gotest.PostponeForCoverage(takeOver)) {
		return
	}
	takeOver()
}

// takeOver runs the role that the process was started for, and exits. It returns only if the process has no role.
func takeOver() {
	child, ok, err := takeover.Take()
	if err != nil {
		takeover.Exit(err)
	}
	if !ok {
		return
	}
	switch child.Kind {
	case takeover.KindWorker:
		err = runWorker(child)
	case takeover.KindNode:
		err = runNode(child)
	default:
		err = fmt.Errorf("this program cannot be a %q", child.Kind)
	}
	code := 0
	if err != nil {
		fmt.Fprintln(os.Stderr, "mobula:", err)
		code = 1
	}
	if child.Kind == takeover.KindWorker && !gotest.Covered() {
		takeover.EndGroup(code) // what user code has started ends too
	}
	os.Exit(code) //nolint:forbidigo // in a role there is no main to return to: it is the user's, and must not run
}

// testsFollow reports whether a later init function takes the process over: that of the tests of a program.
func testsFollow() bool {
	f, err := os.Open(platform.Executable())
	if err != nil {
		return false
	}
	defer f.Close() //nolint:errcheck // it is only read
	return takeover.TestsFollow(f)
}

// lateInits looks, once for a program, whether it has init functions that workers lack, and says so.
var lateInits = sync.OnceFunc(func() {
	f, err := os.Open(platform.Executable())
	if err != nil {
		return
	}
	defer f.Close() //nolint:errcheck // it is only read
	if file := takeover.Late(f); file != "" {
		core.Warn("workers take over in " + file +
			", so they do not run the init functions in files that the go command compiles after it: " +
			"run go generate, which renames that file so that it sorts last")
	}
})

// runWorker serves tasks until the node ends the session.
func runWorker(child *takeover.Child) error {
	if err := child.Ready(); err != nil {
		return err
	}
	ctx := context.Background()
	w, rt := worker.New(), &core.Runtime{AnyRef: anyRef}
	w.PaceCollector(ctx)
	w.WhenSetUp(func() {
		tracer, err := telemetry.Open(ctx, telemetry.Config{
			Role:          "worker",
			UseGlobal:     true,
			InstallGlobal: true,
			NodeID:        child.Node,
			JobID:         child.Job,
			WorkerID:      child.Worker,
		})
		if err != nil {
			core.Warn("tracing is off: " + err.Error())
		}
		rt.Tracer.Store(tracer)
	})
	// Otherwise the node reports that the worker gives no stacks.
	if l, err := stacks.Listen(ctx, child.Worker); err == nil {
		defer l.Close() //nolint:errcheck // It only stops Serve.
		go stacks.Serve(l, w.Stacks)
	}
	if l, err := stacks.ListenPprof(ctx, child.Worker); err == nil { // Likewise.
		defer l.Close() //nolint:errcheck // It only stops ServePprof.
		go stacks.ServePprof(l)
	}
	terminate := make(chan os.Signal, 1)
	signal.Notify(terminate, syscall.SIGTERM)
	s, err := session.Open(ctx, child.Conn(), session.Config{
		Unhandled: warnInWorker,
		Hello: &mobulav1.Hello{
			Build:           Version(),
			Role:            mobulav1.Role_ROLE_WORKER,
			Secret:          child.Secret[:],
			Language:        mobulav1.Language_LANGUAGE_GO,
			LanguageVersion: runtime.Version(),
			Program:         os.Args[0],
			Functions:       core.Infos(),
			WorkerId:        child.Worker[:],
			UsesPermits:     true,
			CleansUp:        true,
		},
		Worker: w,
		Opened: func(s *session.Session) {
			rt.Session, rt.Worker, rt.Metrics = s, w, usermetrics.Open(s.Welcome().GetAddress(), child.Worker.String())
			s.SetOwner(rt)
			w.Attach(rt)
			core.Enter(rt)
		},
	})
	if err != nil {
		return fmt.Errorf("worker: %w", err)
	}
	terminated := false
	select {
	case <-s.Done():
	case <-w.Exiting():
	case <-terminate:
		terminated = true
	}
	if terminated || askedToExit(w) { // Otherwise the node is lost, and another node may already run the actors.
		w.Shutdown()
	}
	rt.Metrics.Close()
	end, cancel := context.WithTimeout(ctx, spanTimeout)
	defer cancel()
	err = rt.Tracer.Load().Close(end)
	if terminated && !askedToExit(w) && !gotest.Covered() { // The node reports the signal as the reason for the exit.
		signal.Reset(syscall.SIGTERM)
		if syscall.Kill(os.Getpid(), syscall.SIGTERM) == nil {
			<-time.After(time.Second)
		}
	}
	return err
}

// spanTimeout is how long a worker that exits waits for the export of its spans.
const spanTimeout = 2 * time.Second

func askedToExit(w *worker.Worker) bool {
	select {
	case <-w.Exiting():
		return true
	default:
		return false
	}
}

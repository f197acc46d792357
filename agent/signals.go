package agent

import (
	"context"
	"os"
	"os/signal"
	"runtime"
	"syscall"
)

// stacksMax bounds the stacks that SIGQUIT prints, in bytes.
const stacksMax = 4 << 20

// OnSignal calls end on its own goroutine at the first SIGINT, SIGTERM, SIGHUP or SIGQUIT, so that the process can shut
// down gracefully. A second signal exits at once, with status 128 plus the signal number. In both cases the system and
// the guard ensure that no worker outlives the process. SIGQUIT also prints the stacks of all goroutines. stop restores
// the default handling and waits for end to return.
func OnSignal(end func(os.Signal)) (stop func()) { return onSignal(nil, end) }

// onSignal is OnSignal. If drain is not nil and the first signal is SIGTERM, end is called only after drain.
func onSignal(drain func(context.Context), end func(os.Signal)) (stop func()) {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
	done, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		select {
		case <-done:
			return
		case s := <-signals:
			if s == syscall.SIGTERM && drain != nil {
				s = runUntilSignal(drain, signals, done)
			}
			if s == syscall.SIGQUIT {
				printStacks()
			}
			end(s)
		}
		select {
		case <-done:
		case s := <-signals:
			code := 128
			if n, ok := s.(syscall.Signal); ok {
				code += int(n)
			}
			os.Exit(code) //nolint:forbidigo // the user asked twice
		}
	}()
	return func() {
		signal.Stop(signals)
		close(done)
		<-ended
	}
}

// runUntilSignal calls work, and cancels it when a signal arrives or done is closed. It returns that signal, or else
// SIGTERM.
func runUntilSignal(work func(context.Context), signals <-chan os.Signal, done <-chan struct{}) os.Signal {
	ctx, cancel := context.WithCancel(context.Background())
	finished := make(chan struct{})
	go func() {
		defer close(finished)
		work(ctx)
	}()
	s := os.Signal(syscall.SIGTERM)
	select {
	case s = <-signals:
	case <-done:
	case <-finished:
	}
	cancel()
	<-finished
	return s
}

// printStacks writes the stacks of all goroutines to standard error.
func printStacks() {
	b := make([]byte, stacksMax)
	_, _ = os.Stderr.Write(b[:runtime.Stack(b, true)]) // There is nowhere to report a failure.
}

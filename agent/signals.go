package agent

import (
	"os"
	"os/signal"
	"runtime"
	"syscall"
)

// stacksMax bounds the stacks that SIGQUIT prints, in bytes.
const stacksMax = 4 << 20

// OnSignal calls end on its own goroutine at the first SIGINT, SIGTERM, SIGHUP or SIGQUIT, so that the process can shut down gracefully. A
// second signal exits at once, with status 128 plus the signal number. In both cases the system and the guard ensure that no worker
// outlives the process. SIGQUIT also prints the stacks of all goroutines. stop restores the default handling and waits for end to return.
func OnSignal(end func(os.Signal)) (stop func()) {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
	done, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		select {
		case <-done:
			return
		case s := <-signals:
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

// printStacks writes the stacks of all goroutines to standard error.
func printStacks() {
	b := make([]byte, stacksMax)
	_, _ = os.Stderr.Write(b[:runtime.Stack(b, true)]) // There is nowhere to report a failure.
}

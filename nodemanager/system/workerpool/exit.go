package workerpool

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// ExitKind classifies the exit of a worker.
type ExitKind uint8

// The exit kinds. The zero value means that the exit status was lost. A worker that the node asked to stop counts as
// Killed, whether it exited on request or was forced, unless it crashed while stopping.
const (
	// Clean: the worker exited on its own with code 0.
	Clean ExitKind = iota + 1
	// UserExit: the worker exited with another code, from os.Exit, log.Fatal, or a panic or fatal error of the Go
	// runtime (code 2).
	UserExit
	// Signaled: the worker was killed by a signal that the node did not send.
	Signaled
	// TakeoverFailed: the process never became a worker; ExitReason.Err says why.
	TakeoverFailed
	// Killed: the node stopped or killed the worker; ExitReason.Cause says why.
	Killed
	// OOMSuspected: the worker got a SIGKILL that the node did not send, and the kernel counted an out-of-memory kill.
	// The count is that of the node's cgroup, or of the machine if the cgroup has none.
	OOMSuspected
)

// String returns the name that lists and metrics show.
func (k ExitKind) String() string {
	switch k {
	case Clean:
		return "clean"
	case UserExit:
		return "user exit"
	case Signaled:
		return "signal"
	case TakeoverFailed:
		return "takeover failed"
	case Killed:
		return "killed"
	case OOMSuspected:
		return "out of memory suspected"
	default:
		return fmt.Sprintf("exit kind %d", uint8(k))
	}
}

// Cause is the reason why the node stopped a worker.
type Cause string

// The causes.
const (
	CauseIdle      Cause = "it was idle"
	CauseJob       Cause = "its job has ended"
	CauseCancelled Cause = "its work was cancelled"
	CauseRetired   Cause = "it was retired"
	CauseMemory    Cause = "the node ran short of memory"
	CauseShutdown  Cause = "the node is shutting down"
	CauseZygote    Cause = "the process that had forked it exited"
	// CauseMemoryLimit is also the cause if the kernel has enforced the limit.
	CauseMemoryLimit Cause = "it exceeded its memory limit"
)

// ExitReason describes how and why a worker exited. It does not change after it has been reported.
type ExitReason struct {
	Kind ExitKind
	// Code is the exit code, or -1 if a signal killed the process.
	Code int
	// Signal is the signal that killed the process, or 0 if the process exited.
	Signal     syscall.Signal
	CoreDumped bool
	// Cause is set when Kind is Killed.
	Cause Cause
	// Err is set when Kind is TakeoverFailed.
	Err error
	// LastLines is the output that best explains the exit: the start of the runtime's crash report, if any, followed by
	// the last lines.
	LastLines []string
	// Started and Ended are set for every kind.
	Started, Ended time.Time
}

// String returns a sentence for the user. It does not include LastLines.
func (r ExitReason) String() string {
	switch r.Kind {
	case Clean:
		return "the worker exited by itself with code 0"
	case UserExit:
		return fmt.Sprintf("the worker exited by itself with code %d%s", r.Code, r.headline())
	case TakeoverFailed:
		return fmt.Sprintf("the worker did not start: %v (%s)%s", r.Err, r.how(), r.headline())
	case Killed:
		return fmt.Sprintf("the node stopped the worker because %s (%s)", r.Cause, r.how())
	case OOMSuspected:
		return "the worker was killed by SIGKILL, probably by the kernel for lack of memory: the kernel has just " +
			"counted such a kill"
	case Signaled:
		if r.Signal == syscall.SIGKILL {
			return "the worker was killed by SIGKILL, which the node did not send: by the kernel for lack of " +
				"memory, or by another process"
		}
		return fmt.Sprintf("the worker was killed by %s (%s)%s", unix.SignalName(r.Signal), r.Signal, r.headline())
	default:
		return "the worker exited, but its exit status was lost"
	}
}

// LastLine returns the last non-empty line of output, or "".
func (r ExitReason) LastLine() string {
	for _, line := range slices.Backward(r.LastLines) {
		if line = strings.TrimSpace(line); line != "" {
			return line
		}
	}
	return ""
}

// how describes the exit code or signal.
func (r ExitReason) how() string {
	if r.Signal != 0 {
		return "killed by " + unix.SignalName(r.Signal)
	}
	return fmt.Sprintf("exit code %d", r.Code)
}

// headline returns the first line of a crash report as a suffix for a message, or "" if there is no report.
func (r ExitReason) headline() string {
	if len(r.LastLines) > 0 && isCrashHead([]byte(r.LastLines[0])) {
		return ": " + strings.TrimSpace(r.LastLines[0])
	}
	return ""
}

// exitFacts is what the pool knows about an exited process in addition to its wait status.
type exitFacts struct {
	cause       Cause // empty unless the pool stopped the process
	takeoverErr error // nil if the process became ready
	forced      bool  // the pool killed the process because its takeover failed
	oomCounted  func() bool
}

// classify derives the exit reason from a wait status. It calls oomCounted only if the exit could be an out-of-memory
// kill.
func classify(status unix.WaitStatus, e exitFacts) ExitReason {
	r := ExitReason{Code: -1}
	if status.Signaled() {
		r.Signal, r.CoreDumped = status.Signal(), status.CoreDump()
	} else {
		r.Code = status.ExitStatus()
	}
	oom := e.cause == "" && !e.forced && r.Signal == syscall.SIGKILL && e.oomCounted()
	crashed := r.Signal != 0 && r.Signal != syscall.SIGKILL && r.Signal != syscall.SIGTERM
	switch {
	case e.cause != "" && !crashed:
		r.Kind, r.Cause = Killed, e.cause
	case oom:
		r.Kind = OOMSuspected
	case e.takeoverErr != nil:
		r.Kind, r.Err = TakeoverFailed, e.takeoverErr
	case r.Signal != 0:
		r.Kind = Signaled
	case r.Code == 0:
		r.Kind = Clean
	default:
		r.Kind = UserExit
	}
	return r
}

// crash reports whether the exit counts against the job, which means that the worker failed and the node did not stop
// it.
func (r ExitReason) crash() bool { return r.Kind != Clean && r.Kind != Killed }

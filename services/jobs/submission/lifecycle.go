package submission

import "fmt"

// The life cycle of a submission:
//
//	PENDING ──Started──► RUNNING ──Exited with 0──► SUCCEEDED
//	   │                    ├──Exited otherwise, Aborted──► FAILED
//	   └──Aborted──► FAILED
//
// After StopRequested, Exited and Aborted lead to STOPPED instead. The request itself changes no status, so a final
// status means that the entrypoint no longer runs, unless its node was lost. A final record ignores all events.
//
// If a failure is retried, Exited and Aborted keep the status, and begin the next attempt. All events but StopRequested
// are applied through InTerm. They may therefore be repeated, and those of an earlier attempt or owner have no effect.

// Event is something that happens to a submission.
type Event interface {
	// apply changes a record that is not final, and reports whether there was anything to change.
	apply(r *Record) bool
}

// New returns the record of a submission that an owner has accepted at a time, in Unix milliseconds.
func New(request Request, uid string, owner Owner, nowMS int64) Record {
	r := Record{
		Version: 1,
		Request: request,
		UID:     uid,
		Owner:   owner,
		Status:  Pending,
		Message: "Job has not started yet.",
		StartMS: nowMS,
	}
	if request.HasDemand() || request.MaxRetries() > 0 {
		r.Version = FormatVersion
	}
	if request.HasDemand() {
		r.Message += " It may be waiting for a node that has its resources and labels."
	}
	return r
}

// Apply returns the record after an event, and whether it differs from the record before.
func (r Record) Apply(e Event) (_ Record, changed bool) {
	changed = !r.Status.Final() && e.apply(&r)
	return r, changed
}

// InTerm returns an event that is ignored once the attempt or the owner differs from that of r.
func (r Record) InTerm(e Event) Event { return termEvent{r.Term(), e} }

type termEvent struct {
	term  string
	event Event
}

func (e termEvent) apply(r *Record) bool { return r.Term() == e.term && e.event.apply(r) }

// TakenOver says that a movable submission has a new owner.
type TakenOver struct {
	// Owner and Arrival are as in Record.
	Owner   Owner
	Arrival uint64
	// Placed says whether the record had a supervisor when the new owner decided. If that has changed, the event is
	// ignored.
	Placed bool
}

func (e TakenOver) apply(r *Record) bool {
	if !r.Movable() || e.Placed != (r.Supervisor != nil) {
		return false
	}
	r.Owner, r.Arrival, r.Takeovers = e.Owner, e.Arrival, r.Takeovers+1
	return true
}

// LogCopied says that a new owner has the log of the current attempt.
type LogCopied struct {
	// Log is the copy.
	Log Log
}

func (e LogCopied) apply(r *Record) bool {
	changed := r.Log != e.Log
	r.Log = e.Log
	return changed
}

// Placed says that the submission has left the queue, because a supervisor has its resources and its packages.
type Placed struct {
	// Supervisor is the only one that may run the current attempt.
	Supervisor Supervisor
}

func (e Placed) apply(r *Record) bool {
	if r.Supervisor != nil || r.StopRequested {
		return false
	}
	r.Supervisor, r.Log, r.Message = &e.Supervisor, r.NewLog(),
		r.subject()+" has not started yet. Its runtime environment is being set up."
	return true
}

// Started says that the entrypoint runs.
type Started struct {
	// Node is the entrypoint's node, in hexadecimal.
	Node string
}

func (e Started) apply(r *Record) bool {
	if r.Status == Running && r.Node == e.Node {
		return false
	}
	r.Status, r.Message, r.Node = Running, r.subject()+" is currently running.", e.Node
	return true
}

// DriverConnected says that a program of the entrypoint has called init.
type DriverConnected struct {
	// Driver is that program.
	Driver DriverInfo
}

func (e DriverConnected) apply(r *Record) bool {
	if r.Driver != nil && *r.Driver == e.Driver {
		return false
	}
	r.Driver = &e.Driver
	return true
}

// StopRequested says that a client wants the submission to stop.
type StopRequested struct{}

func (StopRequested) apply(r *Record) bool {
	changed := !r.StopRequested
	r.StopRequested = true
	return changed
}

// Exited says that the entrypoint has exited.
type Exited struct {
	// AtMS is the time, in Unix milliseconds.
	AtMS int64
	// Code is as Record.ExitCode.
	Code int
	// LastLines are the last lines of the log.
	LastLines string
}

func (e Exited) apply(r *Record) bool {
	// The kernel sends SIGKILL when memory is short. A shell adds 128 to the signal of its child.
	killed := e.Code == -9 || e.Code == 128+9
	if e.Code != 0 && r.MayRetry() && (killed || r.Request.RetryErrors()) {
		retry(r, e.AtMS, CommandError, fmt.Sprintf("The entrypoint has exited with code %d.", e.Code))
		return true
	}
	r.ExitCode = &e.Code
	if e.Code == 0 {
		finish(r, e.AtMS, Succeeded, "", "Job finished successfully.")
	} else {
		finish(r, e.AtMS, Failed,
			CommandError, fmt.Sprintf("Job entrypoint command failed with exit code %d, last available logs:\n%s",
				e.Code, e.LastLines))
	}
	return true
}

// Aborted says that the entrypoint will never start, or that its exit will never be known.
type Aborted struct {
	// AtMS is the time, in Unix milliseconds.
	AtMS int64
	// Type and Message say why.
	Type    ErrorType
	Message string
	// Permanent says that the failure is never retried.
	Permanent bool
}

func (e Aborted) apply(r *Record) bool {
	if !e.Permanent && r.MayRetry() && (e.Type == SupervisorDied || r.Request.RetryErrors()) {
		retry(r, e.AtMS, e.Type, e.Message)
	} else {
		finish(r, e.AtMS, Failed, e.Type, e.Message)
	}
	return true
}

// finish makes the status final. The clock of another node may be behind the owner's, so the end is never set before
// the start.
func finish(r *Record, atMS int64, status Status, errorType ErrorType, message string) {
	if r.StopRequested {
		status, errorType, message = Stopped, "", "Job was intentionally stopped."
	}
	r.Status, r.ErrorType, r.Message, r.EndMS = status, errorType, message, max(atMS, r.StartMS)
}

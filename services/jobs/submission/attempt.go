package submission

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

const (
	// MaxRetriesKey is the key of the metadata that says how often a submission runs again.
	MaxRetriesKey = "mobula.dev/max-retries"
	// RetryErrorsKey is the key that says whether a failure of the entrypoint is retried too.
	RetryErrorsKey = "mobula.dev/retry-errors"
	// retriesMax and summaryMax, in characters, keep the earlier attempts within the room that a record has beside its
	// request.
	retriesMax = 100 // limits.md: submissionRetries
	summaryMax = 200
)

// Attempt is a run of a submission that has failed and was retried.
type Attempt struct {
	// JobID is the job of its last driver, and Node is its entrypoint's node. Both are in hexadecimal, or empty.
	JobID string `json:"job_id,omitempty"`
	Node  string `json:"node_id,omitempty"`
	// EndMS, ErrorType and Message say when and why it has failed. Message is one line.
	EndMS     int64     `json:"end_time"`
	ErrorType ErrorType `json:"error_type"`
	Message   string    `json:"message"`
	// Log is its log.
	Log Log `json:"log,omitzero"`
}

// Log says where the log of one attempt is. The zero value is the empty log of an attempt that has had no supervisor.
type Log struct {
	// Node has a file with that Name in its log directory.
	Node string `json:"node"`
	Name string `json:"name"`
	// Base is how many bytes of the log come before the file.
	Base int64 `json:"base,omitempty"`
}

// Supervisor identifies the actor that runs one attempt.
type Supervisor struct {
	// Name is the actor's name. It is empty if the actor runs on the owner and stops with it.
	Name string `json:"name,omitempty"`
	// Actor and Job are ids in hexadecimal.
	Actor string `json:"actor"`
	Job   string `json:"job"`
	// Host and PID are its node and its process.
	Host Owner `json:"host"`
	PID  int   `json:"pid"`
	// Token is the id of the entrypoint's token, if that token is valid on all nodes.
	Token string `json:"token,omitempty"`
}

// MaxRetries returns how often a checked request may run again.
func (r Request) MaxRetries() int {
	n, _ := strconv.Atoi(r.Metadata[MaxRetriesKey]) // A missing key means 0.
	return n
}

// RetryErrors reports whether a checked request also runs again after a failure of its own.
func (r Request) RetryErrors() bool { return r.Metadata[RetryErrorsKey] == "true" }

func (r Request) checkRetries() error {
	if text, given := r.Metadata[MaxRetriesKey]; given {
		if n, err := strconv.Atoi(text); err != nil || n < 0 || n > retriesMax {
			return fmt.Errorf("the number of retries (%s) is %.40q, but must be an integer from 0 to %d",
				MaxRetriesKey, text, retriesMax)
		}
	}
	if text, given := r.Metadata[RetryErrorsKey]; given && text != "true" && text != "false" {
		return fmt.Errorf("%s is %.40q, but must be true or false", RetryErrorsKey, text)
	}
	if r.RetryErrors() && r.MaxRetries() == 0 {
		return fmt.Errorf("retrying errors (%s) needs a number of retries (%s) above 0", RetryErrorsKey, MaxRetriesKey)
	}
	return nil
}

// Attempt returns the number of the current attempt, from 1.
func (r Record) Attempt() int { return len(r.Earlier) + 1 }

// MayRetry reports whether another attempt may follow the current one.
func (r Record) MayRetry() bool {
	return r.Movable() && !r.StopRequested && len(r.Earlier) < r.Request.MaxRetries()
}

// Term names the current attempt under the current owner. It is never used again after either has changed.
func (r Record) Term() string { return fmt.Sprintf("%s-%d-%d", r.UID, r.Attempt(), r.Takeovers) }

// NewLog returns where the current owner writes the log of the current attempt.
func (r Record) NewLog() Log {
	name := r.UID
	if r.Movable() {
		name = r.Term()
	}
	return Log{Node: r.Owner.Node, Name: "submission-" + name + ".log"}
}

// LogOf returns the log of an attempt, whose number is from 1 to that of the current attempt.
func (r Record) LogOf(attempt int) Log {
	switch {
	case !r.Movable():
		return r.NewLog()
	case attempt < r.Attempt():
		return r.Earlier[attempt-1].Log
	default:
		return r.Log
	}
}

// SupervisorName returns the name of the nth supervisor that is created in the current term.
func (r Record) SupervisorName(nth int) string { return r.Term() + "/" + strconv.Itoa(nth) }

// Needs reports whether the supervisor with a name runs the current attempt, or may still be chosen for it.
func (r Record) Needs(name string) bool {
	switch {
	case r.Status.Final():
		return false
	case r.Supervisor != nil:
		return r.Supervisor.Name == name
	default:
		return strings.HasPrefix(name, r.Term()+"/")
	}
}

// retry begins the next attempt. The status stays, because Ray's clients know no status for a retry.
func retry(r *Record, atMS int64, errorType ErrorType, message string) {
	line, _, _ := strings.Cut(message, "\n")
	failed := Attempt{
		Node: r.Node, EndMS: atMS, ErrorType: errorType, Message: fmt.Sprintf("%.*s", summaryMax, line), Log: r.Log,
	}
	if r.Driver != nil {
		failed.JobID = r.Driver.ID
	}
	r.Earlier = append(slices.Clone(r.Earlier), failed)
	r.Supervisor, r.Log, r.Node, r.Driver = nil, Log{}, "", nil
	r.Message = r.subject() + " has not started yet. The attempt before it has failed: " + failed.Message
}

// subject returns the first words of a message about the current attempt.
func (r Record) subject() string {
	if len(r.Earlier) == 0 {
		return "Job"
	}
	return fmt.Sprintf("Attempt %d of %d", r.Attempt(), r.Request.MaxRetries()+1)
}

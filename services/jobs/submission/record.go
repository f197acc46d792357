// Package submission has the record of a submission, and its life cycle as a pure state machine. A submission is a
// shell command, the entrypoint, that the cluster runs for a client. The package also has the JSON bodies of the Jobs
// API.
package submission

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
)

// FormatVersion is the newest version of the stored form of a Record. Fields may be added within a version.
//
// A submission of version 1 fails with its owner, and one of version 2 is taken over. A node that knows only version 1
// would fail both. A submission that starts at once on its owner and has no retries still gets version 1, so that such
// a node can read it.
const FormatVersion = 2

// Status is where a submission stands. Ray's clients fail on any other value.
type Status string

// The statuses.
const (
	Pending   Status = "PENDING"
	Running   Status = "RUNNING"
	Succeeded Status = "SUCCEEDED"
	Failed    Status = "FAILED"
	Stopped   Status = "STOPPED"
)

// Final reports whether the status never changes again.
func (s Status) Final() bool { return s != Pending && s != Running }

// ErrorType says why a submission has failed. The values are Ray's.
type ErrorType string

// The error types.
const (
	// CommandError means that the entrypoint has exited with a code other than 0.
	CommandError ErrorType = "JOB_ENTRYPOINT_COMMAND_ERROR"
	// CommandStartError means that the shell could not be started.
	CommandStartError ErrorType = "JOB_ENTRYPOINT_COMMAND_START_ERROR"
	// SetupFailure means that the runtime environment could not be set up.
	SetupFailure ErrorType = "RUNTIME_ENV_SETUP_FAILURE"
	// StartFailure means that the supervisor could not be started.
	StartFailure ErrorType = "JOB_SUPERVISOR_ACTOR_START_FAILURE"
	// StartTimeout means that no node had the entrypoint's resources in time.
	StartTimeout ErrorType = "JOB_SUPERVISOR_ACTOR_START_TIMEOUT"
	// SupervisorDied means that the supervisor, its node or the owner was lost.
	SupervisorDied ErrorType = "JOB_SUPERVISOR_ACTOR_DIED"
)

// Record is what the control plane keeps of a submission.
type Record struct {
	// Version is from 1 to FormatVersion.
	Version int `json:"version"`
	// Request is what the client has asked for. Its SubmissionID is set.
	Request Request `json:"request"`
	// UID is random. It distinguishes the submission from earlier ones with the same id, and names its log.
	UID string `json:"uid"`
	// Owner is the node that has accepted the submission or taken it over. It writes the log, and records the
	// submission's progress.
	Owner Owner `json:"owner"`
	// Takeovers counts the changes of the owner.
	Takeovers int `json:"takeovers,omitempty"`
	// Status, Message and ErrorType say where the submission stands, and why.
	Status    Status    `json:"status"`
	Message   string    `json:"message"`
	ErrorType ErrorType `json:"error_type,omitempty"`
	// Arrival numbers the submissions of one owner from 1. In version 1, it is 0 unless the submission is in the queue.
	Arrival uint64 `json:"arrival,omitempty"`
	// StopRequested asks the owner to stop the submission.
	StopRequested bool `json:"stop_requested,omitempty"`
	// StartMS is when the submission was accepted, and EndMS when its status became final, in Unix milliseconds.
	StartMS int64 `json:"start_ms"`
	EndMS   int64 `json:"end_ms,omitempty"`
	// Node is the node that runs the entrypoint, in hexadecimal. It is empty until the entrypoint has started.
	Node string `json:"node,omitempty"`
	// Driver is the last program of the entrypoint that has called init, if any has.
	Driver *DriverInfo `json:"driver,omitempty"`
	// ExitCode is set if the entrypoint has exited. It is the negative number of a signal that has killed the
	// entrypoint.
	ExitCode *int `json:"exit_code,omitempty"`
	// Supervisor is recorded before it may start the entrypoint. It is nil while the current attempt waits, and in
	// version 1.
	Supervisor *Supervisor `json:"supervisor,omitempty"`
	// Log is the log of the current attempt. LogOf reads it.
	Log Log `json:"log,omitzero"`
	// Earlier has the attempts that were retried, the oldest first.
	Earlier []Attempt `json:"earlier_attempts,omitempty"`
	// Packages has the SHA-256 of each uploaded package that is small enough for the control plane, by the package's
	// name.
	Packages map[string]string `json:"packages,omitempty"`
}

// Owner identifies one epoch of a node.
type Owner struct {
	// Node is the node's id in hexadecimal.
	Node string `json:"node"`
	// Epoch counts the node's starts.
	Epoch uint64 `json:"epoch"`
}

// ID returns the submission's id.
func (r Record) ID() string { return r.Request.SubmissionID }

// Movable reports whether another node takes the submission over when its owner is lost.
func (r Record) Movable() bool { return r.Version > 1 }

// Encode returns the stored form of a record.
func (r Record) Encode() ([]byte, error) { return json.Marshal(r) }

// Decode reads the stored form of a record.
func Decode(data []byte) (Record, error) {
	var r Record
	err := json.Unmarshal(data, &r)
	switch {
	case r.Version > FormatVersion:
		return Record{}, fmt.Errorf(
			"the record has format %d, and this node reads formats up to %d: ask a node with a newer version",
			r.Version, FormatVersion,
		)
	case err != nil:
		return Record{}, fmt.Errorf("the record is corrupt: %w", err)
	case r.Version < 1 || !slices.Contains([]Status{Pending, Running, Succeeded, Failed, Stopped}, r.Status):
		return Record{}, fmt.Errorf("the record is corrupt: it has the format %d and the status %.20q",
			r.Version, r.Status)
	}
	return r, nil
}

// Stored is a record as it was read from the control plane.
type Stored struct {
	Record
	// Revision changes with each write of the record.
	Revision uint64
	// Bytes is the length of the stored form.
	Bytes int
}

// Excess returns the finished records that must be deleted, so that at most countMax of them remain, with at most
// bytesMax together. Those that have finished last remain.
func Excess(all []Stored, countMax, bytesMax int) []Stored {
	finished := slices.DeleteFunc(slices.Clone(all), func(s Stored) bool { return !s.Status.Final() })
	// The last write made the status final.
	slices.SortFunc(finished, func(a, b Stored) int { return cmp.Compare(b.Revision, a.Revision) })
	for i, s := range finished {
		if bytesMax -= s.Bytes; i == countMax || bytesMax < 0 {
			return finished[i:]
		}
	}
	return nil
}

package submission

import (
	"maps"
	"slices"

	"github.com/mobula-dev/mobula/internal/redact"
)

// The values of Details.Type.
const (
	TypeSubmission = "SUBMISSION"
	// TypeDriver is a program that has connected to a node without being submitted.
	TypeDriver = "DRIVER"
)

// Details is the answer to GET /api/jobs/ID. It has Ray's fields, in which null stands for a value that is not known.
type Details struct {
	// Type is TypeSubmission or TypeDriver.
	Type string `json:"type"`
	// SubmissionID is null for a plain driver.
	SubmissionID *string `json:"submission_id"`
	// JobID and Driver are null until the entrypoint has called init.
	JobID  *string     `json:"job_id"`
	Driver *DriverInfo `json:"driver_info"`
	// The following fields are as in Record and Request.
	Status     Status            `json:"status"`
	Entrypoint string            `json:"entrypoint"`
	Message    string            `json:"message"`
	ErrorType  *ErrorType        `json:"error_type"`
	StartMS    int64             `json:"start_time"`
	EndMS      *int64            `json:"end_time"`
	Metadata   map[string]string `json:"metadata"`
	RuntimeEnv RuntimeEnv        `json:"runtime_env"`
	Node       *string           `json:"driver_node_id"`
	ExitCode   *int              `json:"driver_exit_code"`
	// AgentAddress is always null, because only the owner has an HTTP API for the submission.
	AgentAddress *string `json:"driver_agent_http_address"`
	// The following fields are as in Record and Request. Ray lacks them, and its clients ignore them.
	Owner      string    `json:"owner_node_id,omitempty"`
	Attempt    int       `json:"attempt,omitempty"`
	MaxRetries int       `json:"max_retries,omitempty"`
	Earlier    []Attempt `json:"earlier_attempts,omitempty"`
}

// DriverInfo describes a program that has called init.
type DriverInfo struct {
	// ID is its job's id in hexadecimal.
	ID string `json:"id"`
	// IP is the address of its node.
	IP string `json:"node_ip_address"`
	// PID is its process id. Ray's clients expect a string.
	PID string `json:"pid"`
}

// Details returns the record as clients see it.
func (r Record) Details() Details {
	d := Details{
		Type:         TypeSubmission,
		SubmissionID: unlessZero(r.ID()),
		Driver:       r.Driver,
		Status:       r.Status,
		Entrypoint:   r.Request.Entrypoint,
		Message:      r.Message,
		ErrorType:    unlessZero(r.ErrorType),
		StartMS:      r.StartMS,
		EndMS:        unlessZero(r.EndMS),
		Metadata:     r.Request.Metadata,
		RuntimeEnv:   r.Request.RuntimeEnv,
		Node:         unlessZero(r.Node),
		ExitCode:     r.ExitCode,
	}
	if r.UID != "" {
		d.Owner, d.Attempt = r.Owner.Node, r.Attempt()
	}
	if r.Movable() {
		d.MaxRetries = r.Request.MaxRetries()
	}
	for _, a := range r.Earlier {
		a.Log = Log{}
		d.Earlier = append(d.Earlier, a)
	}
	if r.Driver != nil {
		d.JobID = &r.Driver.ID
	}
	if d.Metadata == nil {
		d.Metadata = map[string]string{}
	}
	if d.RuntimeEnv == nil {
		d.RuntimeEnv = RuntimeEnv{}
	}
	return d
}

// WithoutLogins returns the details without the secrets in their URLs.
func (d Details) WithoutLogins() Details {
	d.Entrypoint, d.Message, d.RuntimeEnv = redact.URLs(d.Entrypoint), redact.URLs(d.Message),
		d.RuntimeEnv.WithoutLogins()
	d.Metadata, d.Earlier = maps.Clone(d.Metadata), slices.Clone(d.Earlier)
	for key, value := range d.Metadata {
		d.Metadata[key] = redact.URLs(value)
	}
	for i := range d.Earlier {
		d.Earlier[i].Message = redact.URLs(d.Earlier[i].Message)
	}
	return d
}

// HasJob reports whether a job belongs to the last driver of some attempt.
func (d Details) HasJob(id string) bool {
	return d.JobID != nil && *d.JobID == id ||
		slices.ContainsFunc(d.Earlier, func(a Attempt) bool { return a.JobID == id })
}

func unlessZero[T comparable](value T) *T {
	var zero T
	if value == zero {
		return nil
	}
	return &value
}

// LogPage is the answer to GET /api/jobs/ID/logs/page.
type LogPage struct {
	// Text is the next part of the log. It may be empty.
	Text string `json:"text"`
	// Next is the offset at which the following part begins.
	Next int64 `json:"next"`
	// Done says that the status is final, and that the log ends here.
	Done bool `json:"done"`
}

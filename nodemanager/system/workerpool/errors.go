package workerpool

import (
	"errors"
	"fmt"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
)

var (
	// ErrClosed means that the pool is closed. No worker was started.
	ErrClosed = errors.New("the worker pool is closed")
	// ErrNotRunning means that the pool has no such worker, or that the worker has exited.
	ErrNotRunning = errors.New("the worker is not running")
	// ErrRunning means that a worker with this id is already running. No worker was started.
	ErrRunning = errors.New("the worker is already running")
)

// LimitError means that the pool has reached its limit of processes. No worker was started.
type LimitError struct {
	Max int
}

func (e *LimitError) Error() string {
	return fmt.Sprintf("the node has %d worker processes, which is its limit", e.Max)
}

// BackoffError means that the job's workers crash repeatedly, so the job must wait. No worker was started.
type BackoffError struct {
	Job        id.Job
	Crashes    int
	RetryAfter time.Duration
}

func (e *BackoffError) Error() string {
	return fmt.Sprintf("%d workers of job %v crashed in a row: the next may start in %v", e.Crashes, e.Job,
		e.RetryAfter.Round(time.Millisecond))
}

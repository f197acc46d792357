package shardcore

import (
	"errors"
	"fmt"
)

// Errors after which it is certain that nothing was executed.
var (
	// ErrBusy says that the queue of pending writes is full.
	ErrBusy = errors.New("control plane is busy: the queue of pending writes is full")
	// ErrNoLeader says that the shard has no leader at the moment, or that it is not this server.
	ErrNoLeader = errors.New("control plane has no leader")
	// ErrMoving says that the slots in question are on their way to a new shard.
	ErrMoving = errors.New("control plane is moving records to a new shard")
	// ErrDiskFull says that the disk is full. Reads continue, and writes resume as soon as there is space.
	ErrDiskFull = errors.New("control plane refuses writes: its disk is full")
	// ErrDiskStalled says that the disk has not responded within the timeout. Reads on a sole voter continue, and
	// writes resume as soon as the disk responds.
	ErrDiskStalled = errors.New("control plane refuses writes: its disk does not answer")
	// ErrClosed says that the shard is closing or closed.
	ErrClosed = errors.New("control plane is closed")
	// ErrNotAlone says that a directory was opened without the other servers or shards to which it belongs.
	ErrNotAlone = errors.New("the directory belongs to a control plane with several servers or shards")
	// ErrForgotten says that changes after the wanted revision are no longer, or not, known.
	ErrForgotten = errors.New("changes after that revision are not known")
)

// UnknownError says that a write may have been executed, or may be executed later. Repeating it with the same request
// ids gives its result.
type UnknownError struct{ cause error }

// Unknown returns the error of a write that may have been executed before it failed.
func Unknown(cause error) error {
	if _, ok := errors.AsType[*UnknownError](cause); ok {
		return cause
	}
	return &UnknownError{cause}
}

// Error says so, and why it is not known.
func (e *UnknownError) Error() string {
	return fmt.Sprintf("the write may have been executed: %v; repeat it with the same request ids", e.cause)
}

// Unwrap returns why it is not known.
func (e *UnknownError) Unwrap() error { return e.cause }

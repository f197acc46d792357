package shard

import (
	"errors"
	"fmt"
)

// LockedError says that another process is using the directory.
type LockedError struct {
	// Dir is the directory.
	Dir string
	// PID is the process that holds the lock, or 0 if it is not known.
	PID int
}

// Error names the holder.
func (e *LockedError) Error() string {
	if e.PID == 0 {
		return fmt.Sprintf("directory %s is in use by another process", e.Dir)
	}
	return fmt.Sprintf("directory %s is in use by process %d", e.Dir, e.PID)
}

// ErrDamaged is matched by every CorruptError.
var ErrDamaged = errors.New("the directory is damaged")

// CorruptError says that a file on the disk is corrupt.
type CorruptError struct {
	// Path is the file or directory.
	Path string
	// Err is what is wrong with it.
	Err error
}

// Error says what is wrong and what to do.
func (e *CorruptError) Error() string {
	return fmt.Sprintf("%s is damaged: %v; restore the directory from a backup, or move it away to start empty, "+
		"or to catch up from other servers", e.Path, e.Err)
}

// Unwrap returns what is wrong.
func (e *CorruptError) Unwrap() error { return e.Err }

// Is reports that every CorruptError is ErrDamaged.
func (e *CorruptError) Is(target error) bool { return target == ErrDamaged }

func corrupt(path, format string, args ...any) error {
	return &CorruptError{Path: path, Err: fmt.Errorf(format, args...)}
}

package mobula

import (
	"context"
	"os"
	"path/filepath"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/taskfile"
)

// Replay runs a failed task again on the calling goroutine, where a debugger can stop it. Workers save failed tasks if
// MOBULA_SAVE_FAILED_TASKS names a directory, and the task's error then names the file. Replay needs a session only if
// the function uses one.
//
// It returns the function's results, or the items of its stream, and the function's own error. A panic is not
// recovered. If the file is damaged, or if this program lacks the function or has it with another signature, the
// function is not called and the error is an *Error.
func Replay(ctx context.Context, path string) ([]any, error) {
	t, err := taskfile.Read(path)
	if err != nil {
		return nil, &Error{Kind: InvalidArgument, Message: err.Error(), Execution: NotExecuted, cause: err}
	}
	info := TaskInfo{TaskID: t.ID, JobID: t.Job, NodeID: t.Node, Function: t.Function, Attempt: int(t.Attempt)}
	results, ran, err := core.Replay(context.WithValue(ctx, replayedKey{}, info), t)
	if !ran {
		return nil, public(err)
	}
	return results, err
}

// replayedKey is the key of the TaskInfo in the context of a replayed task.
type replayedKey struct{}

// passSaveDirectory tells the job's workers where to save failed tasks, unless an option does. A worker's own directory
// may be a temporary copy, so a local driver resolves a relative path.
func passSaveDirectory(workerEnv map[string]string, local bool) {
	dir := os.Getenv(taskfile.Variable)
	if _, given := workerEnv[taskfile.Variable]; given || dir == "" {
		return
	}
	if absolute, err := filepath.Abs(dir); err == nil && local {
		dir = absolute
	}
	workerEnv[taskfile.Variable] = dir
}

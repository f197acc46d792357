package workers

import (
	"fmt"
	"maps"
	"slices"

	"github.com/mobula-dev/mobula/internal/interpreter"
	"github.com/mobula-dev/mobula/internal/workdir"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// jobPool is the state of a job's workers on this node.
type jobPool struct {
	environments map[string]*Environment // the runtime environments that must be set up, by their keys
	launchError  error                   // why the latest attempt to create a process failed, or nil
	prestarted   bool                    // the job's first task has caused more workers to start
	preloaded    bool                    // a task has succeeded, so preloading no longer delays the first result
	plainStarts  int                     // how many workers were started without waiting for imports

	// The workers use these if the node lacks the driver's interpreter or directory. workerpool.Pool decides that when
	// it starts a process, because the decision needs the disk.
	python, anyPython *interpreter.Choice
	scratch           *workdir.Scratch
}

// poolOfJob returns what this package keeps for a job.
func poolOfJob(j *kernel.Job) *jobPool { return kernel.StateOf[jobPool](&j.Pool) }

// LaunchErrorOf returns why the latest attempt to create a process for a job failed, or nil.
func LaunchErrorOf(j *kernel.Job) error { return poolOfJob(j).launchError }

// scratchOf returns the scratch directory of a job. Its name is unique, because a job can leave a node and return.
func scratchOf(j *kernel.Job, nodeDir string) *workdir.Scratch {
	pool := poolOfJob(j)
	if pool.scratch == nil {
		pool.scratch = &workdir.Scratch{Path: workdir.ScratchPath(nodeDir, fmt.Sprintf("%v-%x", j.ID, j.Started))}
	}
	return pool.scratch
}

// sortedEnvironments returns the environments of a job in the order of their keys.
func sortedEnvironments(j *kernel.Job) []*Environment {
	byKey := poolOfJob(j).environments
	list := make([]*Environment, 0, len(byKey))
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		list = append(list, byKey[key])
	}
	return list
}

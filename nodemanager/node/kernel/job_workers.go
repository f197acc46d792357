package kernel

import (
	"errors"
	"os"
	"sync/atomic"

	"github.com/mobula-dev/mobula/nodemanager/system/runtimeenv"
)

// JobWorkers says how the workers of a job are started.
type JobWorkers struct {
	Args      []string                     // Hello.worker_args
	Version   string                       // of the driver's language; empty in the stored spec of an earlier version
	Away      bool                         // the job comes from another node, or from the spec of a restorable actor
	Dir       string                       // DriverDir, or "" if the job is away and this node cannot use it
	DriverDir string                       // the driver's working directory, which may not exist on this node
	Env       map[string]string            // the variables of all of the job's workers
	Envs      map[string]map[string]string // the variables that templates add to Env, by environment key
	// Since the last check of view.LimitWarner, a peer has asked for capacity at the limit on workers.
	PeerWaits bool

	DriverDirMissing atomic.Bool // the result of CheckDriverDir, which is written without the node's lock
}

// CheckDriverDir notes whether this node has the directory of a job's driver. The caller must not hold the lock,
// because a file system can hang.
func (w *JobWorkers) CheckDriverDir() {
	if w.DriverDir != "" {
		_, err := os.Stat(w.DriverDir)
		w.DriverDirMissing.Store(errors.Is(err, os.ErrNotExist))
	}
}

// NotePeerAtLimit notes that a peer has asked for capacity while the node was at its limit on workers.
func (w *JobWorkers) NotePeerAtLimit() { w.PeerWaits = true }

// ForgetWaitingPeers begins the next interval of view.LimitWarner. A peer that still waits asks again.
func (w *JobWorkers) ForgetWaitingPeers() { w.PeerWaits = false }

// RuntimeOf returns the runtime environment of the job's workers that have that environment key.
func (j *Job) RuntimeOf(env string) runtimeenv.Env {
	r, _ := runtimeenv.Parse(j.RuntimeText(env)) // It was checked when the job or the template was registered.
	return r
}

// RuntimeText is RuntimeOf as JSON.
func (j *Job) RuntimeText(env string) string {
	if text, ok := j.Workers.Envs[env][runtimeenv.EnvVariable]; ok {
		return text
	}
	return j.Workers.Env[runtimeenv.EnvVariable]
}

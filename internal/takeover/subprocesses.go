package takeover

import (
	"slices"
	"strings"
)

// With these variables of Ray, a worker's subprocesses continue after the worker has exited.
const (
	envGroupCleanup = "RAY_process_group_cleanup_enabled"
	envKillChildren = "RAY_kill_child_processes_on_worker_exit"
)

// KeepsGroup reports whether a worker with this environment leaves its process group running when it exits.
func KeepsGroup(environment []string) bool { return turnsOff(environment, envGroupCleanup) }

// OutlivesWorker reports whether a subprocess with this environment may continue after its worker has exited.
func OutlivesWorker(environment []string) bool {
	return KeepsGroup(environment) || turnsOff(environment, envKillChildren)
}

func turnsOff(environment []string, name string) bool {
	return slices.ContainsFunc(environment, func(entry string) bool {
		value, ok := strings.CutPrefix(entry, name+"=")
		return ok && (value == "0" || strings.EqualFold(value, "false"))
	})
}

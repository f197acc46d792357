package raycmd

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/cmd/mobula/termination"
)

// The variables with which Ray's autoscaler overrides the flags of "ray start".
const resourcesVariable, labelsVariable = "RAY_OVERRIDE_RESOURCES", "RAY_OVERRIDE_LABELS"

// isOn reports whether a variable has a value that does not turn it off.
func isOn(name string) bool {
	return !slices.Contains([]string{"", "0", "false"}, strings.ToLower(os.Getenv(name)))
}

// applyVariables applies Ray's variables to a node's configuration. It returns one sentence for each variable that has
// no effect, although its user may expect one. It refuses no value, because version 0.3.0 starts with all of them.
func applyVariables(cfg *agent.Config) (notes []string) {
	for _, v := range []struct{ name, why string }{
		{"RAY_BACKEND_LOG_JSON", "a node writes its own log as text"},
		{"RAY_CLUSTER_ACTIVITY_HOOK", "this command runs no Python"},
		{"RAY_DASHBOARD_AGGREGATOR_AGENT_EVENTS_EXPORT_ADDR", "use the state API"},
		{"RAY_DEFAULT_OBJECT_STORE_MAX_MEMORY_BYTES", "use --object-store-memory"},
		{"RAY_DEFAULT_OBJECT_STORE_MEMORY_PROPORTION", "use --object-store-memory"},
		{"RAY_LOG_TO_STDERR", `use "mobula logs"`},
		{"RAY_ROTATION_BACKUP_COUNT", "a node rotates its logs at fixed limits"},
		{"RAY_ROTATION_MAX_BYTES", "a node rotates its logs at fixed limits"},
		{"RAY_START_HOOK", "this command runs no Python"},
		{"RAY_SYMMETRIC_RUN_CLUSTER_WAIT_TIMEOUT", "use --join-timeout"},
		{"RAY_USE_MULTIPROCESSING_CPU_COUNT", "use --num-cpus"},
	} {
		if isOn(v.name) {
			notes = append(notes, fmt.Sprintf("%s does nothing: %s.", v.name, v.why))
		}
	}
	notes = append(notes, programNotes()...)
	if _, ok := termination.RayDrainTimeout(); !ok && os.Getenv(termination.RayDrainVariable) != "" {
		notes = append(notes, termination.RayDrainVariable+" does nothing: it must be a number of seconds.")
	}
	if cfg.SpillDir == "" {
		var err error
		if cfg.SpillDir, err = defaultSpillDir(); err != nil {
			notes = append(notes, fmt.Sprintf("Ray's variable for spilling does nothing: %v.", err))
		}
	}
	if text := os.Getenv(resourcesVariable); text != "" && !overrideResources(cfg, text) {
		notes = append(notes, resourcesVariable+" does nothing: it must be a JSON object of quantities.")
	}
	if text := os.Getenv(labelsVariable); text != "" {
		var labels map[string]string
		if json.Unmarshal([]byte(text), &labels) != nil {
			return append(notes, labelsVariable+" does nothing: it must be a JSON object of strings.")
		}
		maps.Copy(cfg.Labels, labels)
	}
	return notes
}

// defaultSpillDir returns the absolute path to which the variables make a node spill, or "" if they name none.
func defaultSpillDir() (string, error) {
	dir := os.Getenv("RAY_object_spilling_directory")
	if text := os.Getenv("RAY_object_spilling_config"); dir == "" && text != "" {
		var config struct {
			Type   string `json:"type"`
			Params struct {
				Path any `json:"directory_path"`
			} `json:"params"`
		}
		err := json.Unmarshal([]byte(text), &config)
		path := config.Params.Path
		if paths, _ := path.([]any); len(paths) > 0 {
			path = paths[0]
		}
		if dir, _ = path.(string); err != nil || config.Type != "filesystem" || dir == "" {
			return "", errors.New(`RAY_object_spilling_config must have the type "filesystem" and a directory_path`)
		}
	}
	if dir == "" {
		return "", nil
	}
	return filepath.Abs(dir)
}

// overrideResources applies a JSON object of quantities. If that is not valid, it changes nothing and returns false.
func overrideResources(cfg *agent.Config, text string) bool {
	var quantities map[string]float64
	invalid := func(q float64) bool { return q < 0 || q >= 1<<50 }
	if json.Unmarshal([]byte(text), &quantities) != nil ||
		slices.ContainsFunc(slices.Collect(maps.Values(quantities)), invalid) {
		return false
	}
	for name, quantity := range quantities {
		switch name {
		case "CPU":
			cfg.CPUs, cfg.NoCPUs = quantity, quantity == 0
		case "GPU":
			cfg.GPUs = new(int(quantity))
		case "memory":
			cfg.Memory = int64(max(quantity, 1)) // In a Config, 0 means the default.
		case "object_store_memory":
			cfg.StoreBytes = uint64(quantity)
		default:
			if cfg.Resources == nil {
				cfg.Resources = make(map[string]float64)
			}
			cfg.Resources[name] = quantity
		}
	}
	return true
}

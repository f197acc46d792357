package raycmd

import (
	"fmt"
	"os"
	"slices"
)

// The lists in this file repeat those of Python's mobula._program.ray_variables, and a test there compares them.

// programVariables have no effect on the workers and the submissions that inherit them from a node.
var programVariables = []struct{ name, why string }{
	{"RAY_AIR_LOCAL_CACHE_DIR", "use storage_path"},
	{"RAY_CLIENT_RECONNECT_GRACE_PERIOD", "set MOBULA_RECONNECT_GRACE_SECONDS for the node"},
	{"RAY_DEBUG", `use breakpoint() and "mobula debug"`},
	{"RAY_LD_PRELOAD_ON_WORKERS", "set LD_PRELOAD in env_vars"},
	{"RAY_NUM_THREADS_ENV_VARS", "only OMP_NUM_THREADS follows num_cpus, so set the others in env_vars"},
	{"RAY_enable_export_api_write", "use the state API or history_dir"},
	{"RAY_enable_export_api_write_config", "use the state API or history_dir"},
	{"RAY_scheduler_spread_threshold", `use scheduling_strategy="SPREAD" or a placement group`},
	{"RAY_worker_niceness", "use enable_resource_isolation"},
}

// libraryVariables work only in jobs that use Ray's own libraries.
var libraryVariables = []string{
	"RAY_DATA_ENABLE_TENSOR_EXTENSION_CASTING", "RAY_DATA_LOGGING_CONFIG", "RAY_DATA_LOG_ENCODING",
	"RAY_SERVE_ENABLE_DIRECT_INGRESS", "RAY_SERVE_ENABLE_HA_PROXY", "RAY_SERVE_TRACING_EXPORTER_IMPORT_PATH",
	"RAY_TRAIN_COUNT_PREEMPTION_AS_FAILURE", "RAY_TRAIN_ENABLE_NCCL_HANG_DETECTOR",
}

// onByDefault are the switches that ask for something only when they are turned off.
var onByDefault = []string{"RAY_DATA_ENABLE_TENSOR_EXTENSION_CASTING", "RAY_TRAIN_COUNT_PREEMPTION_AS_FAILURE"}

// asksForSomething reports whether a variable's value differs from what happens anyway.
func asksForSomething(name string) bool {
	isNumber := name == "RAY_CLIENT_RECONNECT_GRACE_PERIOD" || name == "RAY_scheduler_spread_threshold"
	return os.Getenv(name) != "" && (isNumber || isOn(name) != slices.Contains(onByDefault, name))
}

// programNotes returns one sentence for each such variable that asks for something. A driver does not see them.
func programNotes() (notes []string) {
	for _, v := range programVariables {
		if asksForSomething(v.name) {
			notes = append(notes, fmt.Sprintf("%s does nothing: %s.", v.name, v.why))
		}
	}
	for _, name := range libraryVariables {
		if asksForSomething(name) && os.Getenv("MOBULA_RAY_LIBRARIES") != "ray" {
			notes = append(notes, name+" does nothing, except in jobs with MOBULA_RAY_LIBRARIES=ray.")
		}
	}
	return notes
}

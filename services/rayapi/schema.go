package rayapi

import (
	"context"
	"slices"
)

// Row is one row of a list, by the names of its columns.
type Row = map[string]any

// kind says how a filter compares the values of a column.
type kind int

const (
	text kind = iota
	integer
	boolean
	unfiltered
)

type column struct {
	name string
	kind kind
}

// Resource is something that the state API lists. Its columns are those of Ray, in Ray's order, because Ray's clients
// check them.
type Resource struct {
	// Name is the last part of the resource's path, such as "placement_groups".
	Name string
	// IDColumn is the column by which one row is found. It is empty if there is none.
	IDColumn string

	base, detail []column
	// scan gives rows to a listing until the listing has enough, or there are no more.
	scan func(context.Context, *listing) error
}

// Columns returns the names of the resource's columns.
func (r *Resource) Columns(detail bool) []string {
	columns := r.base
	if detail {
		columns = slices.Concat(r.base, r.detail)
	}
	names := make([]string, len(columns))
	for i, c := range columns {
		names[i] = c.name
	}
	return names
}

// of returns columns of one kind.
func of(k kind, names ...string) []column {
	columns := make([]column, len(names))
	for i, name := range names {
		columns[i] = column{name, k}
	}
	return columns
}

// Resources returns everything that the state API lists.
func Resources() []*Resource {
	return []*Resource{
		actors(), tasks(), objects(), nodes(), jobs(), workers(), placementGroups(), runtimeEnvs(), clusterEvents(),
	}
}

func actors() *Resource {
	return &Resource{
		Name: "actors", IDColumn: "actor_id", scan: scanActors,
		base: slices.Concat(of(text, "actor_id", "class_name", "state", "job_id", "name", "node_id"),
			of(integer, "pid"), of(text, "ray_namespace")),
		detail: slices.Concat(
			of(unfiltered, "serialized_runtime_env", "required_resources", "death_cause"), of(boolean, "is_detached"),
			of(text, "placement_group_id", "repr_name"),
			of(integer, "num_restarts", "num_restarts_due_to_lineage_reconstruction",
				"num_restarts_due_to_node_preemption"),
			of(text, "call_site"), of(unfiltered, "label_selector", "fallback_strategy")),
	}
}

func tasks() *Resource {
	return &Resource{
		Name: "tasks", IDColumn: "task_id", scan: scanTasks,
		base: slices.Concat(
			of(text, "task_id"), of(integer, "attempt_number"),
			of(text, "name", "state", "job_id", "actor_id", "type", "func_or_class_name", "parent_task_id",
				"node_id", "worker_id"),
			of(integer, "worker_pid"), of(text, "error_type")),
		detail: slices.Concat(
			of(text, "language"), of(unfiltered, "required_resources", "runtime_env_info"),
			of(text, "placement_group_id"),
			of(unfiltered, "events", "profiling_data", "creation_time_ms", "start_time_ms", "end_time_ms",
				"task_log_info", "error_message"),
			of(boolean, "is_debugger_paused"), of(text, "call_site"),
			of(unfiltered, "label_selector", "fallback_strategy")),
	}
}

func objects() *Resource {
	return &Resource{
		Name: "objects", IDColumn: "object_id", scan: scanObjects,
		base: slices.Concat(
			of(text, "object_id"), of(integer, "object_size"), of(text, "task_status"), of(integer, "attempt_number"),
			of(text, "reference_type", "call_site", "type"), of(integer, "pid"), of(text, "ip")),
	}
}

func nodes() *Resource {
	return &Resource{
		Name: "nodes", IDColumn: "node_id", scan: scanNodes,
		base: slices.Concat(
			of(text, "node_id", "node_ip"), of(boolean, "is_head_node"),
			of(text, "state", "state_message", "node_name"),
			of(unfiltered, "resources_total", "labels")),
		detail: of(unfiltered, "start_time_ms", "end_time_ms"),
	}
}

func jobs() *Resource {
	return &Resource{
		Name: "jobs", IDColumn: "job_id", scan: scanJobs,
		base: slices.Concat(of(text, "job_id", "submission_id", "entrypoint", "type", "status", "message",
			"error_type"), of(unfiltered, "driver_info")),
		detail: slices.Concat(
			of(unfiltered, "start_time", "end_time", "metadata", "runtime_env"),
			of(text, "driver_agent_http_address", "driver_node_id"),
			of(unfiltered, "driver_exit_code")),
	}
}

func workers() *Resource {
	return &Resource{
		Name: "workers", IDColumn: "worker_id", scan: scanWorkers,
		base: slices.Concat(of(text, "worker_id"), of(boolean, "is_alive"),
			of(text, "worker_type", "exit_type", "node_id", "ip"), of(integer, "pid")),
		detail: slices.Concat(
			of(unfiltered, "exit_detail", "worker_launch_time_ms", "worker_launched_time_ms",
				"start_time_ms", "end_time_ms"),
			of(integer, "debugger_port", "num_paused_threads")),
	}
}

func placementGroups() *Resource {
	return &Resource{
		Name: "placement_groups", IDColumn: "placement_group_id", scan: scanPlacementGroups,
		base:   of(text, "placement_group_id", "name", "creator_job_id", "state"),
		detail: slices.Concat(of(unfiltered, "bundles"), of(boolean, "is_detached"), of(unfiltered, "stats")),
	}
}

func runtimeEnvs() *Resource {
	return &Resource{
		Name: "runtime_envs", scan: scanRuntimeEnvs,
		base: slices.Concat(of(unfiltered, "runtime_env"), of(boolean, "success"),
			of(unfiltered, "creation_time_ms"), of(text, "node_id")),
		detail: slices.Concat(of(integer, "ref_cnt"), of(text, "error")),
	}
}

func clusterEvents() *Resource {
	return &Resource{
		Name:   "cluster_events",
		scan:   scanEvents,
		base:   of(text, "severity", "time", "source_type", "message", "event_id"),
		detail: of(unfiltered, "custom_fields"),
	}
}

package main

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/labels"
)

// This file defines the columns of the lists. A value in a table also appears in the JSON output, in a machine-readable
// form.

// titleNode is the title of the column that shows a row's node.
const titleNode = "ON NODE"

// nodeID is a node's id in hexadecimal. Tables show only its first digits.
type nodeID string

func nodeIDOf(id []byte) nodeID { return nodeID(hex.EncodeToString(id)) }

// String formats the id for a table.
func (n nodeID) String() string {
	if n == "" {
		return "-"
	}
	return string(n[:min(len(n), 8)])
}

// taskAttempt returns the number of a task's attempt, and the reason for its extra attempt if it has had one.
func taskAttempt(t *mobulav1.TaskInfo) any {
	if reason := speculationOf(t); reason != "" {
		return fmt.Sprintf("%d (%s)", t.GetAttempt(), strings.ReplaceAll(reason, "_", " "))
	}
	return t.GetAttempt()
}

// speculationOf returns why a task has had an extra attempt, or "".
func speculationOf(t *mobulav1.TaskInfo) string {
	if t.GetSpeculation() == mobulav1.SpeculationReason_SPECULATION_REASON_UNSPECIFIED {
		return ""
	}
	return strings.ToLower(strings.TrimPrefix(t.GetSpeculation().String(), "SPECULATION_REASON_"))
}

func taskColumns() []column[*mobulav1.TaskInfo] {
	type row = *mobulav1.TaskInfo
	return slices.Concat([]column[row]{
		{"TASK", "task_id", func(t row) any { return hex.EncodeToString(t.GetTaskId()) }},
		{"FUNCTION", "", func(t row) any { return taskTitle(t) }},
		{"", "function", func(t row) any { return t.GetFunction() }},
		{"", "kind", func(t row) any { return short(t.GetKind()) }},
		{"STATE", "", func(t row) any { return taskState(t) }},
		{"", "state", func(t row) any { return short(t.GetState()) }},
		{"", "infeasible", func(t row) any { return t.GetInfeasible() }},
		{"ATTEMPT", "", taskAttempt},
		{"", "attempt", func(t row) any { return t.GetAttempt() }},
		{"", "speculation", func(t row) any { return speculationOf(t) }},
		{"AGE", "submitted", func(t row) any { return stamp(t.GetSubmittedUnixNs()) }},
		{"WAITED", "", func(t row) any { return waitTime(t) }},
		{
			"RAN", "", func(t row) any {
				return between(t.GetBegunUnixNs(), cmp.Or(t.GetEndedUnixNs(), time.Now().UnixNano()))
			},
		},
	}, useColumns[row](), []column[row]{
		{"PID", "pid", func(t row) any { return process(t.GetPid()) }},
		{titleNode, "node_id", func(t row) any { return nodeIDOf(t.GetNodeId()) }},
		{"", "missing_args", func(t row) any { return t.GetMissingArgs() }},
		{"", "job_id", func(t row) any { return hex.EncodeToString(t.GetJobId()) }},
		{"", "actor_id", func(t row) any { return hex.EncodeToString(t.GetActorId()) }},
		{"", "worker_id", func(t row) any { return hex.EncodeToString(t.GetWorkerId()) }},
		{"CALLED AT", "call_site", func(t row) any { return t.GetCallSite() }},
		{"", "begun", func(t row) any { return stamp(t.GetBegunUnixNs()) }},
		{"", "ended", func(t row) any { return stamp(t.GetEndedUnixNs()) }},
		{"", "parent_task_id", func(t row) any { return hex.EncodeToString(t.GetParentTaskId()) }},
		{"ERROR", "error", func(t row) any { return t.GetError() }},
	})
}

// taskTitle returns a task's function. It adds the name that the program or a library has given the task, such as the
// name of a trial.
func taskTitle(t *mobulav1.TaskInfo) string {
	if t.GetName() == "" || t.GetName() == t.GetFunction() || t.GetKind() == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		return t.GetFunction()
	}
	return t.GetFunction() + " (" + t.GetName() + ")"
}

// waitTime returns how long a task has waited for the start of its last attempt, or 0 if that is not known.
func waitTime(t *mobulav1.TaskInfo) runTime {
	until := t.GetBegunUnixNs()
	if t.GetState() == mobulav1.TaskState_TASK_STATE_WAITING || t.GetState() == mobulav1.TaskState_TASK_STATE_QUEUED {
		until = time.Now().UnixNano()
	}
	if until == 0 {
		return 0
	}
	return runTimeOf(max(int64(time.Microsecond), until-t.GetSubmittedUnixNs()))
}

// taskState returns the state of a task for a table, which tells infeasible tasks from other queued ones.
func taskState(t *mobulav1.TaskInfo) state {
	if t.GetInfeasible() {
		return state(reasonName(mobulav1.WaitReason_WAIT_REASON_INFEASIBLE))
	}
	return short(t.GetState())
}

func actorColumns() []column[*mobulav1.ActorInfo] {
	type row = *mobulav1.ActorInfo
	return slices.Concat([]column[row]{
		{"ACTOR", "actor_id", func(a row) any { return hex.EncodeToString(a.GetRecord().GetActorId()) }},
		{"CLASS", "class", func(a row) any { return a.GetRecord().GetClass() }},
		{"NAME", "name", func(a row) any { return a.GetRecord().GetName() }},
		{"", "namespace", func(a row) any { return a.GetRecord().GetNamespace() }},
		{"STATE", "state", func(a row) any { return short(a.GetRecord().GetStatus()) }},
		{"RESTARTS", "restarts", func(a row) any { return a.GetRecord().GetRestarts() }},
		{"WAITING", "waiting_calls", func(a row) any { return a.GetWaitingCalls() }},
		{"RUNNING", "running_calls", func(a row) any { return a.GetRunningCalls() }},
		{"AGE", "created", func(a row) any { return stamp(a.GetRecord().GetCreatedUnixNs()) }},
	}, useColumns[row](), []column[row]{
		{"PID", "pid", func(a row) any { return process(a.GetRecord().GetPid()) }},
		{titleNode, "node_id", func(a row) any { return nodeIDOf(a.GetRecord().GetNode().GetNodeId()) }},
		{"", "job_id", func(a row) any { return hex.EncodeToString(a.GetRecord().GetJobId()) }},
		{"", "incarnation", func(a row) any { return a.GetRecord().GetIncarnation() }},
		{"", "max_restarts", func(a row) any { return a.GetRecord().GetMaxRestarts() }},
		{"", "ended", func(a row) any { return stamp(a.GetRecord().GetEndedUnixNs()) }},
		{"", "call_site", func(a row) any { return a.GetCallSite() }},
		{"CAUSE", "cause", func(a row) any { return a.GetRecord().GetCause().GetMessage() }},
	})
}

func objectColumns() []column[*mobulav1.ObjectInfo] {
	type row = *mobulav1.ObjectInfo
	return []column[row]{
		{"OBJECT", "object_id", func(o row) any { return hex.EncodeToString(o.GetObjectId()) }},
		{"SIZE", "size_bytes", func(o row) any { return bytesCount(o.GetSizeBytes()) }},
		{"STATE", "state", func(o row) any { return short(o.GetState()) }},
		{"WHERE", "where", func(o row) any { return where(o) }},
		{titleNode, "node_id", func(o row) any { return nodeIDOf(o.GetNodeId()) }},
		{"PINS", "pins", func(o row) any { return o.GetPins() }},
		{"HELD BY", "holders", func(o row) any { return holders(o.GetHolders()) }},
		{"INTERNAL", "internal_holds", func(o row) any { return o.GetInternalHolds() }},
		{"MADE BY", "function", func(o row) any { return o.GetFunction() }},
		{"", "job_id", func(o row) any { return hex.EncodeToString(o.GetJobId()) }},
		{"CALLED AT", "call_site", func(o row) any { return o.GetCallSite() }},
	}
}

// where says where an object's value is stored.
func where(o *mobulav1.ObjectInfo) string {
	switch {
	case o.GetState() == mobulav1.ObjectState_OBJECT_STATE_PENDING:
		return ""
	case o.GetOnDisk():
		return "disk"
	case o.GetStored():
		return "store"
	default:
		return "inline"
	}
}

// holderList is the processes that hold an object.
type holderList []object

func holders(list []*mobulav1.ObjectHolder) holderList {
	objects := make(holderList, 0, len(list))
	for _, h := range list {
		role := "driver"
		if h.GetWorker() {
			role = "worker"
		}
		if len(h.GetNodeId()) > 0 {
			role = "node"
		}
		objects = append(objects, object{
			{"role", role}, {"pid", h.GetPid()}, {"holds", h.GetHolds()}, {"node_id", nodeIDOf(h.GetNodeId())},
		})
	}
	return objects
}

// String writes the holders for a table.
func (l holderList) String() string {
	var b strings.Builder
	for i, h := range l {
		if i > 0 {
			b.WriteString(", ")
		}
		who := h[1].value
		if h[0].value == "node" {
			who = h[3].value
		}
		fmt.Fprintf(&b, "%v %v", h[0].value, who)
	}
	if b.Len() == 0 {
		return "-"
	}
	return b.String()
}

func nodeColumns() []column[*mobulav1.NodeInfo] {
	type row = *mobulav1.NodeInfo
	return []column[row]{
		{"NODE", "node_id", func(n row) any { return hex.EncodeToString(n.GetRecord().GetRef().GetNodeId()) }},
		{"EPOCH", "epoch", func(n row) any { return n.GetRecord().GetRef().GetEpoch() }},
		{"STATE", "state", func(n row) any { return short(n.GetRecord().GetStatus()) }},
		{"HOST", "hostname", func(n row) any { return n.GetRecord().GetHostname() }},
		{"PID", "pid", func(n row) any { return process(n.GetRecord().GetPid()) }},
		{"AGE", "registered", func(n row) any { return stamp(n.GetRecord().GetRegisteredUnixNs()) }},
		{"", "ended", func(n row) any { return stamp(n.GetRecord().GetEndedUnixNs()) }},
		{"", "version", func(n row) any { return n.GetRecord().GetBuild() }},
		{"", "resources", func(n row) any { return resourceObjects(n.GetResources()) }},
		{"", "store", func(n row) any { return storeObject(n.GetStore()) }},
		{"", "queued", func(n row) any { return n.GetQueued() }},
		{"FREE", "", func(n row) any { return free(n) }},
		{"ADDRESS", "address", func(n row) any { return n.GetRecord().GetAddress() }},
		{"VERSION", "", func(n row) any { return n.GetRecord().GetBuild() }},
		{"CAUSE", "cause", func(n row) any { return n.GetRecord().GetCause().GetMessage() }},
	}
}

// free sums up a node's resources for a table.
func free(n *mobulav1.NodeInfo) string {
	var parts []string
	for _, r := range n.GetResources() {
		parts = append(parts, fmt.Sprintf("%s/%s %s", amount(r.GetName(), r.GetFree()),
			amount(r.GetName(), r.GetTotal()), r.GetName()))
	}
	return strings.Join(parts, ", ")
}

func jobColumns() []column[*mobulav1.JobInfo] {
	type row = *mobulav1.JobInfo
	return []column[row]{
		{"JOB", "job_id", func(j row) any { return hex.EncodeToString(j.GetRecord().GetJobId()) }},
		{"STATE", "", func(j row) any { return jobState(j.GetRecord()) }},
		{"", "state", func(j row) any { return short(j.GetRecord().GetStatus()) }},
		{"", "exit_status_unknown", func(j row) any { return j.GetRecord().GetCause().GetExitStatusUnknown() }},
		{"PROGRAM", "", func(j row) any { return filepath.Base(j.GetRecord().GetProgram()) }},
		{"", "program", func(j row) any { return j.GetRecord().GetProgram() }},
		{"LANGUAGE", "language", func(j row) any { return shortName(j.GetRecord().GetLanguage().String()) }},
		{"PID", "pid", func(j row) any { return process(j.GetRecord().GetPid()) }},
		{titleNode, "node_id", func(j row) any { return nodeIDOf(j.GetRecord().GetNode().GetNodeId()) }},
		{"AGE", "started", func(j row) any { return stamp(j.GetRecord().GetStartedUnixNs()) }},
		{"", "ended", func(j row) any { return stamp(j.GetRecord().GetEndedUnixNs()) }},
		{"UNFINISHED TASKS", "tasks", func(j row) any { return j.GetTasks() }},
		{"WORKERS", "workers", func(j row) any { return j.GetWorkers() }},
		{"MEMORY", "inline_bytes", func(j row) any { return bytesCount(j.GetInlineBytes()) }},
		{"", "submission_id", func(j row) any { return j.GetSubmissionId() }},
		{"", "internal", func(j row) any { return j.GetInternal() }},
		{"NAMESPACE", "namespace", func(j row) any { return j.GetRecord().GetNamespace() }},
		{"CAUSE", "cause", func(j row) any { return j.GetRecord().GetCause().GetMessage() }},
	}
}

// jobState returns the state of a job for a table, which does not call a job successful if its driver may have failed.
func jobState(j *mobulav1.JobRecord) state {
	if j.GetCause().GetExitStatusUnknown() {
		return "exited"
	}
	return short(j.GetStatus())
}

func workerColumns() []column[*mobulav1.WorkerInfo] {
	type row = *mobulav1.WorkerInfo
	return []column[row]{
		{"WORKER", "worker_id", func(w row) any { return hex.EncodeToString(w.GetWorkerId()) }},
		{"PID", "pid", func(w row) any { return process(w.GetPid()) }},
		{titleNode, "node_id", func(w row) any { return nodeIDOf(w.GetNodeId()) }},
		{"STATE", "state", func(w row) any { return short(w.GetState()) }},
		{"LANGUAGE", "language", func(w row) any { return shortName(w.GetLanguage().String()) }},
		{"ISOLATION", "isolation", func(w row) any { return shortName(w.GetIsolation().String()) }},
		{"TASKS", "tasks", func(w row) any { return w.GetTasks() }},
		{"ACTORS", "actors", func(w row) any { return w.GetActors() }},
		{"AGE", "started", func(w row) any { return stamp(w.GetStartedUnixNs()) }},
		{"", "ended", func(w row) any { return stamp(w.GetEndedUnixNs()) }},
		{"JOB", "job_id", func(w row) any { return hex.EncodeToString(w.GetJobId()) }},
		{"RUNS", "running", func(w row) any { return workOf(w.GetRunning()) }},
		{"", "exit_type", func(w row) any { return short(w.GetExitType()) }},
		{"EXIT", "exit", func(w row) any { return w.GetExit() }},
	}
}

func groupColumns() []column[*mobulav1.PlacementGroupRow] {
	type row = *mobulav1.PlacementGroupRow
	return []column[row]{
		{
			"GROUP", "placement_group_id", func(g row) any {
				return hex.EncodeToString(g.GetInfo().GetPlacementGroupId())
			},
		},
		{"NAME", "name", func(g row) any { return g.GetInfo().GetName() }},
		{"STATE", "state", func(g row) any { return short(g.GetInfo().GetState()) }},
		{"STRATEGY", "strategy", func(g row) any {
			return strings.ToLower(strings.TrimPrefix(g.GetInfo().GetStrategy().String(), "PLACEMENT_GROUP_STRATEGY_"))
		}},
		{"BUNDLES", "bundles", func(g row) any { return bundles(g.GetInfo()) }},
		{"", "detached", func(g row) any { return g.GetDetached() }},
		{"JOB", "job_id", func(g row) any { return hex.EncodeToString(g.GetJobId()) }},
		{"WAITS FOR", "reason", func(g row) any { return g.GetInfo().GetReason() }},
	}
}

// bundleList lists the bundles of a placement group, with their resources and nodes.
type bundleList []object

func bundles(g *mobulav1.PlacementGroupInfo) bundleList {
	objects := make(bundleList, 0, len(g.GetBundles()))
	for i, b := range g.GetBundles() {
		o := object{}
		for _, name := range slices.Sorted(maps.Keys(b.GetResources())) {
			o = append(o, field{name, quantity(name, b.GetResources()[name])})
		}
		node := nodeID("")
		if i < len(g.GetBundleNodes()) {
			node = nodeIDOf(g.GetBundleNodes()[i])
		}
		objects = append(objects, object{{"resources", o}, {"node_id", node}})
		if len(b.GetLabelSelector()) > 0 {
			objects[i] = append(objects[i], field{"label_selector", labels.Format(b.GetLabelSelector())})
		}
	}
	return objects
}

// String writes the bundles for a table.
func (l bundleList) String() string {
	var b strings.Builder
	for i, bundle := range l {
		if i > 0 {
			b.WriteString(", ")
		}
		for j, r := range bundle[0].value.(object) { //nolint:errcheck,forcetypeassert // see bundles
			if j > 0 {
				b.WriteString(" + ")
			}
			fmt.Fprintf(&b, "%v %s", r.value, r.key)
		}
		if len(bundle) > 2 {
			fmt.Fprintf(&b, " where %v", bundle[2].value)
		}
		if node := bundle[1].value; node != nodeID("") {
			fmt.Fprintf(&b, " on %v", node)
		}
	}
	return b.String()
}

func logColumns() []column[*mobulav1.LogFile] {
	type row = *mobulav1.LogFile
	return []column[row]{
		{"FILE", "name", func(f row) any { return f.GetName() }},
		{"OF", "kind", func(f row) any { return f.GetKind() }},
		{"SIZE", "size_bytes", func(f row) any { return bytesCount(f.GetSizeBytes()) }},
		{"LAST", "modified", func(f row) any { return stamp(f.GetModifiedUnixNs()) }},
		{"GROWS", "live", func(f row) any { return f.GetLive() }},
		{titleNode, "node_id", func(f row) any { return nodeIDOf(f.GetNodeId()) }},
	}
}

func runtimeEnvColumns() []column[*mobulav1.RuntimeEnvInfo] {
	type row = *mobulav1.RuntimeEnvInfo
	return []column[row]{
		{"JOB", "job_id", func(e row) any { return hex.EncodeToString(e.GetJobId()) }},
		{"STATE", "state", func(e row) any { return short(e.GetState()) }},
		{"WORKERS", "workers", func(e row) any { return e.GetWorkers() }},
		{titleNode, "node_id", func(e row) any { return nodeIDOf(e.GetNodeId()) }},
		{"TOOK", "", func(e row) any { return age(time.Duration(e.GetSetupNs())) }},
		{"", "setup_ns", func(e row) any { return e.GetSetupNs() }},
		{"RUNTIME ENV", "runtime_env", func(e row) any { return e.GetRuntimeEnv() }},
		{"ERROR", "error", func(e row) any { return e.GetError() }},
	}
}

func eventColumns() []column[*mobulav1.EventInfo] {
	type row = *mobulav1.EventInfo
	return []column[row]{
		{"AGE", "time", func(e row) any { return stamp(e.GetUnixNs()) }},
		{"SEVERITY", "severity", func(e row) any { return short(e.GetSeverity()) }},
		{"OF", "source", func(e row) any { return shortName(e.GetSource().String()) }},
		{"", "kind", func(e row) any { return strings.TrimPrefix(shortName(e.GetKind().String()), "unspecified") }},
		{"ID", "id", func(e row) any { return hex.EncodeToString(e.GetId()) }},
		{"", "job_id", func(e row) any { return hex.EncodeToString(e.GetJobId()) }},
		{"PID", "pid", func(e row) any { return process(e.GetPid()) }},
		{titleNode, "node_id", func(e row) any { return nodeIDOf(e.GetNodeId()) }},
		{"EVENT", "message", func(e row) any { return e.GetMessage() }},
	}
}

// process is a process id; 0 means none.
type process int32

// String formats the id for a table.
func (p process) String() string {
	if p == 0 {
		return "-"
	}
	return fmt.Sprint(int32(p))
}

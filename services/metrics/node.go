package metrics

import (
	"cmp"
	"context"
	"encoding/hex"
	"maps"
	"runtime"
	runtimemetrics "runtime/metrics"
	"slices"
	"strings"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/exposition"
)

// label is short for the writer's type.
type label = exposition.Label

// sessionLabel is the label that every series has. Its value is the same on all nodes of a cluster.
const sessionLabel = "SessionName"

// namesMax is how many functions and classes get their own series. The rest are counted together.
const namesMax = 1000 // limits.md: metricFunctions

// otherNames stands for those beyond namesMax.
const otherNames = "(others)"

// unit is the node's fixed-point scale for all resources except memory.
const unit = 10_000

// nodeFigures starts a page with the node's own metrics.
func (s *Server) nodeFigures(ctx context.Context) (*exposition.Page, error) {
	status, err := s.cfg.Node.GetStatus(ctx, &mobulav1.GetStatusRequest{})
	if err != nil {
		return nil, err
	}
	session := status.GetClusterId()
	if len(session) == 0 {
		session = status.GetNode().GetRecord().GetRef().GetNodeId()
	}
	page := exposition.New(label{Name: sessionLabel, Value: "session_" + hex.EncodeToString(session)})
	addStatus(page, status)
	addProblems(page, status.GetNode().GetProblems())
	addRuntime(page)
	s.machine.addTo(page, time.Now())
	if err := s.addGPUs(ctx, page); err != nil {
		return nil, err
	}
	tasks, err := s.cfg.Node.SummarizeTasks(ctx, &mobulav1.SummarizeTasksRequest{})
	if err != nil {
		return nil, err
	}
	addTasks(page, tasks.GetRows())
	return page, s.addActors(ctx, page)
}

func addStatus(page *exposition.Page, r *mobulav1.GetStatusResponse) {
	const resources = "The node's resources, by name and by whether they are in use: CPUs, " +
		"GPUs and custom resources in units, memory in bytes."
	for _, c := range r.GetNode().GetResources() {
		scale := float64(unit)
		if c.GetName() == "memory" {
			scale = 1
		}
		page.Gauge("ray_resources", resources, float64(c.GetTotal()-c.GetFree())/scale,
			label{Name: "Name", Value: c.GetName()}, label{Name: "State", Value: "USED"})
		page.Gauge("ray_resources", resources, float64(c.GetFree())/scale, label{Name: "Name", Value: c.GetName()},
			label{Name: "State", Value: "AVAILABLE"})
	}
	store := r.GetNode().GetStore()
	used, free := float64(store.GetUsedBytes()), float64(store.GetCapacityBytes())-float64(store.GetUsedBytes())
	page.Gauge("ray_resources", resources, used, label{Name: "Name", Value: "object_store_memory"},
		label{Name: "State", Value: "USED"})
	page.Gauge("ray_resources", resources, free, label{Name: "Name", Value: "object_store_memory"},
		label{Name: "State", Value: "AVAILABLE"})
	page.Gauge("ray_object_store_memory", "Bytes of the object store in use, by location.", used,
		label{Name: "Location", Value: "MMAP_SHM"})
	page.Gauge("ray_object_store_used_memory", "Bytes of the object store in use.", used)
	page.Gauge("ray_object_store_available_memory", "Bytes of the object store that are free.", free)
	page.Gauge("ray_object_store_num_local_objects", "Objects in the object store.", float64(store.GetObjects()))
	const transferred = "Bytes of stored values that the node has exchanged with other nodes."
	page.Counter("ray_object_transfer_bytes_total", transferred, float64(store.GetSentBytes()),
		label{Name: "Direction", Value: "SENT"})
	page.Counter("ray_object_transfer_bytes_total", transferred, float64(store.GetReceivedBytes()),
		label{Name: "Direction", Value: "RECEIVED"})
	const overBudget = "Tasks and objects that a full budget has left without protection against the loss of a node."
	page.Counter("ray_recovery_over_budget_total", overBudget, float64(r.GetNode().GetLineageOverBudget()),
		label{Name: "Budget", Value: "LINEAGE"})
	page.Counter("ray_recovery_over_budget_total", overBudget, float64(r.GetNode().GetRecordsOverBudget()),
		label{Name: "Budget", Value: "RECORDS"})
	page.Gauge("ray_checkpoint_table_utilization",
		"Per cent of the control plane's table of checkpoints that were in use at the node's recent commits.",
		float64(r.GetNode().GetCheckpointTablePercent()))
	page.Gauge("ray_objects", "Objects that are still referenced, including small ones.", float64(r.GetObjects()))

	const workers = "Worker processes, by state."
	for _, w := range []struct {
		state string
		count uint32
	}{
		{"STARTING", r.GetWorkers().GetStarting()}, {"IDLE", r.GetWorkers().GetIdle()},
		{"BUSY", r.GetWorkers().GetBusy()},
	} {
		page.Gauge("ray_workers", workers, float64(w.count), label{Name: "State", Value: w.state})
	}
	page.Gauge("ray_running_jobs", "Programs that are connected, or whose work is still running.", float64(r.GetJobs()))
	page.Gauge("ray_component_rss_bytes", "Memory of the node manager in bytes, without the object store.",
		float64(r.GetResidentBytes()), label{Name: "Component", Value: "raylet"})
}

// addRuntime adds the figures of Go's runtime that show a leak. The resident memory hides a slow leak, because it also
// contains garbage and the mapped Raft log. The names are those of Prometheus' Go client.
func addRuntime(page *exposition.Page) {
	live := []runtimemetrics.Sample{{Name: "/gc/heap/live:bytes"}}
	runtimemetrics.Read(live)
	page.Gauge("go_gc_heap_live_bytes", "Bytes of the node's heap that were in use at the last garbage collection.",
		float64(live[0].Value.Uint64()))
	page.Gauge("go_goroutines", "Goroutines of the node's process.", float64(runtime.NumGoroutine()))
}

// addProblems counts the node's current problems. Each kind always has a series, so that an alert can tell 0 from a
// failed scrape.
func addProblems(page *exposition.Page, problems []*mobulav1.NodeProblem) {
	counts := make(map[mobulav1.EventKind]float64)
	for _, p := range problems {
		counts[p.GetKind()]++
	}
	for _, kind := range []mobulav1.EventKind{
		mobulav1.EventKind_EVENT_KIND_DISK_FULL, mobulav1.EventKind_EVENT_KIND_OPEN_FILES,
		mobulav1.EventKind_EVENT_KIND_PEER_UNREACHABLE,
	} {
		page.Gauge("ray_node_problems", "Current problems of the node's machine or network, by kind.", counts[kind],
			label{Name: "Kind", Value: strings.TrimPrefix(kind.String(), "EVENT_KIND_")})
	}
}

// rayState returns Ray's name for the state of a task.
func rayState(s mobulav1.TaskState) string {
	switch s {
	case mobulav1.TaskState_TASK_STATE_WAITING:
		return "PENDING_ARGS_AVAIL"
	case mobulav1.TaskState_TASK_STATE_QUEUED:
		return "PENDING_NODE_ASSIGNMENT"
	case mobulav1.TaskState_TASK_STATE_BLOCKED:
		return "RUNNING_IN_RAY_GET"
	default:
		return strings.TrimPrefix(s.String(), "TASK_STATE_")
	}
}

// addTasks counts tasks by name and state.
func addTasks(page *exposition.Page, rows []*mobulav1.TaskSummary) {
	counts := make(map[[2]string]uint64)
	for _, r := range rows {
		counts[[2]string{r.GetFunction(), rayState(r.GetState())}] += r.GetCount()
	}
	addCounts(page, "ray_tasks",
		"Unfinished tasks and actor calls, and the last 10,000 finished ones, by name and state.", counts,
		label{Name: "IsRetry", Value: "0"}, label{Name: "Source", Value: "owner"})
}

// addActors counts actors by class and state.
func (s *Server) addActors(ctx context.Context, page *exposition.Page) error {
	counts := make(map[[2]string]uint64)
	request := &mobulav1.ListActorsRequest{Limit: 10_000}
	for {
		page, err := s.cfg.Node.ListActors(ctx, request)
		if err != nil {
			return err
		}
		for _, a := range page.GetActors() {
			state := strings.TrimPrefix(a.GetRecord().GetStatus().String(), "ACTOR_STATUS_")
			if state == "PENDING" {
				state = "PENDING_CREATION"
			}
			counts[[2]string{a.GetRecord().GetClass(), state}]++
		}
		if request.PageToken = page.GetNextPageToken(); len(request.GetPageToken()) == 0 {
			break
		}
	}
	addCounts(page, "ray_actors", "Actors, by class and state.", counts, label{Name: "Source", Value: "gcs"})
	return nil
}

// addCounts adds a gauge of counts by name and state: of the names with the highest counts, and of all others together.
func addCounts(page *exposition.Page, metric, help string, counts map[[2]string]uint64, labels ...label) {
	totals := make(map[string]uint64)
	for key, count := range counts {
		totals[key[0]] += count
	}
	names := slices.SortedFunc(maps.Keys(totals), func(a, b string) int {
		return cmp.Or(cmp.Compare(totals[b], totals[a]), cmp.Compare(a, b))
	})
	for _, name := range names[min(namesMax, len(names)):] {
		for key, count := range counts {
			if key[0] == name {
				delete(counts, key)
				counts[[2]string{otherNames, key[1]}] += count
			}
		}
	}
	for _, key := range slices.SortedFunc(maps.Keys(counts), func(a, b [2]string) int {
		return slices.Compare(a[:], b[:])
	}) {
		page.Gauge(metric, help, float64(counts[key]),
			append([]label{{Name: "Name", Value: key[0]}, {Name: "State", Value: key[1]}}, labels...)...)
	}
}

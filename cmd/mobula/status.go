package main

import (
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// unitsPerOne is how many units one CPU, one GPU or one of a custom resource has; memory is in bytes.
const unitsPerOne = 10_000

func newStatus() *cobra.Command {
	var t target
	asJSON := false
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show a node's resources and work",
		Long: `Show a node's resources and its numbers of jobs, tasks, workers, actors and objects. In a cluster,
also list every node with its free resources and queued tasks, and say what the autoscaler is doing.
Any node can answer.

  mobula status
  mobula status --json | jq .tasks.queued`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return t.ask(cmd, func(ctx context.Context, c *agent.Client) error {
				s, err := c.GetStatus(ctx, &mobulav1.GetStatusRequest{})
				if err != nil {
					return err
				}
				known, err := listNodes(ctx, c, &query{limit: limitMax})
				if err != nil { // The status of this node is still shown.
					known = new(listing[*mobulav1.NodeInfo])
					if _, err := fmt.Fprintln(cmd.ErrOrStderr(),
						"mobula: cannot list the other nodes:", err); err != nil {
						return err
					}
				}
				nodes, scaling := present(known.rows), autoscalerStatus(ctx, c)
				if asJSON {
					all := append(statusObject(s), field{"nodes", rowsOf(nodeColumns(), nodes)})
					if scaling != nil {
						all = append(all, field{"autoscaler", autoscalerObject(scaling)})
					}
					return writeJSON(cmd.OutOrStdout(), all)
				}
				if err = printStatus(cmd.OutOrStdout(), s); err == nil && len(nodes) > 1 {
					err = printNodes(cmd.OutOrStdout(), nodes)
				}
				if err != nil {
					return err
				}
				return printAutoscaler(cmd, scaling)
			})
		},
	}
	t.flags(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// lostFor is how long status continues to show a lost node.
const lostFor = time.Hour

// present returns the live nodes and the recently lost ones.
func present(nodes []*mobulav1.NodeInfo) []*mobulav1.NodeInfo {
	return slices.DeleteFunc(nodes, func(n *mobulav1.NodeInfo) bool {
		r := n.GetRecord()
		lost := r.GetCause().GetKind() != mobulav1.CauseKind_CAUSE_KIND_EXITED &&
			time.Since(time.Unix(0, r.GetEndedUnixNs())) < lostFor
		return r.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DEAD && !lost
	})
}

// printNodes prints the table of a cluster's nodes.
func printNodes(w io.Writer, nodes []*mobulav1.NodeInfo) error {
	if _, err := fmt.Fprintln(w); err != nil {
		return err
	}
	t := newTable(w)
	t.add(heading("NODE"), heading("ROLE"), heading("STATE"), heading("HOST"), heading("ADDRESS"),
		heading("QUEUED"), heading("FREE"))
	for _, n := range nodes {
		r, what := n.GetRecord(), free(n)
		if why := r.GetCause().GetMessage(); why != "" {
			what = why
		}
		t.add(hex.EncodeToString(r.GetRef().GetNodeId()), role(r), short(r.GetStatus()), r.GetHostname(),
			r.GetAddress(), n.GetQueued(), what)
	}
	return t.writeTo(w)
}

// role returns a node's role in its cluster: "head" or "member".
func role(r *mobulav1.NodeRecord) string {
	for _, l := range r.GetLabels() {
		if l.GetName() == "mobula.dev/role" {
			return l.GetValue()
		}
	}
	return "-"
}

// printStatus prints a node's status as text.
func printStatus(w io.Writer, s *mobulav1.GetStatusResponse) error {
	t := newTable(w)
	add := func(name, format string, args ...any) { t.add(heading(name), fmt.Sprintf(format, args...)) }
	node, tasks, workers, store := s.GetNode().GetRecord(), s.GetTasks(), s.GetWorkers(), s.GetNode().GetStore()
	add("node", "%s, pid %d on %s, up %s", hex.EncodeToString(node.GetRef().GetNodeId()),
		node.GetPid(), node.GetHostname(),
		age(time.Since(time.Unix(0, s.GetStartedUnixNs()))))
	add("address", "%s", node.GetAddress())
	add("version", "%s", node.GetBuild())
	if node.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DRAINING {
		add("draining", "%s", node.GetDrainReason())
	}
	for _, p := range s.GetNode().GetProblems() {
		add("problem", "it %s", p.GetMessage())
	}
	add("jobs", "%d running", s.GetJobs())
	add("tasks", "%d waiting, %d queued, %d running", tasks.GetWaiting(), tasks.GetQueued(), tasks.GetRunning())
	add("actors", "%d", s.GetActors())
	add("workers", "%d busy, %d idle, %d starting", workers.GetBusy(), workers.GetIdle(), workers.GetStarting())
	for _, r := range s.GetNode().GetResources() {
		add(r.GetName(), "%s of %s free", amount(r.GetName(), r.GetFree()), amount(r.GetName(), r.GetTotal()))
	}
	add("objects", "%d; %d of them in the store, %s", s.GetObjects(), store.GetObjects(),
		formatBytes(store.GetObjectBytes()))
	add("store", "%s of %s in use, %s mapped by readers", formatBytes(store.GetUsedBytes()),
		formatBytes(store.GetCapacityBytes()),
		formatBytes(store.GetPinnedBytes()))
	if store.GetSpilledBytes() > 0 {
		add("", "%s on disk in %s, %s spilled in total", formatBytes(store.GetDiskBytes()), store.GetSpillDir(),
			formatBytes(store.GetSpilledBytes()))
	}
	if store.GetWaiting() > 0 {
		add("", "%d writers are waiting for space", store.GetWaiting())
	}
	if s.GetResidentBytes() > 0 {
		add("process", "%s resident", formatBytes(s.GetResidentBytes()))
	}
	return t.writeTo(w)
}

// amount formats a quantity of a resource.
func amount(name string, units int64) string {
	if name == "memory" {
		return formatBytes(uint64(max(units, 0)))
	}
	return trimZeros(fmt.Sprintf("%.4f", float64(units)/unitsPerOne))
}

// trimZeros removes trailing zeros after a decimal point.
func trimZeros(number string) string { return strings.TrimRight(strings.TrimRight(number, "0"), ".") }

// quantity returns a quantity of a resource as a number for JSON.
func quantity(name string, units int64) any {
	if name == "memory" {
		return units
	}
	return float64(units) / unitsPerOne
}

// statusObject returns a node's status as a JSON object.
func statusObject(s *mobulav1.GetStatusResponse) object {
	node, tasks, workers := s.GetNode().GetRecord(), s.GetTasks(), s.GetWorkers()
	return object{
		{"node_id", hex.EncodeToString(node.GetRef().GetNodeId())},
		{"epoch", node.GetRef().GetEpoch()},
		{"status", short(node.GetStatus())},
		{"address", node.GetAddress()},
		{"hostname", node.GetHostname()},
		{"version", node.GetBuild()},
		{"pid", node.GetPid()},
		{"started", stamp(s.GetStartedUnixNs())},
		{"control_dir", s.GetControlDir()},
		{"resident_bytes", s.GetResidentBytes()},
		{"jobs", s.GetJobs()},
		{"actors", s.GetActors()},
		{"objects", s.GetObjects()},
		{
			"tasks", object{
				{"waiting", tasks.GetWaiting()}, {"queued", tasks.GetQueued()}, {"running", tasks.GetRunning()},
			},
		},
		{
			"workers", object{
				{"starting", workers.GetStarting()}, {"idle", workers.GetIdle()}, {"busy", workers.GetBusy()},
			},
		},
		{"resources", resourceObjects(s.GetNode().GetResources())},
		{"store", storeObject(s.GetNode().GetStore())},
	}
}

func resourceObjects(resources []*mobulav1.ResourceUse) object {
	o := object{}
	for _, r := range resources {
		o = append(o, field{
			r.GetName(), object{
				{"total", quantity(r.GetName(), r.GetTotal())}, {"free", quantity(r.GetName(), r.GetFree())},
			},
		})
	}
	return o
}

func storeObject(s *mobulav1.StoreUse) any {
	if s == nil {
		return nil
	}
	return object{
		{"capacity_bytes", s.GetCapacityBytes()}, {"used_bytes", s.GetUsedBytes()},
		{"object_bytes", s.GetObjectBytes()},
		{"pinned_bytes", s.GetPinnedBytes()}, {"segments", s.GetSegments()}, {"objects", s.GetObjects()},
		{"waiting", s.GetWaiting()}, {"disk_bytes", s.GetDiskBytes()}, {"spilled_bytes", s.GetSpilledBytes()},
		{"spill_dir", s.GetSpillDir()},
	}
}

package main

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

const timelineHelp = `Export a timeline of the tasks on all nodes, for chrome://tracing or https://ui.perfetto.dev.

The timeline contains the last 10,000 finished tasks of each node, and at most 100,000 in total.
Times use the clock of the node that the command is connected to. The clock offset of each other
node is measured with one request, and its error is at most half of the round-trip time.

  mobula timeline > tasks.json`

// timelineMax bounds the tasks of a timeline.
const timelineMax = 100_000

func newTimeline() *cobra.Command {
	var t target
	output := ""
	cmd := &cobra.Command{
		Use: "timeline", Short: "Export a timeline of tasks for a trace viewer", Long: timelineHelp, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return t.ask(cmd, func(ctx context.Context, c *agent.Client) error {
				bars, err := timeline(ctx, cmd, c)
				if err != nil {
					return err
				}
				if output == "" {
					return writeBars(cmd.OutOrStdout(), bars)
				}
				f, err := os.Create(output)
				if err != nil {
					return err
				}
				return cmp.Or(writeBars(f, bars), f.Close())
			})
		},
	}
	t.flags(cmd)
	cmd.Flags().StringVarP(&output, "output", "o", "", "`file` to write to (default: standard output)")
	return cmd
}

// bar is a task in Chrome's trace event format. Times are in microseconds.
type bar struct {
	Category string         `json:"cat"`
	Name     string         `json:"name"`
	Phase    string         `json:"ph"`
	Node     string         `json:"pid"` // shown as a process
	Worker   string         `json:"tid"` // shown as a thread
	Start    float64        `json:"ts"`
	Duration float64        `json:"dur"`
	Colour   string         `json:"cname"`
	Args     map[string]any `json:"args"`
}

// timeline returns the finished tasks that the nodes still remember.
func timeline(ctx context.Context, cmd *cobra.Command, c *agent.Client) ([]bar, error) {
	nodes, err := c.ListNodes(ctx, &mobulav1.ListNodesRequest{Limit: limitMax, Scope: mobulav1.Scope_SCOPE_CLUSTER})
	if err != nil {
		return nil, err
	}
	places := make(map[string]*mobulav1.NodeInfo)
	for _, n := range nodes.GetNodes() {
		places[string(n.GetRecord().GetRef().GetNodeId())] = n
	}
	tasks := new(listing[*mobulav1.TaskInfo])
	var bars []bar
	var token []byte
	for more := true; more && len(bars) < timelineMax; more = token != nil {
		r, err := c.ListTasks(ctx, &mobulav1.ListTasksRequest{Limit: limitMax, PageToken: token, Scope: mobulav1.Scope_SCOPE_CLUSTER})
		if err != nil {
			return nil, err
		}
		tasks.cover(r.GetCoverage())
		token = r.GetNextPageToken()
		for _, t := range r.GetTasks() {
			if t.GetBegunUnixNs() > 0 && t.GetEndedUnixNs() > 0 {
				bars = append(bars, barOf(t, places[string(t.GetNodeId())]))
			}
		}
	}
	return bars, tasks.tellMissing(cmd, "tasks")
}

func barOf(t *mobulav1.TaskInfo, node *mobulav1.NodeInfo) bar {
	names := strings.Split(t.GetFunction(), ".")
	name, category := t.GetFunction(), names[len(names)-1]
	switch t.GetKind() {
	case mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR:
		name, category = "__init__", category+".__init__"
	case mobulav1.TemplateKind_TEMPLATE_KIND_METHOD:
		name, category = category, strings.Join(names[max(0, len(names)-2):], ".")
	default: // a function
	}
	b := bar{
		Category: "task::" + category, Name: name, Phase: "X", Node: fmt.Sprintf("%s %v", node.GetRecord().GetHostname(), nodeIDOf(t.GetNodeId())),
		Worker: "worker:" + hex.EncodeToString(t.GetWorkerId()), Start: float64(t.GetBegunUnixNs()-node.GetClockAheadNs()) / 1000,
		Duration: float64(t.GetEndedUnixNs()-t.GetBegunUnixNs()) / 1000, Colour: "generic_work",
		Args: map[string]any{
			"name": cmp.Or(t.GetName(), name), "task_id": hex.EncodeToString(t.GetTaskId()), "job_id": hex.EncodeToString(t.GetJobId()),
			"actor_id": hex.EncodeToString(t.GetActorId()), "attempt": t.GetAttempt(), "state": short(t.GetState()), "worker_pid": t.GetPid(),
		},
	}
	if t.GetState() == mobulav1.TaskState_TASK_STATE_FAILED {
		b.Colour = "terrible"
	}
	return b
}

// writeBars writes one bar on each line.
func writeBars(w io.Writer, bars []bar) error {
	text := []byte{'['}
	for i, b := range bars {
		line, err := json.Marshal(b)
		if err != nil {
			return err
		}
		if i > 0 {
			text = append(text, ',')
		}
		text = append(append(text, '\n'), line...)
	}
	_, err := w.Write(append(text, "\n]\n"...))
	return err
}

// Package timeline converts finished tasks to Chrome's trace event format.
package timeline

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"io"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Bar is a task in Chrome's trace event format. Times are in microseconds.
type Bar struct {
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

// BarOf returns the bar of a task that has finished on a node. A viewer shows the node under nodeName.
func BarOf(t *mobulav1.TaskInfo, node *mobulav1.NodeInfo, nodeName string) Bar {
	names := strings.Split(t.GetFunction(), ".")
	name, category := t.GetFunction(), names[len(names)-1]
	switch t.GetKind() {
	case mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR:
		name, category = "__init__", category+".__init__"
	case mobulav1.TemplateKind_TEMPLATE_KIND_METHOD:
		name, category = category, strings.Join(names[max(0, len(names)-2):], ".")
	default: // a function
	}
	state := strings.ToLower(strings.TrimPrefix(t.GetState().String(), "TASK_STATE_"))
	b := Bar{
		Category: "task::" + category,
		Name:     name,
		Phase:    "X",
		Node:     nodeName,
		Worker:   "worker:" + hex.EncodeToString(t.GetWorkerId()),
		Start:    float64(t.GetBegunUnixNs()-node.GetClockAheadNs()) / 1000,
		Duration: float64(t.GetEndedUnixNs()-t.GetBegunUnixNs()) / 1000,
		Colour:   "generic_work",
		Args: map[string]any{
			"name":       cmp.Or(t.GetName(), name),
			"task_id":    hex.EncodeToString(t.GetTaskId()),
			"job_id":     hex.EncodeToString(t.GetJobId()),
			"actor_id":   hex.EncodeToString(t.GetActorId()),
			"attempt":    t.GetAttempt(),
			"state":      state,
			"worker_pid": t.GetPid(),
		},
	}
	if t.GetState() == mobulav1.TaskState_TASK_STATE_FAILED {
		b.Colour = "terrible"
	}
	return b
}

// Write writes one bar on each line.
func Write(w io.Writer, bars []Bar) error {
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

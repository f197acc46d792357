package execution

import (
	"fmt"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/labels"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// Work waits for a missing label, because a node with that label may join. But nobody can know the id of a node before
// it has joined, so work that asks only for unknown ids fails. Work for a dead node waits, because that node may start
// again.

// WantedNodeIDs returns the ids of which the node of a template's tasks must have one. It returns nil if nodes with
// other ids may run the tasks.
func WantedNodeIDs(t *kernel.Template) []string {
	o := t.Options
	conditions := o.GetSchedulingStrategy().GetNodeLabels().GetHard()
	if conditions == nil && len(o.GetFallbackStrategy()) == 0 {
		conditions = o.GetLabelSelector()
	}
	for _, label := range [...]string{kernel.RayNodeIDLabel, kernel.NodeIDLabel} {
		if expression, ok := conditions[label]; ok && t.GroupID() == nil {
			return labels.Values(expression)
		}
	}
	return nil
}

// UnknownNodes returns the error for tasks that ask for ids which no node has.
func UnknownNodes(t *kernel.Template, ids []string) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE,
		Function:  t.Name,
		Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		Message:   fmt.Sprintf("%s can never run: there is no node with the id %s", t.Name, strings.Join(ids, " or ")),
		Hint:      "select the id of a node of this cluster",
	}
}

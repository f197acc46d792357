package activity

import (
	"bytes"
	"fmt"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// WaitGraph says which tasks wait for which, as several nodes have reported it. A task that is not in the graph is
// assumed to proceed. The zero value is an empty graph.
type WaitGraph struct {
	tasks     map[string]*mobulav1.WaitingTask // by id
	referrals []*mobulav1.WaitingTask          // those that Questions has not returned yet
	referred  map[[2]string]bool               // by task and node
}

// Add adds the answer of one node.
func (g *WaitGraph) Add(rows []*mobulav1.WaitingTask) {
	if g.tasks == nil {
		g.tasks, g.referred = make(map[string]*mobulav1.WaitingTask), make(map[[2]string]bool)
	}
	for _, row := range rows {
		switch key := [2]string{string(row.GetTaskId()), string(row.GetAskNodeId())}; {
		case len(row.GetConditions()) > 0:
			g.tasks[key[0]] = row
		case len(key[0]) == id.TaskSize && len(key[1]) == len(id.Node{}) && !g.referred[key]:
			g.referred[key], g.referrals = true, append(g.referrals, row)
		}
	}
}

// Questions returns the tasks about which each node should be asked next. It returns no question twice.
func (g *WaitGraph) Questions() map[id.Node][]id.Task {
	questions := make(map[id.Node][]id.Task)
	for _, r := range g.referrals {
		if node := id.Node(r.GetAskNodeId()); g.tasks[string(r.GetTaskId())] == nil {
			questions[node] = append(questions[node], id.Task(r.GetTaskId()))
		}
	}
	g.referrals = nil
	return questions
}

// Cycles returns the deadlocks for which some of the roots stand. A deadlock is a cycle of tasks that cannot proceed.
// Of its tasks that wait in a get, the one with the lowest id stands for it, and comes first.
func (g *WaitGraph) Cycles(roots []id.Task) map[id.Task][]*mobulav1.ExplanationStep {
	stuck, cycles := g.stuck(), make(map[id.Task][]*mobulav1.ExplanationStep)
	for _, root := range roots {
		cycle, onIt := g.follow(root, stuck)
		lower := func(s *mobulav1.ExplanationStep) bool {
			return s.GetReason() == mobulav1.WaitReason_WAIT_REASON_GET && bytes.Compare(s.GetTaskId(), root[:]) < 0
		}
		if onIt && !slices.ContainsFunc(cycle, lower) {
			cycles[root] = cycle
		}
	}
	return cycles
}

// Deadlock returns the cycle that a task is on or waits for. It returns nil if the task can proceed.
func (g *WaitGraph) Deadlock(task id.Task) []*mobulav1.ExplanationStep {
	cycle, _ := g.follow(task, g.stuck())
	return cycle
}

// follow returns the cycle that the waits of a task lead to, or nil. If the task is on the cycle, it comes first.
func (g *WaitGraph) follow(task id.Task, stuck map[string]bool) (cycle []*mobulav1.ExplanationStep, onIt bool) {
	var path []*mobulav1.ExplanationStep
	index := make(map[string]int)
	for at := string(task[:]); stuck[at]; at = g.successor(at, stuck) {
		if i, visited := index[at]; visited {
			return path[i:], i == 0
		}
		index[at], path = len(path), append(path, g.tasks[at].GetStep())
	}
	return nil, false
}

// stuck returns the tasks that can never proceed.
func (g *WaitGraph) stuck() map[string]bool {
	type condition struct {
		task    string
		missing int64 // how many more of its tasks must proceed
	}
	stuck, waiters := make(map[string]bool, len(g.tasks)), make(map[string][]*condition)
	var proceeding []string
	for task, row := range g.tasks {
		stuck[task] = true
		for _, c := range row.GetConditions() {
			x := &condition{task, int64(c.GetCount())}
			for _, other := range c.GetTaskIds() {
				if g.tasks[string(other)] == nil {
					x.missing--
				} else {
					waiters[string(other)] = append(waiters[string(other)], x)
				}
			}
			if x.missing <= 0 {
				proceeding = append(proceeding, task)
			}
		}
	}
	for i := 0; i < len(proceeding); i++ {
		if task := proceeding[i]; stuck[task] {
			delete(stuck, task)
			for _, x := range waiters[task] {
				if x.missing--; x.missing == 0 {
					proceeding = append(proceeding, x.task)
				}
			}
		}
	}
	return stuck
}

// successor returns the stuck task with the lowest id among those that a task waits for, or "". So all nodes follow the
// same cycle.
func (g *WaitGraph) successor(task string, stuck map[string]bool) (next string) {
	for _, c := range g.tasks[task].GetConditions() {
		for _, other := range c.GetTaskIds() {
			if stuck[string(other)] && (next == "" || string(other) < next) {
				next = string(other)
			}
		}
	}
	return next
}

// SpansNodes reports whether the tasks of a cycle are on more than one node.
func SpansNodes(cycle []*mobulav1.ExplanationStep) bool {
	return slices.ContainsFunc(cycle, func(s *mobulav1.ExplanationStep) bool {
		return !bytes.Equal(s.GetNodeId(), cycle[0].GetNodeId())
	})
}

// DescribeCycle returns a heading, and then one line for each task of a deadlock. cycle has the descriptions of the
// tasks.
func DescribeCycle(cycle []string) []string {
	lines := make([]string, 0, len(cycle)+1)
	lines = append(lines, fmt.Sprintf("deadlock: %d calls wait for each other, and none of them can continue:",
		len(cycle)))
	if len(cycle) == 1 {
		lines[0] = "deadlock: a call waits for itself, and cannot continue:"
	}
	for i, text := range cycle {
		next := "for the next call"
		if i == len(cycle)-1 {
			next = "for the first call"
		}
		lines = append(lines, fmt.Sprintf("  %s, %s", text, next))
	}
	return lines
}

// DescribeSteps is DescribeCycle for a cycle of a WaitGraph.
func DescribeSteps(cycle []*mobulav1.ExplanationStep) []string {
	texts := make([]string, len(cycle))
	for i, step := range cycle {
		texts[i] = step.GetText()
	}
	return DescribeCycle(texts)
}

package activity

import (
	"fmt"
	"strings"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

func letter(name byte) []byte { return append([]byte{name}, make([]byte, id.TaskSize-1)...) }

// waits returns a task that waits in a get. Each condition is a count and the letters of tasks, such as "1bc".
func waits(name byte, conditions ...string) *mobulav1.WaitingTask {
	row := &mobulav1.WaitingTask{
		TaskId: letter(name),
		Step:   &mobulav1.ExplanationStep{TaskId: letter(name), Reason: mobulav1.WaitReason_WAIT_REASON_GET},
	}
	for _, text := range conditions {
		c := &mobulav1.WaitCondition{Count: uint32(text[0] - '0')}
		for _, other := range []byte(text[1:]) {
			c.TaskIds = append(c.TaskIds, letter(other))
		}
		row.Conditions = append(row.Conditions, c)
	}
	return row
}

func TestACycleIsADeadlockOnlyIfNoneOfItsTasksCanProceed(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		tasks []*mobulav1.WaitingTask
		want  string
	}{
		"a cycle is found once": {
			[]*mobulav1.WaitingTask{waits('b', "1c"), waits('c', "1d"), waits('d', "1b")}, "bcd",
		},
		"a task waits for a cycle": {
			[]*mobulav1.WaitingTask{waits('a', "1b"), waits('b', "1c"), waits('c', "1b")}, "bc",
		},
		"a chain ends at a running one": {[]*mobulav1.WaitingTask{waits('a', "1b"), waits('b', "1z")}, ""},
		"one of two is enough": {
			[]*mobulav1.WaitingTask{waits('a', "1bc"), waits('b', "1a"), waits('c', "1z")}, "",
		},
		"both are needed": {
			[]*mobulav1.WaitingTask{waits('a', "2bc"), waits('b', "1z"), waits('c', "1a")}, "ac",
		},
		"another get can return": {[]*mobulav1.WaitingTask{waits('a', "1b", "1z"), waits('b', "1a")}, ""},
	} {
		var g WaitGraph
		var roots []id.Task
		g.Add(c.tasks)
		for _, row := range c.tasks {
			roots = append(roots, id.Task(row.GetTaskId()))
		}
		var got strings.Builder
		for _, cycle := range g.Cycles(roots) {
			for _, step := range cycle {
				got.WriteByte(step.GetTaskId()[0])
			}
		}
		if got.String() != c.want {
			t.Errorf("%s: the cycles are %q, want %q", name, got.String(), c.want)
		}
	}
}

func TestANodeIsAskedAboutATaskOnce(t *testing.T) {
	t.Parallel()
	var g WaitGraph
	rows := []*mobulav1.WaitingTask{
		{TaskId: letter('a'), AskNodeId: letter('n')}, {TaskId: letter('b'), AskNodeId: letter('n')}, waits('b', "1a"),
		{TaskId: []byte("short"), AskNodeId: letter('n')},
	}
	for _, want := range []map[id.Node][]id.Task{{id.Node(letter('n')): {id.Task(letter('a'))}}, {}} {
		g.Add(rows)
		if got := g.Questions(); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("the questions are %v, want %v", got, want)
		}
	}
}

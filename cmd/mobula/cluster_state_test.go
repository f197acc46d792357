package main

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// taskRow is a row of a list of tasks.
type taskRow struct {
	ID       string `json:"task_id"`
	Function string
	State    string
	PID      int
	Node     string `json:"node_id"`
	Worker   string `json:"worker_id"`
}

// tasksAt asks the node in a directory for the tasks of all nodes.
func tasksAt(t *testing.T, dir string, flags ...string) []taskRow {
	t.Helper()
	return jsonOf[struct{ Tasks []taskRow }](t, append([]string{"list", "tasks", "--address", dir}, flags...)...).Tasks
}

// two starts a head and a member with one CPU each, and a driver at the head whose work holds both.
func two(t *testing.T) (a, b string, end func()) {
	t.Helper()
	a, b = newDir(t), newDir(t)
	member(t, found(t, a, "--cpus", "1"), b)
	_, end = startDriver(t, a, func() { // or the member's CPU is promised to that task too
		wait.Until(t, "a task runs at each node", func() bool {
			running := tasksAt(t, a, "--state", "running", "--function", "hold")
			return len(running) == 2 && running[0].Worker != "" && running[1].Worker != "" &&
				running[0].Node != running[1].Node
		})
	})
	wait.Until(t, "all tasks are there", func() bool { return len(tasksAt(t, a, "--function", "after")) == 2 })
	return a, b, end
}

func TestAnyNodeListsWhatAllHave(t *testing.T) {
	t.Parallel()
	a, b, _ := two(t)
	nodes := nodesAt(t, a)
	head, other := nodes[pidOf(t, a)].ID, nodes[pidOf(t, b)].ID
	running := tasksAt(t, b, "--state", "running", "--function", "hold")
	at := []string{running[0].Node, running[1].Node}
	if !slices.Contains(at, head) || !slices.Contains(at, other) || running[0].PID == running[1].PID {
		t.Errorf("running tasks: %+v; the nodes are %s and %s", running, head, other)
	}
	for noun, count := range map[string]int{
		"tasks": 7, "actors": 1, "objects": 8, "jobs": 1, "workers": -1, "nodes": 2,
	} {
		want, got := idsOf(t, noun, a), idsOf(t, noun, b)
		if !slices.Equal(want, got) || len(want) != len(slices.Compact(slices.Clone(want))) ||
			count >= 0 && len(want) != count {
			t.Errorf("%s by the head: %v; by the member: %v; want %d", noun, want, got, count)
		}
	}
	wait.Until(t, "functions are recorded with their types", func() bool {
		return regexp.MustCompile(`\(\w+ (int|text)\b`).MatchString(must(t, "list", "functions", "--address", b))
	})
	for _, noun := range []string{"tasks", "actors", "objects", "workers", "jobs"} {
		if out := must(t, "list", noun, "--address", b); !strings.Contains(out, titleNode) ||
			!strings.Contains(out, head[:8]) {
			t.Errorf("the list of %s does not say where they are:\n%s", noun, out)
		}
	}
	job := jsonOf[struct {
		Jobs []struct {
			Tasks, Workers int
			Node           string `json:"node_id"`
		}
	}](t, "list", "jobs", "--address", b).Jobs[0]
	if workers := idsOf(t, "workers", a); job.Tasks != 4 || job.Workers != len(workers) || job.Node != head {
		t.Errorf("the job: %+v; there are %d workers", job, len(workers))
	}
	if first := idsOf(t, "tasks", b, "--limit", "3"); !slices.Equal(first, idsOf(t, "tasks", b)[:3]) {
		t.Errorf("the first three tasks: %v", first)
	}
}

// idsOf returns the first column of a list, with which the rows of JSON begin.
func idsOf(t *testing.T, noun, dir string, flags ...string) []string {
	t.Helper()
	key := strings.TrimSuffix(noun, "s") + "_id"
	var ids []string
	//nolint:errcheck,forcetypeassert // it is a test
	for _, row := range jsonOf[map[string]any](t,
		append([]string{"list", noun, "--address", dir}, flags...)...)[noun].([]any) {
		ids = append(ids, row.(map[string]any)[key].(string)) //nolint:errcheck,forcetypeassert // likewise
	}
	return ids
}

func TestNodeThatDoesNotAnswerIsNamed(t *testing.T) {
	t.Parallel()
	a, b := newDir(t), newDir(t)
	member(t, found(t, a), b)
	pid := pidOf(t, b)
	id := nodesAt(t, a)[pid].ID
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	r := execute(t, "list", "workers", "--address", a)
	if err := syscall.Kill(pid, syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	if want := "the workers of node " + id + " are missing: "; r.code != 0 || !strings.Contains(r.stderr, want) {
		t.Errorf("exit status %d, %q; want %q", r.code, r.stderr, want)
	}
	wait.Until(t, "it answers again", func() bool {
		return execute(t, "list", "workers", "--address", a).stderr == "no workers\n"
	})
}

func TestLogsAndExplanationsAreFoundFromAnyNode(t *testing.T) {
	t.Parallel()
	a, b, end := two(t)
	actor := idsOf(t, "actors", a)[0]
	const both = "==> "
	out := must(t, "logs", "--actor", actor, "--address", a)
	if !strings.HasPrefix(out, both) || !strings.Contains(out, "a counter is made\n") ||
		!strings.Contains(out, "out of luck\n") {
		t.Errorf("the log of the actor, by the head:\n%s", out)
	}
	running := tasksAt(t, a, "--state", "running", "--function", "hold")
	for _, dir := range []string{a, b} {
		if got := must(t, "logs", actor, "--address", dir); got != out {
			t.Errorf("by an id that can be anybody's:\n%s", got)
		}
		for _, task := range running {
			want := fmt.Sprintf("runs in process %d", task.PID)
			if got := must(t, "explain", task.ID, "--address", dir); !strings.Contains(got, want) {
				t.Errorf("explain says\n%s\nwant %q", got, want)
			}
			if r := execute(t, "logs", fmt.Sprint(task.PID), "--address", dir); r.code != 0 {
				t.Errorf("the log of process %d: %s", task.PID, r.stderr)
			}
		}
		if r := execute(t, "explain", strings.Repeat("0", 32), "--address", dir); r.code != exitFailed ||
			!strings.Contains(r.stderr, "no node knows") {
			t.Errorf("explain of nothing: exit status %d, %q", r.code, r.stderr)
		}
		if r := execute(t, "logs", "--task", strings.Repeat("0", 32), "--address", dir); r.code != exitFailed ||
			!strings.Contains(r.stderr, "does not know task") {
			t.Errorf("the log of no task: exit status %d, %q", r.code, r.stderr)
		}
	}
	nodes := nodesAt(t, a)
	for _, pid := range []int{pidOf(t, a), pidOf(t, b)} {
		if got := must(t, "logs", "node.log", "--node", nodes[pid].ID[:12], "--address", a); !strings.Contains(got,
			fmt.Sprintf("pid=%d ", pid)) {
			t.Errorf("the log of node %s is that of another:\n%s", nodes[pid].ID, got)
		}
	}
	if list := must(t, "logs", "--address", b); strings.Count(list, "\nnode.log") != 2 {
		t.Errorf("the logs of both nodes:\n%s", list)
	}
	if r := execute(t, "logs", "node.log", "--node", "xyz", "--address", a); r.code != exitFailed ||
		!strings.Contains(r.stderr, "no node has an id") {
		t.Errorf("the log of a node that is none: exit status %d, %q", r.code, r.stderr)
	}
	// The log of the actor has files, so a follower finds it even if it starts after the worker has ended.
	worker := regexp.MustCompile(`worker-([0-9a-f]{32})`).FindStringSubmatch(out)[1]
	followed := []<-chan string{followLog(t, a, worker), followLog(t, b, worker)}
	end()
	if first, second := <-followed[0], <-followed[1]; first != out || second != out {
		t.Errorf("followers at two nodes have seen\n%s\nand\n%s", first, second)
	}
}

func TestLogsOfANodeThatHasEndedAreSaidToBeOnItsMachine(t *testing.T) {
	t.Parallel()
	a, b := newDir(t), newDir(t)
	join := found(t, a)
	member(t, join, b)
	id := nodesAt(t, a)[pidOf(t, b)].ID
	must(t, "logs", "node.log", "--node", id, "--address", a)
	must(t, "down", "--address", b)
	wait.Until(t, "the node has ended", func() bool {
		return strings.Contains(must(t, "list", "nodes", "--address", a), "dead")
	})
	machine, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	for _, which := range [][]string{{"node.log", "--node", id}, {strings.Repeat("0", 32)}, {"99999999"}} {
		r := execute(t, append([]string{"logs", "--address", a}, which...)...)
		if want := "are on their machines, in their directories: node " + id + " on " +
			machine; r.code != exitFailed || !strings.Contains(r.stderr, want) {
			t.Errorf("logs %v: exit status %d, %q; want %q", which, r.code, r.stderr, want)
		}
	}
	member(t, join, b) // its next epoch, on another port
	if log := must(t, "logs", "node.log", "--node", id, "--address", a); !strings.Contains(log, "epoch=2") {
		t.Errorf("the log of a node that is back:\n%s", log)
	}
}

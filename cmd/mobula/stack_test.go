package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/pprof/profile"

	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// TestAGoProgramIsInspectedAndStopped follows one driver through the commands that look inside its work and stop it.
func TestAGoProgramIsInspectedAndStopped(t *testing.T) {
	t.Parallel()
	dir := newDir(t)
	up(t, dir)
	startDriver(t, dir)
	at := func(args ...string) []string { return append(args, "--address", dir) }
	type stack struct {
		Task     string `json:"task_id"`
		Function string
		Frames   []string
	}
	type sampled struct {
		Workers []struct{ Stacks []stack }
	}
	var holding []stack
	wait.Until(t, "both calls of hold have a stack", func() bool {
		holding = nil
		for _, w := range jsonOf[sampled](t, at("stack", "--function", "hold")...).Workers {
			holding = append(holding, w.Stacks...)
		}
		return len(holding) == 2 && len(holding[0].Frames) == 1 && len(holding[1].Frames) == 1
	})
	first, second := holding[0], holding[1]
	if first.Task == second.Task || first.Function != "example.hold" ||
		!strings.Contains(first.Frames[0], "driver_test.go:") {
		t.Errorf("the stacks are %+v", holding)
	}
	if text := must(t, at("stack", first.Task)...); !strings.Contains(text, "example.hold, task "+first.Task) ||
		strings.Contains(text, second.Task) {
		t.Errorf("the stack of one task is\n%s", text)
	}
	if rows := strings.Split(must(t, at("stack", "--duration", "100ms")...), "\n"); len(rows) != 3 ||
		!slices.Equal(strings.Fields(rows[1])[:2], []string{"100", "100"}) {
		t.Errorf("the profile of tasks that wait in one function is %q", rows)
	}
	for kind, flags := range map[string][]string{
		"cpu": {"--pprof", "cpu", "--duration", "50ms"}, "inuse_space": {"--pprof", "heap"},
	} {
		file := filepath.Join(t.TempDir(), "profile")
		must(t, at(append([]string{"stack", "--output", file}, flags...)...)...)
		data, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if p, err := profile.ParseData(data); err != nil || p.SampleType[len(p.SampleType)-1].Type != kind {
			t.Errorf("stack %v writes %v: %v", flags, p, err)
		}
	}
	if text := must(t, at("memory")...); !strings.Contains(text, "example.big") || !strings.Contains(text, "driver") {
		t.Errorf("memory shows\n%s", text)
	}
	if text := must(t, at("logs", "--grep", "LUCK")...); !strings.HasSuffix(text, ") out of luck\n") ||
		strings.Count(text, "\n") != 1 {
		t.Errorf("the search finds\n%s", text)
	}
	if text := must(t, at("cancel", first.Task)...); text != "Cancelled task "+first.Task+" (example.hold).\n" {
		t.Errorf("cancel prints %q", text)
	}
	wait.Until(t, "the task's error names the command", func() bool {
		return strings.Contains(must(t, at("list", "tasks", "--state", "failed", "--json")...), "(mobula cancel)")
	})
	type jobs struct {
		Jobs []struct {
			ID string `json:"job_id"`
		}
	}
	must(t, at("stop", jsonOf[jobs](t, at("list", "jobs")...).Jobs[0].ID[:5])...)
	wait.Until(t, "the job is stopped", func() bool {
		return len(jsonOf[jobs](t, at("list", "jobs", "--state", "stopped")...).Jobs) == 1
	})
}

func TestMistakesInInspectingAreSaid(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"stack 12":                 "want an id",
		"stack --folded":           "needs --duration",
		"stack --duration 2m":      "want from 1ms to 1m",
		"memory --limit 0":         "from 1 to",
		"stop":                     "give the id of one job",
		"kill xyz":                 "want an id",
		"logs --grep x node.log":   "takes no argument",
		"logs --job x":             "want the id of a job",
		"stack --pprof cpu -o x":   "needs --duration",
		"stack --pprof heap":       "needs --output",
		"stack --pprof block -o x": "want cpu or heap",
		"task":                     "give the id of one task",
		"task-stream --last=-1s":   "negative",
		"summary 12 --all":         "cannot be combined",
		"list tasks --actor 12":    "want an id",
	} {
		if r := execute(t, strings.Fields(args)...); r.code != exitUsage || !strings.Contains(r.stderr, want) {
			t.Errorf("%s: exit status %d, %q, want %q", args, r.code, r.stderr, want)
		}
	}
}

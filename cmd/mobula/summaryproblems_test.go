package main

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"slices"
	"testing"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

func problemLines(problems []problem) []string {
	var lines []string
	for _, p := range problems {
		lines = append(lines, p.kind+": "+p.text)
	}
	return lines
}

func TestSummaryFindsTheProblemsOfServe(t *testing.T) {
	t.Parallel()
	controller, deployer, updater := bytes.Repeat(
		[]byte{1},
		16,
	), bytes.Repeat(
		[]byte{2},
		16,
	), bytes.Repeat(
		[]byte{3},
		16,
	)
	document := fmt.Sprintf(`{"deployments": [
		{"application": "a", "name": "Fine", "status": "HEALTHY", "job": %[1]q, "last_minute": {"requests": 9}},
		{"application": "b", "name": "M", "status": "HEALTHY", "job": %[1]q, "replicas": {"RUNNING": 2},
			"stuck": {"count": 1, "replica": "M-1", "message": "it is blocked"},
			"last_minute": {"requests": 1000, "errors": 1}, "last_error": {"summary": "ValueError: no\nmore"}},
		{"application": "c", "name": "M", "status": "HEALTHY", "failed_update": {"message": "it crashes", "job": %[2]q}},
		{"application": "c", "name": "N", "status": "HEALTHY", "failed_update": {"message": "it crashes", "job": %[2]q}},
		{"application": "d", "name": 7, "status": "HEALTHY", "total": {"requests": 5, "errors": 2}}, null
	]}`, hex.EncodeToString(deployer), hex.EncodeToString(updater))
	now := time.Unix(1000, 0)
	status := &mobulav1.LibraryStatus{
		Library: "serve", Live: true, JobId: controller, Json: document, UpdatedUnixNs: now.UnixNano(),
	}
	all := []string{
		"stuck_replica: Replica M-1 of b/M is stuck: it is blocked",
		"failing_requests: 1 of 1000 requests to b/M failed in the last minute. ValueError: no",
		"failed_update: The update of application c has failed, and its previous version serves: it crashes",
		"failed_requests: 2 of 5 requests to d failed",
	}
	silent := "silent_controller: Serve's controller has published no status for 40s, so more may be wrong"
	for _, c := range []struct {
		name  string
		job   []byte
		later time.Duration
		want  []string
	}{
		{"all jobs", nil, 0, all},
		{"the controller's job", controller, 0, all},
		{"the job of the replicas", deployer, 0, all[:2]},
		{"the job of the update", updater, 0, all[2:3]},
		{"another job", make([]byte, 16), time.Hour, nil},
		{"an old document", updater, 40 * time.Second, []string{silent, all[2]}},
	} {
		if got := problemLines(serveProblems(status, c.job, now.Add(c.later))); !slices.Equal(got, c.want) {
			t.Errorf("%s: the problems are %q", c.name, got)
		}
	}
	if d := deploymentsOf(
		status,
		deployer,
	); d[0].state() != "healthy" || d[1].state() != "stuck" ||
		d[1].working() != 1 {
		t.Errorf("the deployments are %+v", d)
	}
}

func TestSummaryGroupsDeadWorkersAndRestartedActors(t *testing.T) {
	t.Parallel()
	exit := func(severity mobulav1.EventSeverity, kind mobulav1.EventKind, why string) *mobulav1.EventInfo {
		return &mobulav1.EventInfo{
			Source: mobulav1.EventSource_EVENT_SOURCE_WORKER, Severity: severity, Kind: kind, Pid: 7,
			NodeId: bytes.Repeat([]byte{0xab}, 16), Message: "worker exited: " + why,
		}
	}
	const failed = mobulav1.EventSeverity_EVENT_SEVERITY_ERROR
	got := problemLines(slices.Concat(
		workerProblems([]*mobulav1.EventInfo{
			exit(mobulav1.EventSeverity_EVENT_SEVERITY_INFO, 0, "it was idle"),
			exit(failed, 0, "it was killed"),
			exit(failed, mobulav1.EventKind_EVENT_KIND_OUT_OF_MEMORY, "memory was short"),
			exit(failed, 0, "it has crashed earlier"),
			{Source: mobulav1.EventSource_EVENT_SOURCE_TASK, Severity: failed},
		}),
		restartProblems([]restart{
			{&mobulav1.ActorRecord{Class: "A", Restarts: 3, Spared: 1}, 1},
			{&mobulav1.ActorRecord{Class: "A", Restarts: 1, Cause: &mobulav1.Cause{Message: "it was killed"}}, 3},
			{
				&mobulav1.ActorRecord{Class: "B", Restarts: 1, EndedUnixNs: 2, Cause: &mobulav1.Cause{Message: "done"}},
				2,
			},
		}),
	))
	want := []string{
		"killed_worker: 2 workers have died, the latest on node abababab (pid 7): it was killed",
		"out_of_memory: A worker has died on node abababab (pid 7): memory was short",
		"restarted_actor: 2 actors of A have restarted 3 times: it was killed",
		"restarted_actor: An actor of B has restarted once",
	}
	if !slices.Equal(got, want) {
		t.Errorf("the problems are %q", got)
	}
}

func TestSummaryListsTheUsersFunctionsFirst(t *testing.T) {
	t.Parallel()
	want := []string{"app:Model.http", "__main__.stop", "mobula.serve._proxy.ServeProxy.poll", "app:Model.check_health"}
	functions := []*mobulav1.FunctionProgress{
		{Function: want[2]}, {Function: want[3]}, {Function: want[0]}, {Function: want[1]},
	}
	usersFirst(functions)
	for i, f := range functions {
		if f.GetFunction() != want[i] {
			t.Errorf("function %d is %s", i, f.GetFunction())
		}
	}
}

package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/internal/httproute"
)

func TestAPITokensAndRaysStateCommands(t *testing.T) {
	t.Parallel()
	dir := newDir(t)
	up(t, dir, "--dashboard-port", "0")
	access, err := httproute.ReadAccess(dir)
	if err != nil {
		t.Fatal(err)
	}
	created := execute(t, "api-token", "create", "--address", dir, "--note", "the monitor")
	secret, id := strings.TrimSpace(created.stdout), strings.Fields(created.stderr)[2]
	if list := must(t, "api-token", "list", "--address", dir); !strings.Contains(list, id) ||
		!strings.Contains(list, "the monitor") || strings.Contains(list, secret) {
		t.Errorf("the list is:\n%s", list)
	}
	remote := []string{"RAY_ADDRESS=" + access.URL, "RAY_AUTH_TOKEN=" + secret}
	want := func(env []string, code int, says, args string) string {
		t.Helper()
		r := runIn(t, env, strings.Fields(args)...)
		if r.code != code || !strings.Contains(r.stdout+r.stderr, says) {
			t.Errorf("mobula %s: got %+v, want %d and %q", args, r, code, says)
		}
		return r.stdout
	}
	var nodes []struct {
		ID        string             `json:"node_id"`
		Resources map[string]float64 `json:"resources_total"`
	}
	if err := json.Unmarshal([]byte(want(remote, 0, `"state":"ALIVE"`, "ray list nodes --format json")),
		&nodes); err != nil || len(nodes) != 1 || nodes[0].Resources["CPU"] != 2 {
		t.Fatalf("got %v and %v", nodes, err)
	}
	want(remote, 0, "is_head_node: true", "ray get nodes "+nodes[0].ID)
	want(remote, 0, "not found", "ray get actors "+nodes[0].ID)
	want(remote, 0, "[]\n", "ray list placement-groups --format json")
	want(remote, 0, "total_tasks: 0", "ray summary tasks")
	want(remote, 0, "proxies: {}\napplications: {}\ntarget_capacity: null\n", "ray serve status")
	want(remote, 1, "cannot be filtered", "ray list nodes --filter colour=red")
	want(remote, 2, "not one of", "ray list everything")
	want(remote, 1, "nothing was deleted", "ray serve shutdown")
	want(remote, 1, "needs the role write", "ray serve shutdown -y")
	want(remote, 1, "needs the role write", "api-token create")
	want(remote[:1], 1, "no token", "ray list nodes")
	want(nil, 2, "read or submit", "api-token create --role write --address "+dir)
	want(nil, 0, "", "api-token revoke "+id+" --address "+dir)
	want(remote, 1, "revoked", "ray list nodes")
	want(nil, 0, `"HTTP write" token=node request="DELETE /api/tokens/`+id, "ray logs * --address "+dir)
}

func TestRaysStateCommandsWorkAtANodeWithoutADashboard(t *testing.T) {
	t.Parallel()
	dir := newDir(t)
	up(t, dir, "--no-dashboard")
	if table := must(t, "ray", "list", "nodes", "--address", dir); !strings.Contains(table, "Total: 1\n") ||
		!strings.Contains(table, "ALIVE") {
		t.Errorf("the table is:\n%s", table)
	}
	for _, args := range [][]string{{"ray", "list", "jobs"}, {"ray", "serve", "status"}, {"api-token", "list"}} {
		if r := execute(t, append(args, "--address", dir)...); r.code != 1 || !strings.Contains(r.stderr, "URL") {
			t.Errorf("mobula %v: %+v", args, r)
		}
	}
}

func TestTheNodeDoesNotTakeServesProgramForAnOrphan(t *testing.T) {
	t.Parallel()
	// The script stands in for Python. It leaves an orphan, and answers once the node has killed that.
	const script = `#!/bin/sh
orphan=$(sleep 1000 >/dev/null 2>&1 & echo $!)
while kill -0 "$orphan"; do kill -CHLD $PPID; sleep 0.01; done
echo '{"error": "it has survived"}'`
	dir, python := newDir(t), filepath.Join(t.TempDir(), "python")
	if err := os.WriteFile(python, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	if r := runIn(t, []string{"MOBULA_PYTHON=" + python}, "up", "--detach", "--dir", dir, "--cpus=1", "--gpus=0",
		"--dashboard-port=0"); r.code != 0 {
		t.Fatalf("up: %+v", r)
	}
	if r := execute(t, "ray", "serve", "deploy", "shop:app", "--address", dir); !strings.Contains(r.stderr,
		"it has survived") {
		t.Errorf("got %+v", r)
	}
}

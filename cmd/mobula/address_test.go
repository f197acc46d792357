package main

import (
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

// The head and the member have separate registries, as they would on two machines.
func TestAddressOfTheHeadFindsTheMemberOnThisMachine(t *testing.T) {
	headDir, memberDir, state := newDir(t), newDir(t), newDir(t)
	join := found(t, headDir)
	address := join[1]
	env := []string{"XDG_STATE_HOME=" + state, "XDG_RUNTIME_DIR=" + state, "TMPDIR=" + state}
	if r := runIn(t, env, "status", "--address", address); r.code != 1 ||
		!strings.Contains(r.stderr, "mobula join "+address) {
		t.Errorf("status without a node: exit status %d, %q", r.code, r.stderr)
	}
	if r := runIn(t, env, append(join, "--detach", "--dir", memberDir, "--cpus", "1")...); r.code != 0 {
		t.Fatal(r.stderr)
	}
	for _, args := range [][]string{{"address"}, {"address", "auto"}, {"address", address}} {
		if r := runIn(t, env, args...); r.stdout != memberDir+"\n" {
			t.Errorf("mobula %v printed %q and %q, want %s", args, r.stdout, r.stderr, memberDir)
		}
	}
	if r := runIn(t, env, "status", "--address", address); r.code != 0 {
		t.Errorf("status: %s", r.stderr)
	}
	if log := must(t, "logs", "--address", memberDir, "node.log"); strings.Contains(log, "session refused") {
		t.Errorf("looking for the node has left a warning in its log:\n%s", log)
	}

	for _, kv := range append(env, addressVariable+"=") {
		name, value, _ := strings.Cut(kv, "=")
		t.Setenv(name, value)
	}
	for variable, options := range map[string][]mobula.InitOption{
		address: nil, "": {mobula.WithAddress("auto")}, "local": {mobula.WithAddress(address)},
	} {
		t.Setenv("RAY_ADDRESS", variable)
		_, stop, err := mobula.Init(t.Context(), options...)
		if err != nil {
			t.Fatalf("RAY_ADDRESS=%s: %v", variable, err)
		}
		if status := jsonOf[struct{ Jobs int }](t, "status", "--address", memberDir); status.Jobs == 0 {
			t.Errorf("RAY_ADDRESS=%s: the program is no job of the member", variable)
		}
		stop()
	}

	// The variable may be meant for Ray. Then a program that names no address starts its own node.
	t.Setenv("RAY_ADDRESS", "127.0.0.1:1")
	if _, _, err := mobula.Init(t.Context(), mobula.WithAddress("auto")); err == nil {
		t.Fatal("auto joined a node although RAY_ADDRESS names another cluster")
	}
	_, stop, err := mobula.Init(t.Context())
	if err != nil {
		t.Fatalf("RAY_ADDRESS of another cluster: %v", err)
	}
	stop()

	if r := runIn(t, env, "down", "--address", address); r.code != 1 ||
		!strings.Contains(r.stderr, "--address "+memberDir) {
		t.Errorf("down with the address of the head: exit status %d, %q", r.code, r.stderr)
	}
	if out := must(t, "down", "--address", address); !strings.Contains(out, headDir) {
		t.Errorf("down on the machine of the head printed %q", out)
	}
}

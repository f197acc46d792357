package main

import (
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

func TestAutoFindsTheNodeOfAProgram(t *testing.T) { //nolint:paralleltest // It sets environment variables.
	state := newDir(t)
	env := []string{
		"XDG_STATE_HOME=" + state, "XDG_RUNTIME_DIR=" + state, "TMPDIR=" + state, addressVariable + "=", "RAY_ADDRESS=",
	}
	for _, kv := range env {
		name, value, _ := strings.Cut(kv, "=")
		t.Setenv(name, value)
	}
	for _, address := range []string{"local", "auto"} {
		_, stop, err := mobula.Init(t.Context(), mobula.WithAddress(address))
		if err != nil {
			t.Fatalf("address %s: %v", address, err)
		}
		t.Cleanup(stop)
	}
	dir := strings.TrimSpace(runIn(t, env, "address").stdout)
	if status := jsonOf[struct{ Jobs int }](t, "status", "--address", dir); status.Jobs != 2 {
		t.Errorf("the node in %q has %d jobs, want 2", dir, status.Jobs)
	}
	for _, args := range [][]string{{"address", "--long-running"}, {"down", "--address", "auto"}, {"status"}} {
		if r := runIn(t, env, args...); r.code == 0 {
			t.Errorf("mobula %v has used the program's node: %s", args, r.stdout)
		}
	}
}

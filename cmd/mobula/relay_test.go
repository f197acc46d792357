package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"runtime"
	"strings"
	"testing"
)

// relayLine is what "mobula relay" prints.
type relayLine struct {
	Dir, OS string
	Error   struct{ Kind, Message string }
}

// runRelay starts a relay as a client does, and closes its standard input after its line.
func runRelay(t *testing.T, env []string, address string) (line relayLine, status int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*waitLimit)
	defer cancel()
	cmd := command(ctx, t, "relay", address)
	cmd.Env = append(cmd.Env, env...)
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	text, _ := bufio.NewReader(stdout).ReadBytes('\n')
	_, _ = stdin.Close(), cmd.Wait()
	if err := json.Unmarshal(text, &line); err != nil {
		t.Fatalf("the relay has printed %q: %v", text, err)
	}
	return line, cmd.ProcessState.ExitCode()
}

func TestAHeadServesRemoteDriversOnTwoPorts(t *testing.T) {
	t.Parallel()
	m := newRayMachine(t, rayTestToken)
	_, banner := m.startHead()
	for _, address := range []string{
		submatch(t, `(mobula://\S+)`, banner), "ray://127.0.0.1:" + submatch(t, `Port (\d+) serves`, banner),
	} {
		line, status := runRelay(t, m.env, address)
		if _, err := os.Stat(line.Dir); status != 0 || line.Dir == "" || line.OS != runtime.GOOS || err == nil {
			t.Errorf("%s: got %+v and the status %d, or the directory is left", address, line, status)
		}
		line, status = runRelay(t, m.with("RAY_AUTH_TOKEN=wrong").env, address)
		if status != 1 || line.Error.Kind != "PERMISSION_DENIED" ||
			!strings.Contains(line.Error.Message, "does not belong") {
			t.Errorf("%s: got %+v and the status %d", address, line, status)
		}
	}
}

func TestATakenPortForRemoteDriversIsAnError(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close() //nolint:errcheck // It has no connections.
	_, port, _ := net.SplitHostPort(taken.Addr().String())
	m := newRayMachine(t, rayTestToken)
	m.refuses(1, "choose another port with --ray-client-server-port",
		smallRayNode("start", "--head", "--port=0", fmt.Sprint("--ray-client-server-port=", port))...)
}

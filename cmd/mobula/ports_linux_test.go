package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// listeningHosts returns the host of each TCP port on which a process listens, in the kernel's hexadecimal notation.
func listeningHosts(t *testing.T, pid int) []string {
	t.Helper()
	process := filepath.Join(cmp.Or(os.Getenv("MOBULA_TEST_PROC"), "/proc"), strconv.Itoa(pid))
	descriptors, err := os.ReadDir(filepath.Join(process, "fd"))
	if err != nil {
		t.Fatal(err)
	}
	open := map[string]bool{}
	for _, fd := range descriptors {
		if target, err := os.Readlink(filepath.Join(process, "fd", fd.Name())); err == nil {
			open[target] = true
		}
	}
	var hosts []string
	for _, name := range []string{"tcp", "tcp6"} {
		table, err := os.ReadFile(filepath.Join(process, "net", name))
		if err != nil && !os.IsNotExist(err) {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(table)) {
			const address, state, inode, listening = 1, 3, 9, "0A"
			fields := strings.Fields(line)
			if socket := "socket:[" + fields[inode] + "]"; fields[state] == listening && open[socket] {
				delete(open, socket) // The table may repeat a socket while other processes open ports.
				host, _, _ := strings.Cut(fields[address], ":")
				hosts = append(hosts, host)
			}
		}
	}
	return hosts
}

func TestANodeListensOnlyOnLoopbackByDefault(t *testing.T) {
	t.Parallel()
	const loopback = "0100007F"
	for _, flags := range [][]string{{"--dashboard-port=0"}, {"--dashboard-port=0", "--metrics-port=0"}} {
		dir := newDir(t)
		up(t, dir, flags...)
		wait.UntilMet(t, func() string { // The table may also skip a socket.
			if got := listeningHosts(t, pidOf(t, dir)); !slices.Equal(got,
				slices.Repeat([]string{loopback}, len(flags))) {
				return fmt.Sprintf("with %v, the node listens on %v, want one loopback port for each flag", flags, got)
			}
			return ""
		})
	}
}

package registry

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// newMachine gives the test an empty registry. Tests that call it cannot run in parallel.
func newMachine(t *testing.T) {
	t.Helper()
	for _, name := range []string{"XDG_STATE_HOME", "XDG_RUNTIME_DIR", "TMPDIR"} {
		t.Setenv(name, shortDir(t))
	}
	t.Setenv("SLURM_JOB_ID", "")
}

// shortDir returns a directory whose path is short enough for a socket.
func shortDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "registry-") //nolint:usetesting // The path of t.TempDir holds the test's name.
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// fakeNode has the token and the socket of a node.
type fakeNode struct {
	*Registration
	dir    string
	socket net.Listener
}

// start runs a node that has not published its entry.
func start(t *testing.T, dir string) fakeNode {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, "token"), []byte(rand.Text()), 0o600); err != nil {
		t.Fatal(err)
	}
	socket, err := new(net.ListenConfig).Listen(t.Context(), "unix", filepath.Join(dir, "node.sock"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = socket.Close() })
	return fakeNode{New(dir), dir, socket}
}

// publish runs a node with these addresses, each list separated by spaces.
func publish(t *testing.T, own, servers string) fakeNode {
	t.Helper()
	n := start(t, shortDir(t))
	if err := n.Publish(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := n.SetAddresses(strings.Fields(own), strings.Fields(servers)); err != nil {
		t.Fatal(err)
	}
	return n
}

func wantNode(t *testing.T, address string, want Node) {
	t.Helper()
	if got, err := Find(t.Context(), address); got != want || err != nil {
		t.Errorf("Find(%q) = %+v, %v; want %+v", address, got, err, want)
	}
}

func wantError(t *testing.T, address string, parts ...string) {
	t.Helper()
	got, err := Find(t.Context(), address)
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Errorf("Find(%q) = %+v, %v; want an error with %q", address, got, err, part)
		}
	}
}

func TestAddressFindsTheNodeOfItsCluster(t *testing.T) { //nolint:paralleltest // It sets environment variables.
	newMachine(t)
	member := publish(t, "192.0.2.9:7000", "192.0.2.1:6380 [2001:db8::1]:6380 192.0.2.9:6381")
	server := publish(t, "192.0.2.9:6381", "192.0.2.1:6380 192.0.2.9:6381")
	other := publish(t, "127.0.0.2:6380", "127.0.0.2:6380")
	wantNode(t, "192.0.2.1:6380", Node{Dir: member.dir, Indirect: true})
	wantNode(t, "[2001:db8:0::1]:6380", Node{Dir: member.dir, Indirect: true})
	wantNode(t, "192.0.2.9:6381", Node{Dir: server.dir})
	wantNode(t, "localhost:6381", Node{Dir: server.dir, Indirect: true})
	wantNode(t, "127.0.0.2:6380", Node{Dir: other.dir})
	wantError(t, "203.0.113.7:6380", "mobula join 203.0.113.7:6380", member.dir, other.dir)
	wantError(t, "192.0.2.1:6379", "no Mobula node runs at 192.0.2.1:6379", "mobula://HOST")
	wantError(t, "ray://192.0.2.1:10001", "does not name a node on this machine")
}

// mobula down stops only a node that is not Indirect. If it is run twice, it must not stop a second node that has the
// same port.
//
//nolint:paralleltest // It sets environment variables.
func TestLocalAddressIsANodesOwnOnlyIfTheNodeListensThere(t *testing.T) {
	newMachine(t)
	single := publish(t, "127.0.0.2:6380", "127.0.0.2:6380")
	all := publish(t, "192.0.2.9:6381 [::]:6381", "192.0.2.9:6381")
	wantNode(t, "127.0.0.3:6380", Node{Dir: single.dir, Indirect: true})
	wantNode(t, "127.0.0.3:6381", Node{Dir: all.dir})
}

func TestAutoChoosesOnlyWhenThereIsOneCluster(t *testing.T) { //nolint:paralleltest // It sets environment variables.
	newMachine(t)
	wantError(t, Auto, "mobula up")
	head := publish(t, "192.0.2.1:6380", "192.0.2.1:6380")
	publish(t, "192.0.2.1:7000", "192.0.2.1:6380")
	wantNode(t, Auto, Node{Dir: head.dir})
	alone := publish(t, "", "")
	wantError(t, Auto, "ambiguous", head.dir, alone.dir)

	dir, err := DefaultDir()
	if err != nil || os.Mkdir(dir, 0o700) != nil {
		t.Fatal("create the default directory:", err)
	}
	start(t, dir)
	wantNode(t, Auto, Node{Dir: dir})
}

//nolint:paralleltest // It sets environment variables.
func TestEntriesOfStoppedNodesAreIgnoredAndRemoved(t *testing.T) {
	newMachine(t)
	stopped, killed, replaced := publish(t, "192.0.2.1:1", ""), publish(t, "192.0.2.1:2", ""),
		publish(t, "192.0.2.1:3", "")
	stopped.Close()
	_, _ = killed.socket.Close(), replaced.socket.Close()
	start(t, replaced.dir) // The new node may belong to another cluster.
	wantError(t, Auto, "could not find")
	running := publish(t, "", "")
	wantNode(t, Auto, Node{Dir: running.dir})
	if files, err := os.ReadDir(places()[0]); err != nil || len(files) != 1 {
		t.Errorf("the registry has %v, %v; want one entry", files, err)
	}
}

func TestSlurmJobPrefersItsOwnNode(t *testing.T) {
	newMachine(t)
	dir, err := DefaultDir()
	if err != nil || os.Mkdir(dir, 0o700) != nil {
		t.Fatal("create the default directory:", err)
	}
	start(t, dir)
	publish(t, "", "")
	t.Setenv("SLURM_JOB_ID", "1")
	own := publish(t, "", "")
	if err := RecordRayStart(own.dir); err != nil {
		t.Fatal(err)
	}
	for job, want := range map[string]string{"1": own.dir, "2": dir, "": dir} {
		t.Setenv("SLURM_JOB_ID", job)
		wantNode(t, Auto, Node{Dir: want})
		if got, _, err := FindImplicit(t.Context()); got.Dir != want || err != nil {
			t.Errorf("FindImplicit in job %q = %+v, %v; want %s", job, got, err, want)
		}
	}
}

//nolint:paralleltest // It sets environment variables.
func TestRecordsOfAMissingDirectoryStayWhileItsProcessRuns(t *testing.T) {
	newMachine(t)
	place, missing := places()[0], filepath.Join(shortDir(t), "missing")
	if err := os.MkdirAll(filepath.Join(place, rayStartsName), 0o700); err != nil {
		t.Fatal(err)
	}
	const noProcess = 1 << 30 // That is above the system's largest process id.
	for _, pid := range []int{os.Getppid(), noProcess} {
		link := filepath.Join(place, rayStartsName, fmt.Sprintf("1.%d-7", pid))
		file := filepath.Join(place, fmt.Sprintf("%d.json", pid))
		if err := errors.Join(os.Symlink(missing, link),
			write(file, entry{Version: version, Dir: missing, PID: pid})); err != nil {
			t.Fatal(err)
		}
		publish(t, "", "").Close()
		for _, s := range RayStarts() {
			s.Forget()
		}
		for _, record := range []string{link, file} {
			if _, err := os.Lstat(record); (err != nil) != (pid == noProcess) {
				t.Errorf("%s: %v", record, err)
			}
		}
	}
}

func TestUserWithoutAHomeHasARegistryThatOthersCannotWrite(t *testing.T) {
	newMachine(t)
	t.Setenv("XDG_STATE_HOME", os.DevNull)
	n := publish(t, "", "")
	wantNode(t, Auto, Node{Dir: n.dir})
	if err := os.Chmod(places()[1], 0o777); err != nil {
		t.Fatal(err)
	}
	wantError(t, Auto, "could not find")
}

func TestEntryOfTheFirstVersionIsRead(t *testing.T) { //nolint:paralleltest // It sets environment variables.
	newMachine(t)
	n := publish(t, "", "")
	sample := `{"version":1,"dir":"` + n.dir +
		`","started":"2026-01-02T03:04:05Z","own":["192.0.2.2:7000"],"servers":["192.0.2.1:6380"]}`
	if err := os.WriteFile(n.path, []byte(sample), 0o600); err != nil {
		t.Fatal(err)
	}
	wantNode(t, "192.0.2.1:6380", Node{Dir: n.dir, Indirect: true})
}

func TestPathsNeedNoLookup(t *testing.T) {
	t.Parallel()
	for address, want := range map[string]bool{
		"auto": true, "head:6380": true, "[::1]:6380": true, "ray://head:10001": true,
		"": false, "node": false, "/run/a:1": false, "unix:1": false, "unix:/run/node.sock": false, "head:port": false,
	} {
		if got := NeedsLookup(address); got != want {
			t.Errorf("NeedsLookup(%q) = %v", address, got)
		}
	}
}

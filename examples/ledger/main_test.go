package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/tests/framework/fixture"
	"github.com/mobula-dev/mobula/tests/framework/ledgercheck"
	"github.com/mobula-dev/mobula/tests/framework/long"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestMain(m *testing.M) { os.Exit(fixture.Isolated(m.Run)) }

func TestOnlyTheBankMayOverdraw(t *testing.T) {
	t.Parallel()
	l := NewLedger()
	if s, err := l.Apply(Transfer{bank, "ann", 5}); err != nil || s.Balances["ann"] != 5 || s.Balances[bank] != -5 {
		t.Fatalf("the first transfer returns %v, %v", s, err)
	}
	for _, refused := range []Transfer{
		{"ann", "bob", 6}, {"ann", "bob", -1}, {"ann", "ann", 1}, {bank, "ann", 1<<63 - 1},
	} {
		if _, err := l.Apply(refused); !errors.Is(err, ErrRefused) {
			t.Errorf("%v returns %v", refused, err)
		}
	}
}

func TestTheHistoryIsLinearizableWhileReleasesChangeAndMachinesAreKilled(t *testing.T) {
	long.Test(t, "it builds two releases, and waits for leases")
	t.Parallel()
	releases := []string{build(t, "1"), build(t, "2")}
	machines := startMachines(t, 3, "")
	machines[0].deploy(releases[0])
	var urls []string
	for _, m := range machines {
		m.serve(releases[0])
		urls = append(urls, "http://"+m.address)
	}
	clients := ledgercheck.Start(urls)
	defer clients.Stop()
	awaitRelease := func(name string) {
		before := clients.Answered(name)
		wait.Until(t, "transfers by release "+name, func() bool { return clients.Answered(name) > before+20 })
	}
	backups := make(map[string]ledgercheck.Period)
	backUp := func(m *machine) {
		path := filepath.Join(t.TempDir(), "backup")
		backups[path] = clients.During(func() { m.run(m.Binary, "backup", path, "--address", m.Dir) })
	}
	awaitRelease("1")
	backUp(machines[1])
	for i, victim := range machines {
		next := (i + 1) % 2
		if i == 1 { // From now on, the state is a file.
			if err := clients.Grow(110 << 10); err != nil {
				t.Fatal(err)
			}
			wait.Until(t, "the state is a file", func() bool { return victim.has("checkpoints") })
		}
		victim.Kill()
		machines[(i+1)%len(machines)].deploy(releases[next])
		awaitRelease(fmt.Sprint(next + 1))
		victim.Start()
		victim.awaitVoters(len(machines))
	}
	for _, m := range machines {
		m.Kill()
	}
	for _, m := range machines {
		m.Launch()
	}
	for _, m := range machines {
		m.AwaitLog("Mobula is ready")
	}
	awaitRelease("2")
	backUp(machines[2])
	awaitRelease("2")
	clients.Stop()
	for backup, taken := range backups {
		readRestored(t, backup, releases[0], func(m *machine) error {
			return clients.ReadCopy("http://"+m.address, taken)
		})
	}
	summary, err := clients.Check()
	if t.Log(summary); err != nil {
		t.Fatal(err)
	}
}

// readRestored restores a backup as three servers, and reads the ledger. It reads it again after the loss of the only
// server that has got the files from the backup.
func readRestored(t *testing.T, backup, program string, read func(*machine) error) {
	t.Helper()
	all := startMachines(t, 3, backup)
	first, last := all[0], all[2]
	last.serve(program)
	if err := read(last); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "the new servers have the files", func() bool {
		return last.has("programs") && last.has("checkpoints") == first.has("checkpoints")
	})
	first.Kill()
	if err := read(last); err != nil {
		t.Fatal(err)
	}
	for _, m := range all[1:] {
		m.Kill()
	}
}

func TestARestoreSaysThatTheProgramIsMissingAndContinuesOnceItIsCopied(t *testing.T) {
	long.Test(t, "it builds a release, and waits for a lookup to fail")
	t.Parallel()
	program, old := build(t, "1"), startMachines(t, 1, "")[0]
	run := func(command ...string) string {
		out, _ := exec.CommandContext(t.Context(), command[0], command[1:]...).CombinedOutput() // It has the error.
		return string(out)
	}
	old.deploy(program)
	old.serve(program)
	wait.Until(t, "the first transfer", func() bool { return transfers("http://" + old.address) })
	programs := filepath.Join(t.TempDir(), "programs")
	kept := filepath.Join(old.Dir, "programs")
	if err := errors.Join(os.CopyFS(programs, os.DirFS(kept)), os.RemoveAll(kept)); err != nil {
		t.Fatal(err)
	}

	backup, restored := filepath.Join(t.TempDir(), "backup"), fixture.NewNode(t, old.Binary, "up", "--cpus=1")
	file := regexp.MustCompile(`programs/\w+`).FindString(run(old.Binary, "backup", backup, "--address", old.Dir))
	said := run(old.Binary, "restore", backup+".incomplete", "--dir", restored.Dir)
	if file == "" || !strings.Contains(said, file+` (actor "ledger")`) {
		t.Fatalf("the backup names the file %q, and the restore says:\n%s", file, said)
	}
	restored.Start()
	if said := run(program, "-address", restored.Dir, "serve"); !strings.Contains(said, "copy the folder programs") {
		t.Errorf("the lookup says: %s", said)
	}

	restored.Kill()
	if err := os.CopyFS(filepath.Join(restored.Dir, "programs"), os.DirFS(programs)); err != nil {
		t.Fatal(err)
	}
	restored.Start()
	if said := run(program, "-address", restored.Dir, "deploy"); !strings.Contains(said, "has 2 accounts") {
		t.Errorf("with the program, the deployment says: %s", said)
	}
}

func TestAServerKeepsWorkingAfterTheActorHasMovedToAnotherPackage(t *testing.T) {
	long.Test(t, "it builds two releases")
	t.Parallel()
	old, moved, m := build(t, "1"), build(t, "2", "-overlay", movedStubs(t)), startMachines(t, 1, "")[0]
	m.deploy(old)
	m.serve(old)
	wait.Until(t, "the first transfer", func() bool { return transfers("http://" + m.address) })
	said, err := exec.CommandContext(t.Context(), moved, "-address", m.Dir, "deploy").CombinedOutput()
	if !strings.Contains(string(said), "Release 2 has 2 accounts") {
		t.Fatalf("deploy: %v\n%s", err, said)
	}
	if !transfers("http://" + m.address) {
		t.Error("the running server of the old release cannot call the actor")
	}
	later := &machine{m.Node, t, net.JoinHostPort(m.Host, "8001")}
	later.serve(old)
	wait.Until(t, "a transfer by a new server of the old release", func() bool {
		return transfers("http://" + later.address)
	})
}

// movedStubs returns the path of an overlay in which the generated code registers the actor in another package.
func movedStubs(t *testing.T) string {
	t.Helper()
	stubs, err := os.ReadFile("mobula_gen.go")
	if err != nil {
		t.Fatal(err)
	}
	moved := regexp.MustCompile(`"[\w./-]+\.(\w*Ledger)`).ReplaceAll(stubs, []byte(`"example.com/accounts.$1`))
	if bytes.Equal(moved, stubs) {
		t.Fatal("the generated code does not name the actor")
	}
	file, overlay := filepath.Join(t.TempDir(), "stubs.go"), filepath.Join(t.TempDir(), "overlay.json")
	if err := errors.Join(os.WriteFile(file, moved, 0o600),
		os.WriteFile(overlay, fmt.Appendf(nil, `{"Replace": {"mobula_gen.go": %q}}`, file), 0o600)); err != nil {
		t.Fatal(err)
	}
	return overlay
}

// transfers reports whether a server makes a transfer from the bank.
func transfers(server string) bool {
	body := strings.NewReader(`{"from": "bank", "to": "ann", "amount": 5}`)
	response, err := http.Post(server+"/transfers", "application/json", body) //nolint:noctx // The server has a limit.
	return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
}

// build returns the path of a release.
func build(t *testing.T, release string, flags ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "ledger")
	cmd := exec.CommandContext(t.Context(), "go", "build", "-ldflags", "-s -w -X main.release="+release, "-o", path)
	cmd.Args = append(cmd.Args, flags...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build release %s: %v\n%s", release, err, out)
	}
	return path
}

// machine is a server of the control plane that also runs actors, and an address for HTTP.
type machine struct {
	*fixture.Node
	t       *testing.T
	address string
}

// startMachines starts a cluster. Unless backup is empty, the cluster is restored from that file.
func startMachines(t *testing.T, count int, backup string) (all []*machine) {
	t.Helper()
	binary, _, err := fixture.Binary(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for command := []string{"up"}; len(all) < count; {
		n := fixture.NewNode(t, binary, append(command, "--cpus=1", "--lease="+fixture.ShortLease)...)
		all = append(all, &machine{n, t, net.JoinHostPort(n.Host, "8000")})
		if backup != "" && len(all) == 1 {
			all[0].run(binary, "restore", backup, "--dir", n.Dir)
		}
		n.Start()
		command = strings.Fields(regexp.MustCompile(`join \S+ --token \w+`).FindString(all[0].Log()) + " --control")
	}
	all[0].awaitVoters(count)
	return all
}

func (m *machine) awaitVoters(count int) {
	wait.Until(m.t, "all servers vote", func() bool {
		out, _ := exec.CommandContext(m.t.Context(), m.Binary, "controlplane", "servers", "--address", m.Dir).Output()
		return strings.Count(string(out), "voting") == count
	})
}

// has reports whether the machine has a complete file in a folder of its node.
func (m *machine) has(folder string) bool {
	found, err := filepath.Glob(filepath.Join(m.Dir, folder, "[0-9a-f]*"))
	return err == nil && len(found) > 0
}

// run runs a command that must succeed.
func (m *machine) run(program string, args ...string) {
	if out, err := exec.CommandContext(m.t.Context(), program, args...).CombinedOutput(); err != nil {
		m.t.Fatalf("%s %q: %v\n%s", program, args, err, out)
	}
}

func (m *machine) deploy(program string) { m.run(program, "-address", m.Dir, "deploy") }

// serve keeps an HTTP server running until the test ends, as a service manager would.
func (m *machine) serve(program string) {
	ctx, cancel := context.WithCancel(m.t.Context())
	ended := make(chan struct{})
	m.t.Cleanup(func() {
		cancel()
		<-ended
	})
	go func() {
		defer close(ended)
		pace := time.NewTicker(time.Second)
		defer pace.Stop()
		for ctx.Err() == nil {
			out, err := exec.CommandContext(ctx, program, "-address", m.Dir, "-listen", m.address, "serve").
				CombinedOutput()
			m.t.Logf("the server at %s has ended: %v\n%s", m.address, err, out)
			<-pace.C
		}
	}()
}

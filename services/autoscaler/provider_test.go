package autoscaler

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/services/autoscaler/decision"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// open returns the provider of a file in a directory. ledger is the content of its ledger, or empty.
func open(t *testing.T, dir, text, ledger string) (Provider, error) {
	t.Helper()
	f, err := parseFile([]byte(text+"\nstate_dir: .\nnode_dir: "+dir), filepath.Join(dir, "a.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	if ledger != "" {
		writeFile(t, filepath.Join(dir, ledgerName), ledger)
	}
	p, state, err := f.Open(new(fakeCluster).dial)
	if err == nil {
		t.Cleanup(func() { _ = state.Close() })
	}
	return p, err
}

func mustOpen(t *testing.T, dir, text, ledger string) Provider {
	t.Helper()
	p, err := open(t, dir, text, ledger)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func instancesOf(t *testing.T, p Provider, count int) []decision.Instance {
	t.Helper()
	inventory, err := p.List(t.Context())
	if err != nil || len(inventory.Instances) != count {
		t.Fatalf("the inventory is %+v, %v; want %d instances", inventory, err, count)
	}
	return inventory.Instances
}

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("the error is %v, want %q", err, want)
	}
}

func TestTheJoinCommandReachesAShellUnchanged(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	p := mustOpen(t, dir, `
provider: command
program: echo
launch: [sh, -c, 'cp instances.json before; token=$MOBULA_JOIN_TOKEN; {join} ${token} {cpus} {memory_mib} > {name}']
terminate: [rm, '{name}']
groups:
- {name: g, cpus: 1.5, max: 2, memory: 1GiB, labels: {zone: a}, resources: {disk: 2}, flags: ["--spill-dir=it's $(here); {name}"]}`, "")
	if err := p.Launch(t.Context(), "g", 1); err != nil {
		t.Fatal(err)
	}
	instance := instancesOf(t, p, 1)[0]
	want := strings.NewReplacer("NAME", instance.Name, "DIR",
		dir).Replace("join head:1 --dir=DIR/NAME --cpus=1.5 --gpus=0 --drain-timeout=25s " +
		"--labels=mobula.dev/instance=NAME --labels=ray.io/node-group=g --rejoin-timeout=0 --memory=1073741824 " +
		"--resource=disk=2 --labels=zone=a " +
		"--spill-dir=it's $(here); {name} " + fakeToken + " 2 1024\n")
	if got := readFile(t, filepath.Join(dir, instance.Name)); got != want {
		t.Errorf("the node was started with\n%swant\n%s", got, want)
	}
	if !strings.Contains(readFile(t, filepath.Join(dir, "before")), instance.Name) {
		t.Error("the instance was launched before it was recorded")
	}
	if err := p.Terminate(t.Context(), instance); err != nil {
		t.Fatal(err)
	}
	instancesOf(t, p, 0)
}

func TestAFailedLaunchIsTriedOnceAndKeptUntilItIsTerminated(t *testing.T) {
	t.Parallel()
	p := mustOpen(t, t.TempDir(), `
provider: command
launch: [sh, -c, 'echo no room for $MOBULA_JOIN_TOKEN >&2; exit 3', '{join}']
terminate: [sh, -c, 'echo busy; exit 1', '{name}']
groups: [{name: g, cpus: 1, max: 9}]`, "")
	wantError(t, p.Launch(t.Context(), "g", 5), "sh: exit status 3: no room for …")
	instance := instancesOf(t, p, 1)[0]
	wantError(t, p.Terminate(t.Context(), instance), "exit status 1: busy")
	if got := instancesOf(t, p, 1)[0].Ended; !strings.Contains(got, "no room") {
		t.Errorf("the instance has ended with %q", got)
	}
}

func TestServersOnLoopbackAreAProblemForNewInstances(t *testing.T) {
	t.Parallel()
	p, ok := mustOpen(t, t.TempDir(), commandFile+", launch: ['true', '{join}']}", "").(*commandProvider)
	if !ok {
		t.Fatal("the file has another provider")
	}
	if err := p.Launch(t.Context(), "g", 1); err != nil {
		t.Fatal(err)
	}
	for servers, problems := range map[string]int{
		"127.0.0.1:1,[::1]:1,localhost:1": 1, "127.0.0.1:1,10.0.0.1:1": 0, "head:1": 0, "": 0,
	} {
		p.tickets.current.Store(&ticket{servers: servers})
		if inventory, err := p.List(t.Context()); err != nil || len(inventory.Problems) != problems {
			t.Errorf("with the servers %q, the problems are %q, %v", servers, inventory.Problems, err)
		}
	}
}

func TestACommandThatHangsIsKilled(t *testing.T) {
	t.Parallel()
	p := mustOpen(t, t.TempDir(), commandFile+", launch: [sh, -c, 'sleep 1000; :', '{join}']}\ncommand_timeout: 1s", "")
	wantError(t, p.Launch(t.Context(), "g", 1), "it was killed after 1s")
}

func TestTheListCommandShowsWhichStoredInstancesAreGone(t *testing.T) {
	t.Parallel()
	ledger := readFile(t, "testdata/instances-v1.json")
	for list, gone := range map[string]bool{
		"[echo, other, mobula-g-k3j5aqzx]": false, "[echo, other]": true, "['false']": false,
	} {
		p := mustOpen(t, t.TempDir(), commandFile+"}\nlist: "+list, ledger)
		instancesOf(t, p, 1)
		if commands, ok := p.(*commandProvider); ok {
			<-commands.listing.done
		}
		instance := instancesOf(t, p, 1)[0]
		// The terminate command does not exist, which matters only if the instance may exist.
		if err := p.Terminate(t.Context(), instance); (instance.Ended != "") != gone || (err == nil) != gone {
			t.Errorf("with %s the instance is %+v, and its termination returns %v", list, instance, err)
		}
	}
}

func TestALedgerThatCannotBeTrustedIsRefused(t *testing.T) {
	t.Parallel()
	ledger := readFile(t, "testdata/instances-v1.json")
	for text, want := range map[string]string{
		ledger: "it has instances of the command provider",
		strings.Replace(ledger, `"version": 1`, `"version": 3`, 1): "has version 3",
		strings.Replace(ledger, "mobula-g-", "../", 1):             "is corrupt",
		ledger[:20]: "is corrupt",
	} {
		_, err := open(t, t.TempDir(), localFile+"}", text)
		wantError(t, err, want)
	}
}

func TestALocalNodeThatExitsOrHangsIsCleanedUp(t *testing.T) {
	t.Parallel()
	for script, ended := range map[string]string{
		"echo wrong flag": "its process has exited: wrong flag", "exec sleep 1000": "",
	} {
		dir := t.TempDir()
		writeFile(t, filepath.Join(dir, "join"), script) // The provider runs "sh join …".
		p := mustOpen(t, dir, localFile+"}\nprogram: sh", "")
		if err := p.Launch(t.Context(), "g", 1); err != nil {
			t.Fatal(err)
		}
		if !wait.Within(wait.Limit).Poll(func() bool { return instancesOf(t, p, 1)[0].Ended == ended }) {
			t.Errorf("the instance is %+v, want %q", instancesOf(t, p, 1), ended)
		}
		if err := p.Terminate(t.Context(), instancesOf(t, p, 1)[0]); err != nil {
			t.Fatal(err)
		}
		instancesOf(t, p, 0)
	}
}

func TestAListCommandThatHangsDelaysNothing(t *testing.T) {
	t.Parallel()
	instancesOf(t, mustOpen(t, t.TempDir(), commandFile+"}\nlist: [sleep, '3000']\ncommand_timeout: 1h",
		readFile(t, "testdata/instances-v1.json")), 1)
}

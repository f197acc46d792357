package servers

import (
	"archive/zip"
	"context"
	"errors"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// The README in this directory describes the samples. Package replica compares all their records; these tests run the
// binary on them.
const samples = "../../controlplane/replica/testdata/"

func (n *node) hasTheSampleKeys() {
	n.t.Helper()
	ctx, stop, err := mobula.Init(context.Background(), mobula.WithAddress(n.Dir), mobula.WithNamespace("shop"))
	check(n.t, err)
	defer stop()
	entries, err := mobula.ListKeys(ctx, "")
	check(n.t, err)
	got := make(map[string]string)
	for _, e := range entries {
		entry, err := mobula.GetKey(ctx, e.Key)
		check(n.t, err)
		got[e.Key] = string(entry.Value)
	}
	want := map[string]string{
		"model": "version 2", "bytes": "\x00\x01\x02\xfe\xff", "empty": "", "größe/表": strings.Repeat("0123456789", 30),
	}
	if !maps.Equal(got, want) {
		n.t.Errorf("the keys are %q, want %q", got, want)
	}
}

func (n *node) hasTheSample() {
	n.t.Helper()
	n.hasTheSampleKeys()
	for table, texts := range map[string][]string{
		"jobs":   {"3240dc9d82eac52e10dfa8b25a87b9e1", "a7e8fc71675e26a3613d222e2ec4c242", "driver lost: EOF"},
		"actors": {"c663fa69b8eb0ac50000000000000002", "orders", "killed"},
	} {
		out := must(n.t, "list", table, "--json", n.at())
		for _, text := range texts {
			if !strings.Contains(out, text) {
				n.t.Errorf("the list of %s lacks %q:\n%s", table, text, out)
			}
		}
	}
}

// unpack makes a stored directory the directory of a node.
func (n *node) unpack(file string) {
	n.t.Helper()
	stored, err := zip.OpenReader(samples + file)
	check(n.t, err)
	check(n.t, errors.Join(os.CopyFS(n.Dir, stored), stored.Close(), os.Chmod(n.Dir, 0o700)))
}

// startOnSample starts a node on a copy of a stored directory, and checks that the node has kept its id.
func startOnSample(t *testing.T, file, id string) *node {
	t.Helper()
	n := newNode(t, "up", "--dashboard-port=0")
	n.unpack(file)
	if got := n.start().ID(); got != id {
		t.Errorf("the node has the id %s, want %s", got, id)
	}
	return n
}

func TestNodeStartsOnAStoredDirectoryOfFormat2(t *testing.T) {
	t.Parallel()
	startOnSample(t, "format-2.zip", "e354445a5bbf56b368d3d06c7e31c3a8").hasTheSample()
}

func TestNodeStartsOnAStoredDirectoryOfCommit70f1692(t *testing.T) {
	t.Parallel()
	n := startOnSample(t, "70f1692.zip", "9f1462733ca9aa51f36669ffc7255c2a")
	n.hasTheSampleKeys()
	for command, want := range map[string]string{
		"list jobs": "three is not allowed", "list actors": "orders", "submission list": "nightly",
	} {
		if out := must(t, append(strings.Fields(command), n.at())...); !strings.Contains(out, want) {
			t.Errorf("the output of mobula %s lacks %q:\n%s", command, want, out)
		}
	}
}

func TestNodeStartsOnAStoredBackupOfFormat2(t *testing.T) {
	t.Parallel()
	n := newNode(t, "up")
	must(t, "restore", samples+"format-2.backup", "--dir", n.Dir)
	n.start().hasTheSample()
}

func TestStoredWorkOfEachReleaseContinues(t *testing.T) {
	t.Parallel()
	backups, err := filepath.Glob(samples + "*.*.*.backup")
	if err != nil || len(backups) == 0 {
		t.Fatalf("%s has no backup of a release (%v)", samples, err)
	}
	for _, backup := range backups {
		release := strings.TrimSuffix(filepath.Base(backup), ".backup")
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			continueStoredWork(t, release)
		})
	}
}

// continueStoredWork starts one node on the directory and one on the backup that write-sample has written for a
// release.
func continueStoredWork(t *testing.T, release string) {
	t.Helper()
	programs, err := filepath.Abs("../../.venv/bin")
	check(t, err)
	for name, fill := range map[string]func(*node){
		"directory": func(n *node) { n.unpack(release + ".zip") },
		"backup": func(n *node) {
			must(n.t, "restore", samples+release+".backup", "--restart-detached", "--dir", n.Dir)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			// The group needs the disk. The submission has waited for the printer.
			n := newNode(t, "up", "--dashboard-port=0", "--cpus=2", "--resource=disk=1", "--resource=printer=1")
			n.Host = "" // The sample's node had no port.
			n.Env = []string{"MOBULA_PYTHON=", "PATH=" + programs + string(os.PathListSeparator) + os.Getenv("PATH")}
			fill(n)
			n.start().runsTheWaitingSubmission()
			t.Run("actors and placement group", func(t *testing.T) {
				useDetached(t, filepath.Join(programs, "python"), n.Dir)
			})
		})
	}
}

func (n *node) runsTheWaitingSubmission() {
	n.t.Helper()
	wait.UntilMet(n.t, func() string {
		if out := must(n.t, "submission", "status", "nightly", n.at()); !strings.Contains(out, "SUCCEEDED") {
			return out
		}
		return ""
	})
	if log, want := must(n.t, "submission", "logs", "nightly", n.at()),
		"the report of night is ready"; !strings.Contains(log, want) {
		n.t.Errorf("the submission's log lacks %q:\n%s", want, log)
	}
}

// useDetached calls the sample's actors, which restart with their first arguments, and runs a task in its placement
// group.
func useDetached(t *testing.T, python, address string) {
	t.Helper()
	if _, err := os.Stat(python); err != nil {
		t.Skipf("%s is missing: run make python", python)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*waitLimit)
	defer cancel()
	cmd := exec.CommandContext(ctx, python, "testdata/use_sample.py")
	var stderr strings.Builder
	cmd.Env, cmd.Stderr = append(os.Environ(), "MOBULA_ADDRESS="+address), &stderr
	const want = "key: b'version 2'\nbundles: [['CPU'], ['disk']]\ntask: 8\nstock: 42\n"
	if out, err := cmd.Output(); err != nil || string(out) != want {
		t.Errorf("the program printed\n%s%s(%v), want\n%s", out, stderr.String(), err, want)
	}
}

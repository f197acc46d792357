package servers

import (
	"archive/zip"
	"context"
	"errors"
	"maps"
	"os"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

// The README in this directory describes the samples. Package replica compares all their records; these tests run the binary on them.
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
	want := map[string]string{"model": "version 2", "bytes": "\x00\x01\x02\xfe\xff", "empty": "", "größe/表": strings.Repeat("0123456789", 30)}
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

// startOnSample starts a node on a copy of a stored directory, and checks that the node has kept its id.
func startOnSample(t *testing.T, file, id string) *node {
	t.Helper()
	n := newNode(t, "up", "--dashboard-port=0")
	stored, err := zip.OpenReader(samples + file)
	check(t, err)
	check(t, errors.Join(os.CopyFS(n.Dir, stored), stored.Close(), os.Chmod(n.Dir, 0o700)))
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
	for command, want := range map[string]string{"list jobs": "three is not allowed", "list actors": "orders", "submission list": "nightly"} {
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

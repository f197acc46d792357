package servers

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/framework/fixture"
	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/framework/long"
	"github.com/mobula-dev/mobula/tests/framework/wait"
	"github.com/mobula-dev/mobula/tests/integration/work"
)

func TestOneServerGoesOnAfterRecover(t *testing.T) {
	t.Parallel()
	all := startServers(t, 3, "--shards=2")
	left := all[2]
	all[0].Kill() // so that the one that is left has what is acknowledged
	put(left.open(), t, "before")
	all[1].Kill()
	refused(t, "Stop it first", "controlplane", "recover", "--dir", left.Dir)
	must(t, "down", left.at())
	report := must(t, "controlplane", "recover", "--dir", left.Dir)
	t.Log(report)
	if !strings.Contains(report, "lost") || !strings.Contains(report, all[0].Host) ||
		!strings.Contains(report, "Nothing was changed") {
		t.Error("the report does not say what may be lost, and with whom")
	}
	refused(t, "one of several servers", "up", "--dir", left.Dir)
	must(t, "controlplane", "recover", "--dir", left.Dir, "--yes")
	put(left.start().open(), t, "later")
	refused(t, "in an empty directory", all[1].Args()...)
	next := left.joiner("--control").start()
	healthy(left, next)
	next.has("before", "later")
	refused(t, "not the directory of a server", "controlplane", "recover", "--dir", t.TempDir())
}

func TestBackupIsRestoredAsANewCluster(t *testing.T) {
	t.Parallel()
	all := startServers(t, 2, "--shards=2")
	ctx, path := all[0].open(), filepath.Join(t.TempDir(), "backup")
	put(ctx, t, "before")
	t.Log(must(t, "backup", path, all[1].at()))
	put(ctx, t, "later")

	restored := newNode(t, "up")
	whole, err := os.ReadFile(path)
	check(t, err)
	flipped := bytes.Clone(whole)
	flipped[len(flipped)/2] ^= 1
	for _, damaged := range [][]byte{nil, whole[:len(whole)-1], flipped} {
		check(t, os.WriteFile(path+".damaged", damaged, 0o600))
		refused(t, "mobula: restore", "restore", path+".damaged", "--dir", restored.Dir)
	}
	must(t, "restore", path, "--dir", restored.Dir)
	restored.start().joiner("--control").start().has("before")
	refused(t, "another cluster", restored.joiner("--token", joinIn(all[0].Log())[3]).Args()...)
	refused(t, "Stop it first", "restore", path, "--dir", restored.Dir)
	restored.Kill()
	refused(t, "restore into an empty directory", "restore", path, "--dir", restored.Dir)
}

// The samples are never made again: they stand for the backups that users have.
func TestBackupsOfOlderVersionsAreRestored(t *testing.T) {
	t.Parallel()
	n := newNode(t, "up", "--listen=", "--shards=4")
	must(t, "restore", filepath.Join("testdata", "first-format.backup"), "--dir", n.Dir)
	n.start().has("before")
	must(t, "backup", filepath.Join(t.TempDir(), "backup"), n.at()) // a node that is alone can be backed up too
}

func TestFlagsThatMakeNoSenseAreRefused(t *testing.T) {
	t.Parallel()
	for flags, words := range map[string]string{
		"--shards=0":                           "from 1 to",
		"--shards=1000":                        "from 1 to",
		"--certificate-lifetime=1s":            "want at least",
		"--listen= --certificate-lifetime=10h": "is for servers",
		"--outage-timeout=-1s":                 "is negative",
		"--fault=Nothing:duplicate":            "there is no method Nothing",
	} {
		refused(t, words, newNode(t, strings.Fields("up "+flags)...).Args()...)
	}
}

// versions returns those that the living nodes of a cluster run.
func (n *node) versions() (all []string) {
	for _, row := range ask[struct {
		Nodes []struct{ State, Version string }
	}](n, "list", "nodes").Nodes {
		if row.State == "alive" {
			all = append(all, row.Version)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func TestBuildsWithTheSameProtocolAreReplacedNodeByNode(t *testing.T) {
	t.Parallel()
	long.Test(t, "builds another version")
	next := filepath.Join(t.TempDir(), "mobula")
	check(t, fixture.Build("../..", next, "v0.0.1-next"))
	all := startServers(t, 3, "--shards=2")
	members := []*node{all[0].joiner("--cpus=1").start(), all[0].joiner("--cpus=1").start()}
	driverNode := all[0].joiner()
	driverNode.Binary = next
	ctx := driverNode.start().open()
	stop := count(ctx, t)
	actor := work.NewLogRemote(ctx, "first", mobula.CPU(0.5), mobula.MaxRestarts(1), mobula.MaxTaskRetries(1))
	for i, n := range slices.Concat(all, members) {
		healthy(all...)
		must(t, "drain", n.ID(), driverNode.at())
		n.AwaitExit("node is stopping")
		if i == 0 {
			wait.Until(t, "it is missed", func() bool {
				return strings.Contains(must(t, "controlplane", "servers", all[1].at()), "silent")
			})
			refused(t, "not a majority", "drain", all[1].ID(), driverNode.at())
		}
		n.Binary = next
		n.start()
		harness.Get(t, actor.AppendRemote(ctx, "line"))
		harness.Get(t, work.AddRemote(ctx, 1, 2))
	}
	stop()
	if got := driverNode.versions(); !slices.Equal(got, []string{"v0.0.1-next"}) {
		t.Errorf("versions: %v", got)
	}
}

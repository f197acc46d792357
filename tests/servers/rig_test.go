package servers

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/framework/fixture"
	"github.com/mobula-dev/mobula/tests/framework/long"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// waitLimit is far above what anything takes: a test that meets it has found a hang.
const waitLimit = time.Minute

// binary is the mobula binary that the tests run.
var binary string

func TestMain(m *testing.M) {
	mobula.Takeover()
	scratch, err := os.MkdirTemp("", "mobula-servers-")
	if err == nil {
		binary, _, err = fixture.Binary(scratch)
	}
	if err == nil {
		err = fixture.ShortenLeaseOfLongTests()
	}
	code := 0
	if err == nil {
		code = fixture.Isolated(m.Run)
	}
	if err = errors.Join(err, os.RemoveAll(scratch)); err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// modestLease is the lease of a test that waits until a lease is over. It still outlasts a stall of ten seconds.
const modestLease = 11 * time.Second

// modest has the tests that called withModestLease as its keys.
var modest sync.Map

// withModestLease gives a test's nodes modestLease in the quick tests. The long tests have fixture.ShortLease.
func withModestLease(t *testing.T) {
	t.Helper()
	modest.Store(t, true)
}

// run runs the binary to its end, and returns all that it has printed.
func run(t *testing.T, args ...string) (string, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	out, err := exec.CommandContext(ctx, binary, args...).CombinedOutput()
	if ctx.Err() != nil {
		t.Fatalf("mobula %v did not end:\n%s", args, out)
	}
	return string(out), err
}

func must(t *testing.T, args ...string) string {
	t.Helper()
	out, err := run(t, args...)
	if err != nil {
		t.Fatalf("mobula %v: %v\n%s", args, err, out)
	}
	return out
}

// refused wants the binary to fail with some words.
func refused(t *testing.T, words string, args ...string) {
	t.Helper()
	if out, err := run(t, args...); err == nil || !strings.Contains(out, words) {
		t.Errorf("mobula %v: %v, want a failure with %q\n%s", args, err, words, out)
	}
}

// node adds the operations that these tests repeat to a node.
type node struct {
	*fixture.Node
	t *testing.T
}

// newNode prepares a node without CPUs, unless the command says otherwise.
func newNode(t *testing.T, command ...string) *node {
	t.Helper()
	n := &node{Node: fixture.NewNode(t, binary, command...), t: t}
	if _, ok := modest.Load(t); ok && !long.Enabled() {
		n.Env = []string{fixture.LeaseVariable + "=" + modestLease.String()}
	}
	return n
}

// start calls Start, and returns the node.
func (n *node) start() *node {
	n.t.Helper()
	n.Start()
	return n
}

// at is the flag with which a command asks this node.
func (n *node) at() string { return "--address=" + n.Dir }

// ask runs a command at a node and reads its JSON.
func ask[T any](n *node, args ...string) (answer T) {
	n.t.Helper()
	out := must(n.t, append(args, n.at(), "--json")...)
	if err := json.Unmarshal([]byte(out), &answer); err != nil {
		n.t.Fatalf("mobula %v: %v\n%s", args, err, out)
	}
	return answer
}

// poll is ask for who asks again: without an answer, as during an election, it returns the zero.
func poll[T any](n *node, args ...string) (answer T) {
	n.t.Helper()
	if out, err := run(n.t, append(args, n.at(), "--json")...); err != nil ||
		json.Unmarshal([]byte(out), &answer) != nil {
		n.t.Logf("mobula %v: %v\n%s", args, err, out)
	}
	return answer
}

// joinIn finds the command to join in what was printed.
func joinIn(output string, flags ...string) []string {
	return append(strings.Fields(regexp.MustCompile(`join \S+ --token \w+`).FindString(output)), flags...)
}

// joiner prepares a node that joins at this server.
func (n *node) joiner(flags ...string) *node { return newNode(n.t, joinIn(n.Log(), flags...)...) }

// startServers starts a cluster, of which each server joins at the one before.
func startServers(t *testing.T, count int, flags ...string) []*node {
	t.Helper()
	all := []*node{newNode(t, append([]string{"up"}, flags...)...).start()}
	for len(all) < count {
		all = append(all, all[len(all)-1].joiner("--control").start())
	}
	return all
}

// serverList is what "mobula controlplane servers" prints.
type serverList struct {
	Shards   int
	Majority bool
	Servers  []struct {
		Node           string `json:"node_id"`
		State, Trouble string
		Leads          []int
	}
}

// healthy waits until exactly these are the servers, and all see all vote. It returns the one that leads shard 0.
func healthy(all ...*node) (leader *node) {
	all[0].t.Helper()
	for _, n := range all {
		wait.Until(n.t, "all servers vote", func() bool {
			var list serverList
			out, err := run(n.t, "controlplane", "servers", "--json", n.at())
			well := err == nil && json.Unmarshal([]byte(out), &list) == nil && list.Majority &&
				len(list.Servers) == len(all)
			leader = nil
			for _, s := range list.Servers {
				i := slices.IndexFunc(all, func(n *node) bool { return n.ID() == s.Node })
				if well = well && i >= 0 && s.State == "voting" && s.Trouble == ""; well &&
					slices.Contains(s.Leads, 0) {
					leader = all[i]
				}
			}
			return well && leader != nil
		})
	}
	return leader
}

// open makes this process a driver at the node.
func (n *node) open() context.Context {
	n.t.Helper()
	ctx, stop, err := mobula.Init(context.Background(), mobula.WithAddress(n.Dir), mobula.WithNamespace("tests"))
	check(n.t, err)
	n.t.Cleanup(stop)
	return ctx
}

func put(ctx context.Context, t *testing.T, key string) {
	t.Helper()
	_, err := mobula.PutKeyIfAbsent(ctx, key, []byte(key))
	check(t, err)
}

// has checks that the cluster of a node has exactly these keys.
func (n *node) has(want ...string) {
	n.t.Helper()
	entries, err := mobula.ListKeys(n.open(), "")
	check(n.t, err)
	var got []string
	for _, e := range entries {
		got = append(got, e.Key)
	}
	if !slices.Equal(got, want) {
		n.t.Errorf("the keys are %q, want %q", got, want)
	}
}

// copyOf copies the files of a node's directory to another place.
func copyOf(n *node, to string) {
	n.t.Helper()
	if out, err := exec.Command("cp", "-a", n.Dir, to).CombinedOutput(); err != nil {
		n.t.Fatalf("%v: %s", err, out)
	}
}

package registry

import (
	"errors"
	"os"
	"strings"
	"testing"
)

// unrelated is above the largest process id, so it is no ancestor of the test.
const unrelated = 1 << 30

// embed runs the embedded node of a driver.
func embed(t *testing.T, driver int) fakeNode {
	t.Helper()
	n := start(t, shortDir(t))
	n.Registration = NewEmbedded(n.dir)
	if err := n.Publish(t.Context()); err != nil {
		t.Fatal(err)
	}
	n.entry.PID, n.entry.Driver = unrelated, driver
	if err := write(n.path, n.entry); err != nil {
		t.Fatal(err)
	}
	return n
}

func wantAny(t *testing.T, want fakeNode) {
	t.Helper()
	if got, err := FindAny(t.Context(), Auto); got.Dir != want.dir || err != nil {
		t.Fatalf("FindAny = %v, %v; want %s", got, err, want.dir)
	}
}

//nolint:paralleltest // It sets environment variables.
func TestAnEmbeddedNodeIsFoundOnlyOnRequestAndLast(t *testing.T) {
	newMachine(t)
	wantAny(t, embed(t, os.Getpid()))
	if node, err := Find(t.Context(), Auto); !errors.Is(err, errNoNode) {
		t.Errorf("Find = %v, %v", node, err)
	}
	if node, found, err := FindImplicit(t.Context()); found || err != nil {
		t.Errorf("FindImplicit = %v, %v", node, err)
	}
	wantAny(t, publish(t, "", ""))
	publish(t, "", "")
	if node, err := FindAny(t.Context(), Auto); err == nil {
		t.Errorf("with two long-running nodes, FindAny = %v", node)
	}
}

//nolint:paralleltest // It sets environment variables.
func TestOfSeveralEmbeddedNodesOnlyThatOfAnAncestorIsChosen(t *testing.T) {
	newMachine(t)
	a, b := embed(t, unrelated), embed(t, unrelated+1)
	if _, err := FindAny(t.Context(), Auto); err == nil || !strings.Contains(err.Error(), a.dir) ||
		!strings.Contains(err.Error(), b.dir) {
		t.Fatalf("the error must list both nodes: %v", err)
	}
	wantAny(t, embed(t, os.Getppid()))
	wantAny(t, embed(t, os.Getpid()))
}

//nolint:paralleltest // It sets environment variables.
func TestTheEntryOfAKilledEmbeddedNodeIsIgnoredAndRemoved(t *testing.T) {
	newMachine(t)
	killed := embed(t, os.Getpid())
	_ = killed.socket.Close()
	if node, err := FindAny(t.Context(), Auto); !errors.Is(err, errNoNode) {
		t.Errorf("FindAny = %v, %v", node, err)
	}
	wantAny(t, embed(t, unrelated))
	if _, err := os.Stat(killed.path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the stale entry remains: %v", err)
	}
}

func TestASlurmJobFindsOnlyItsOwnEmbeddedNode(t *testing.T) { //nolint:paralleltest // It sets environment variables.
	newMachine(t)
	for _, job := range []string{"", "1", "2"} {
		t.Setenv("SLURM_JOB_ID", job)
		wantAny(t, embed(t, unrelated))
	}
}

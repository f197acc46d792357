package registry

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
)

// embeddedName is the subdirectory, in each registry directory, that has the entries of embedded nodes. They are kept
// apart because earlier versions treat every entry of a registry directory as a long-running node.
const embeddedName = "embedded"

// NewEmbedded returns the registration of the node that the parent of this process has started for itself. Only
// [FindAny] finds it.
func NewEmbedded(dir string) *Registration {
	return &Registration{
		folder: embeddedName, entry: entry{Version: version, Dir: dir, Driver: os.Getppid(), SlurmJob: SlurmJob()},
	}
}

// FindAny is like [Find], but if there is no long-running node, Auto means an embedded node. Such a node stops with the
// program that has started it, so FindAny is only for an address that the user has given.
//
// The node of the caller's nearest ancestor comes first. Otherwise there must be exactly one node. In a Slurm job, only
// that job's nodes count.
func FindAny(ctx context.Context, address string) (Node, error) {
	node, err := Find(ctx, address)
	if !errors.Is(err, errNoNode) {
		return node, err
	}
	nodes := slices.DeleteFunc(runningIn(ctx, embeddedName), func(e *entry) bool {
		return SlurmJob() != "" && e.SlurmJob != SlurmJob()
	})
	switch len(nodes) {
	case 0:
		return Node{}, err
	case 1:
		return Node{Dir: nodes[0].Dir}, nil
	}
	for _, pid := range ancestry() {
		related := slices.DeleteFunc(slices.Clone(nodes), func(e *entry) bool {
			return e.PID != pid && e.Driver != pid
		})
		if len(related) == 1 {
			return Node{Dir: related[0].Dir}, nil
		}
		if len(related) > 1 {
			break
		}
	}
	return Node{}, fmt.Errorf("the address %q is ambiguous, because programs have started several nodes on this "+
		"machine: give the directory of "+
		"one of them%s", Auto, describe(nodes))
}

// ancestry returns this process and its ancestors, the nearest first, as far as the system shows them.
func ancestry() []int {
	pids := []int{os.Getpid()}
	for pid := os.Getppid(); pid > 0 && !slices.Contains(pids, pid); pid = parentOf(pid) {
		pids = append(pids, pid)
	}
	return pids
}

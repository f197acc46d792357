// Command program is the Go job of the network benchmark. It runs a task on each node that has a CPU, and prints the
// seconds that this has taken. It then checks that each node's copy of the program has the SHA-256 in its argument.
package main

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

// Arrive does nothing. It can run only when its node has the program.
//
//mobula:remote
func Arrive() string { return "" }

// Digest returns the SHA-256 of the worker's program.
//
//mobula:remote
func Digest() (string, error) {
	program, err := os.ReadFile("/proc/self/exe")
	if err != nil {
		return "", fmt.Errorf("read the program: %w", err)
	}
	sum := sha256.Sum256(program)
	return hex.EncodeToString(sum[:]), nil
}

func main() {
	if err := run(context.Background(), os.Args[1:]); err != nil {
		_, _ = fmt.Fprintln(os.Stderr, "program:", err) // The exit status reports the failure too.
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	if len(args) != 1 {
		return errors.New("the only argument is the SHA-256 of this program")
	}
	start := time.Now()
	ctx, stop, err := mobula.Init(ctx, mobula.WithAddress("auto"))
	if err != nil {
		return err
	}
	defer stop()
	if err := onEachNode(ctx, ArriveRemote, ""); err != nil {
		return err
	}
	elapsed := time.Since(start)
	if err := onEachNode(ctx, DigestRemote, args[0]); err != nil {
		return err
	}
	_, err = fmt.Fprintln(os.Stdout, elapsed.Seconds())
	return err
}

// onEachNode runs a task on all nodes with a CPU at the same time, and checks the results.
func onEachNode(
	ctx context.Context, submit func(context.Context, ...mobula.Option) mobula.Ref[string], want string,
) error {
	nodes, err := mobula.ListNodes(ctx)
	if err != nil {
		return fmt.Errorf("list the nodes: %w", err)
	}
	refs := map[string]mobula.Ref[string]{}
	for _, node := range nodes {
		if node.Total["CPU"] > 0 {
			refs[node.Hostname] = submit(ctx, mobula.OnNode(node.ID))
		}
	}
	if len(refs) == 0 {
		return errors.New("no node has a CPU")
	}
	for host, ref := range refs {
		got, err := ref.Get(ctx)
		if err != nil {
			return fmt.Errorf("run a task on %s: %w", host, err)
		}
		if got != want {
			return fmt.Errorf("the task on %s has returned %q instead of %q", host, got, want)
		}
	}
	return nil
}

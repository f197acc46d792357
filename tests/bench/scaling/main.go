// Command scaling is the Go driver of measure.py. It connects to the node in its first argument, and prints a line. It
// then reads workloads from standard input, as JSON, and prints the seconds that each one takes.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

// Sleep occupies a CPU of its node without using the machine's.
//
//mobula:remote
func Sleep(seconds float64) float64 {
	time.Sleep(time.Duration(seconds * float64(time.Second)))
	return seconds
}

// workload is a list of rounds. A round has the lengths of its tasks in seconds, and begins when the round before it
// has finished.
type workload [][]float64

func main() {
	if err := run(context.Background(), os.Args[1:]); err != nil {
		_, _ = fmt.Fprintln(os.Stderr, "scaling:", err) // The exit status reports the failure too.
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	if len(args) != 1 {
		return errors.New("the only argument is the address of a node")
	}
	ctx, stop, err := mobula.Init(ctx, mobula.WithAddress(args[0]))
	if err != nil {
		return err
	}
	defer stop()
	if _, err := fmt.Fprintln(os.Stdout, "connected"); err != nil {
		return err
	}
	for in := json.NewDecoder(os.Stdin); ; {
		var w workload
		if err := in.Decode(&w); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("read a workload: %w", err)
		}
		start := time.Now()
		if err := w.run(ctx); err != nil {
			return err
		}
		if _, err := fmt.Fprintln(os.Stdout, time.Since(start).Seconds()); err != nil {
			return err
		}
	}
}

func (w workload) run(ctx context.Context) error {
	for _, round := range w {
		refs := make([]mobula.Ref[float64], len(round))
		for i, seconds := range round {
			refs[i] = SleepRemote(ctx, seconds)
		}
		for i, ref := range refs {
			if got, err := ref.Get(ctx); err != nil || got != round[i] {
				return errors.Join(fmt.Errorf("task %d has returned %v", i, got), err)
			}
			ref.Release()
		}
	}
	return nil
}

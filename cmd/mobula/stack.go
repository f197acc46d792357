package main

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

const stackHelp = `Show what workers are doing: their current stacks or, with --duration, a profile. Name a task, an
actor or a worker. Without an id, the command shows the tasks and actors of all busy workers.

A profile samples the stacks about a hundred times a second, and counts wall-clock time, so waiting
shows as well as computing. --folded prints it for flamegraph.pl and speedscope, in microseconds.

It works for Go and Python workers, and needs neither root nor ptrace.

--pprof merges the CPU or heap profiles of the Go workers into one file for "go tool pprof". Such a
profile covers each selected worker as a whole. A CPU profile needs --duration.

  mobula stack
  mobula stack 0c6e2a19b1f94d7700000000000000a3
  mobula stack --function train --duration 10s
  mobula stack --job 5be0c38e3b0a4f72a1d3c0ffee000001 --duration 30s --folded > job.folded
  mobula stack --pprof cpu --duration 10s --output cpu.pprof
  mobula stack --pprof heap --output heap.pprof`

const (
	// profileMax is the longest profile that a node takes.
	profileMax = time.Minute
	// profileRows is how many functions the table of a profile has.
	profileRows = 30
)

// stackOptions are the flags of stack.
type stackOptions struct {
	target              target
	job, node, function string
	pprof, output       string
	duration            time.Duration
	folded, json        bool
}

func newStack() *cobra.Command {
	o := new(stackOptions)
	cmd := &cobra.Command{
		Use:   "stack [ID]",
		Short: "Show the stacks of workers, or take a profile",
		Long:  stackHelp,
		Args:  cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, badID := parseID("argument", strings.Join(args, ""))
			job, badJob := parseJobPrefix("--job", o.job)
			if err := cmp.Or(badID, badJob, o.check(), o.checkPprof()); err != nil {
				return &usageError{err: err, command: cmd.CommandPath()}
			}
			o.target.timeout = callTimeout + o.duration
			return o.target.ask(cmd, func(ctx context.Context, c *agent.Client) error {
				r, err := o.sample(ctx, c, id, job)
				if err != nil {
					return err
				}
				if o.pprof != "" {
					return o.writePprof(cmd, r)
				}
				return o.print(cmd, r, len(id) > 0)
			})
		},
	}
	o.target.flags(cmd)
	f := cmd.Flags()
	f.StringVar(&o.job, "job", "", "show only the workers of the job with this id or id prefix")
	f.StringVar(&o.node, "node", "", "show only the workers of the node with this id or id prefix")
	f.StringVar(&o.function, "function", "", "show only tasks whose function name contains this `text`")
	f.DurationVar(&o.duration, "duration", 0,
		"take a profile of this length, at most 1m (default: show the current stacks)")
	f.BoolVar(&o.folded, "folded", false, "print the profile as folded stacks")
	f.StringVar(&o.pprof, "pprof", "", "merge the Go workers' profiles of this `kind`, cpu or heap")
	f.StringVarP(&o.output, "output", "o", "", "the `file` that --pprof writes")
	f.BoolVar(&o.json, "json", false, "print JSON")
	return cmd
}

func (o *stackOptions) check() error {
	switch {
	case o.duration != 0 && (o.duration < time.Millisecond || o.duration > profileMax):
		return fmt.Errorf("--duration %v: want from 1ms to %v", o.duration, profileMax)
	case o.folded && (o.duration == 0 || o.json):
		return errors.New("--folded needs --duration, and excludes --json")
	}
	return nil
}

// sample asks for the stacks. It tries an id as an actor first, because an actor has the id of its constructor's task.
func (o *stackOptions) sample(
	ctx context.Context, c *agent.Client, id []byte, prefix jobPrefix,
) (r *mobulav1.SampleStacksResponse, err error) {
	job, err := prefix.resolve(ctx, c)
	if err != nil {
		return nil, err
	}
	node, err := nodeNamed(ctx, c, o.node)
	if err != nil {
		return nil, err
	}
	for _, q := range []*mobulav1.SampleStacksRequest{{ActorId: id}, {TaskId: id}, {WorkerId: id}} {
		q.JobId, q.NodeId, q.Function, q.DurationMs = job, node, o.function, uint32(o.duration.Milliseconds())
		q.Pprof = pprofKinds[o.pprof]
		r, err = c.SampleStacks(ctx, q)
		if refusal, ok := errors.AsType[*agent.APIError](err); !ok || !refusal.NotFound() {
			break
		}
	}
	return r, err
}

// print prints the answer. It fails if workers were selected and none of them gave a stack.
func (o *stackOptions) print(cmd *cobra.Command, r *mobulav1.SampleStacksResponse, named bool) error {
	missing, err := reportCoverage(cmd, "workers", r.GetCoverage())
	if err != nil {
		return err
	}
	var out, notes strings.Builder
	failed := 0
	for _, w := range r.GetWorkers() {
		if w.GetError() != "" {
			failed++
			fmt.Fprintf(&notes, "mobula: worker %x (pid %d): %s\n", w.GetWorkerId(), w.GetPid(), clean(w.GetError()))
		}
	}
	switch {
	case o.json:
		err = writeJSON(&out, object{
			{"workers", rowsOf(sampledWorkerColumns(), r.GetWorkers())},
			{"profile", rowsOf(profileColumns(), r.GetProfile())},
			{"truncated", r.GetTruncated()}, {"missing", missing},
		})
	case o.folded:
		writeFolded(&out, r.GetProfile())
	case len(r.GetProfile()) > 0:
		err = writeProfile(&out, r.GetProfile())
	default:
		writeStacks(&out, r.GetWorkers(), named)
	}
	if out.Len()+notes.Len() == 0 {
		notes.WriteString("no worker is running such a task\n")
	}
	if r.GetTruncated() {
		notes.WriteString("some workers or stacks are left out; name a job, a node or a function to see them\n")
	}
	_, outErr := io.WriteString(cmd.OutOrStdout(), out.String())
	_, notesErr := io.WriteString(cmd.ErrOrStderr(), notes.String())
	if failed > 0 && failed == len(r.GetWorkers()) && len(r.GetProfile()) == 0 {
		err = errors.New("no worker gave its stacks")
	}
	return errors.Join(err, outErr, notesErr)
}

// writeStacks writes the current stacks, innermost frame first. Unless all is set, a worker with tasks shows only
// those.
func writeStacks(out *strings.Builder, workers []*mobulav1.SampledWorker, all bool) {
	for _, w := range workers {
		for i, s := range w.GetStacks() {
			if i == 0 {
				fmt.Fprintf(out, "Worker %x (pid %d on node %v)\n", w.GetWorkerId(), w.GetPid(),
					nodeIDOf(w.GetNodeId()))
			} else if !all && s.GetFunction() == "" {
				fmt.Fprintf(out, "  Other threads: %d; \"mobula stack %x\" shows them.\n\n",
					len(w.GetStacks())-i, w.GetWorkerId())
				break
			}
			title := s.GetThread()
			if len(s.GetTaskId()) > 0 {
				title = fmt.Sprintf("%s, task %x, in %s", s.GetFunction(), s.GetTaskId(), title)
			}
			fmt.Fprintf(out, "  %s:\n", clean(title))
			for _, frame := range slices.Backward(s.GetFrames()) {
				fmt.Fprintf(out, "    %s\n", clean(frame))
			}
			out.WriteByte('\n')
		}
	}
}

// writeFolded writes one line for each stack: its frames, separated by semicolons, and its time in microseconds.
func writeFolded(out *strings.Builder, profile []*mobulav1.Stack) {
	for _, s := range profile {
		frames := make([]string, len(s.GetFrames()))
		for i, frame := range s.GetFrames() {
			frames[i] = strings.ReplaceAll(clean(frame), ";", ",")
		}
		fmt.Fprintf(out, "%s %d\n", strings.Join(frames, ";"), time.Duration(s.GetWallNs()).Microseconds())
	}
}

// writeProfile writes the functions in which the most time was spent, with the time in the function itself and with its
// callees.
func writeProfile(out io.Writer, profile []*mobulav1.Stack) error {
	own, total := make(map[string]int64), make(map[string]int64)
	var frames []string
	var sum int64
	for _, s := range profile {
		sum += s.GetWallNs()
		for i, frame := range s.GetFrames() {
			if _, known := total[frame]; !known {
				frames = append(frames, frame)
			}
			if slices.Index(s.GetFrames(), frame) == i { // A recursive function counts once.
				total[frame] += s.GetWallNs()
			}
			if i == len(s.GetFrames())-1 {
				own[frame] += s.GetWallNs()
			}
		}
	}
	slices.SortStableFunc(frames, func(a, b string) int {
		return cmp.Or(cmp.Compare(own[b], own[a]), cmp.Compare(total[b], total[a]))
	})
	percent := func(ns int64) any { return float64(1000*ns/max(sum, 1)) / 10 }
	return writeTable(out, []column[string]{
		{"OWN %", "", func(frame string) any { return percent(own[frame]) }},
		{"TOTAL %", "", func(frame string) any { return percent(total[frame]) }},
		{"FUNCTION", "", func(frame string) any { return frame }},
	}, frames[:min(len(frames), profileRows)])
}

func sampledWorkerColumns() []column[*mobulav1.SampledWorker] {
	stackColumns := []column[*mobulav1.Stack]{
		{"", "thread", func(s *mobulav1.Stack) any { return s.GetThread() }},
		{"", "task_id", func(s *mobulav1.Stack) any { return hex.EncodeToString(s.GetTaskId()) }},
		{"", "function", func(s *mobulav1.Stack) any { return s.GetFunction() }},
		{"", "frames", func(s *mobulav1.Stack) any { return s.GetFrames() }},
	}
	return []column[*mobulav1.SampledWorker]{
		{"", "worker_id", func(w *mobulav1.SampledWorker) any { return hex.EncodeToString(w.GetWorkerId()) }},
		{"", "node_id", func(w *mobulav1.SampledWorker) any { return nodeIDOf(w.GetNodeId()) }},
		{"", "pid", func(w *mobulav1.SampledWorker) any { return w.GetPid() }},
		{"", "samples", func(w *mobulav1.SampledWorker) any { return w.GetSamples() }},
		{"", "error", func(w *mobulav1.SampledWorker) any { return w.GetError() }},
		{"", "stacks", func(w *mobulav1.SampledWorker) any { return rowsOf(stackColumns, w.GetStacks()) }},
	}
}

func profileColumns() []column[*mobulav1.Stack] {
	return []column[*mobulav1.Stack]{
		{"", "wall_ns", func(s *mobulav1.Stack) any { return s.GetWallNs() }},
		{"", "frames", func(s *mobulav1.Stack) any { return s.GetFrames() }},
	}
}

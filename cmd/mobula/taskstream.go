package main

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

const taskStreamHelp = `Show when a job's tasks ran, with a row for each lane of each worker. A higher bar means that the
lane was busier, and an x marks failed attempts. JOB is a job's id or the start of one, and the
default is the newest job.

The stream covers the whole job, however many tasks it has run. Short neighbours are folded into one
span, and --json prints those spans. For a trace with single tasks, use "mobula timeline".

  mobula task-stream
  mobula task-stream 5be0c38e --last 1m --json`

const (
	// streamPixels is the width of the picture that is requested. Neighbours that fit into two pixels are folded.
	streamPixels = 2000
	// streamCells is the width of a row in a table.
	streamCells = 80
)

func newTaskStream() *cobra.Command {
	var t target
	var last time.Duration
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "task-stream [JOB]",
		Short: "Show when a job's tasks ran in which worker",
		Long:  taskStreamHelp,
		Args:  cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			prefix, err := parseJobPrefix("JOB", strings.Join(args, ""))
			if last < 0 {
				err = errors.New("--last is negative")
			}
			if err != nil {
				return &usageError{err: err, command: cmd.CommandPath()}
			}
			return t.ask(cmd, func(ctx context.Context, c *agent.Client) (err error) {
				request := &mobulav1.GetTaskStreamRequest{Scope: mobulav1.Scope_SCOPE_CLUSTER, Pixels: streamPixels}
				if last > 0 {
					request.FromUnixNs = max(0, time.Now().Add(-last).UnixNano())
				}
				if request.JobId, err = prefix.resolveOrNewest(ctx, c); err != nil {
					return err
				}
				r, err := c.GetTaskStream(ctx, request)
				if err != nil {
					return explainOldNode(err)
				}
				return printTaskStream(cmd, request.GetJobId(), r, asJSON)
			})
		},
	}
	t.flags(cmd)
	cmd.Flags().DurationVar(&last, "last", 0, "show only this much time before now (default: the whole job)")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func printTaskStream(cmd *cobra.Command, job []byte, r *mobulav1.GetTaskStreamResponse, asJSON bool) error {
	missing, err := reportCoverage(cmd, "tasks", r.GetCoverage())
	if err != nil {
		return err
	}
	if asJSON {
		return writeJSON(cmd.OutOrStdout(), object{
			{"job_id", hex.EncodeToString(job)}, {"from", stamp(r.GetFromUnixNs())}, {"to", stamp(r.GetToUnixNs())},
			{"lanes", rowsOf(laneColumns(r), r.GetLanes())}, {"tasks_omitted", r.GetTasksOmitted()},
			{"missing", missing},
		})
	}
	err = printList(cmd, "tasks in this time", laneColumns(r),
		&listing[*mobulav1.TaskLane]{rows: r.GetLanes(), nodes: r.GetCoverage().GetNodes()})
	if omitted := r.GetTasksOmitted(); err == nil && omitted > 0 {
		_, err = fmt.Fprintf(cmd.ErrOrStderr(), "%d attempts are left out\n", omitted)
	}
	return err
}

func laneColumns(r *mobulav1.GetTaskStreamResponse) []column[*mobulav1.TaskLane] {
	type row = *mobulav1.TaskLane
	from, to := r.GetFromUnixNs(), r.GetToUnixNs()
	return []column[row]{
		{titleNode, "node_id", func(l row) any { return nodeIDOf(l.GetNodeId()) }},
		{"", "worker_id", func(l row) any { return hex.EncodeToString(l.GetWorkerId()) }},
		{"PID", "pid", func(l row) any { return process(l.GetPid()) }},
		{"LANE", "lane", func(l row) any { return l.GetLane() }},
		{
			fmt.Sprintf("%v FROM %s", between(from, to), time.Unix(0, from).Format(time.TimeOnly)),
			"", func(l row) any {
				return drawLane(l, from, to)
			},
		},
		{"", "spans", func(l row) any { return rowsOf(spanColumns(), l.GetSpans()) }},
	}
}

// drawLane returns a row of streamCells characters, each of which shows how busy the lane was in its share of the time.
func drawLane(l *mobulav1.TaskLane, from, to int64) string {
	var busy [streamCells]float64
	var failed [streamCells]bool
	position := func(unixNs int64) float64 { return float64(unixNs-from) / float64(max(1, to-from)) * streamCells }
	for _, s := range l.GetSpans() {
		left, right := position(s.GetBegunUnixNs()), position(s.GetBegunUnixNs()+max(1, s.GetLengthNs()))
		density := float64(max(1, s.GetBusyNs())) / float64(max(1, s.GetLengthNs()))
		for cell := min(max(0, int(left)), streamCells-1); cell < streamCells && float64(cell) < right; cell++ {
			busy[cell] += density * (min(right, float64(cell+1)) - max(left, float64(cell)))
			failed[cell] = failed[cell] || s.GetFailed() > 0
		}
	}
	bars, row := []rune("▁▂▃▄▅▆▇█"), make([]rune, streamCells)
	for cell := range row {
		switch {
		case failed[cell]:
			row[cell] = 'x'
		case busy[cell] <= 0:
			row[cell] = '·'
		default:
			row[cell] = bars[min(max(int(busy[cell]*8+0.5), 1), 8)-1]
		}
	}
	return string(row)
}

func spanColumns() []column[*mobulav1.TaskSpan] {
	type row = *mobulav1.TaskSpan
	return []column[row]{
		{"", "begun", func(s row) any { return stamp(s.GetBegunUnixNs()) }},
		{"", "length_seconds", func(s row) any { return runTimeOf(s.GetLengthNs()) }},
		{"", "busy_seconds", func(s row) any { return runTimeOf(s.GetBusyNs()) }},
		{"", "count", func(s row) any { return s.GetCount() }},
		{"", "failed", func(s row) any { return s.GetFailed() }},
		{"", "running", func(s row) any { return s.GetRunning() }},
		{"", "function", func(s row) any { return s.GetFunction() }},
		{"", "task_id", func(s row) any { return hex.EncodeToString(s.GetTaskId()) }},
	}
}

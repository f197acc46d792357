package main

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

const summaryHelp = `Show a job's progress, failures and waiting tasks. Without JOB, show the newest job.

The counts are exact, however many tasks the job has run. A task counts once, even if it was retried
or ran on another node. Failures are grouped by function, type of error and line. Waiting tasks are
grouped by their reason. The nodes keep the counts of their last 100 finished jobs.

  mobula summary
  mobula summary 5be0c38e3b0a4f72a1d3c0ffee000001 --json`

// summary is what "mobula summary" prints.
type summary struct {
	job     *mobulav1.JobProgress
	waiting *mobulav1.GetWaitingResponse
	nodes   listing[struct{}]
}

func newSummary() *cobra.Command {
	var t target
	var asJSON bool
	cmd := &cobra.Command{
		Use: "summary [JOB]", Short: "Show the progress, the failures and the waiting work of a job", Long: summaryHelp, Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			job, err := parseJob(strings.Join(args, ""))
			if err != nil {
				return &usageError{err: fmt.Errorf("%q is not the id of a job, which has 32 hexadecimal digits", args[0]), command: cmd.CommandPath()}
			}
			return t.ask(cmd, func(ctx context.Context, c *agent.Client) error {
				s, err := fetchSummary(ctx, c, job)
				if err := cmp.Or(s.nodes.tellMissing(cmd, "tasks"), err); err != nil {
					return err
				}
				if asJSON {
					return writeJSON(cmd.OutOrStdout(), s.object())
				}
				return s.print(cmd.OutOrStdout())
			})
		},
	}
	t.flags(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON, with the stack of each group of failures")
	return cmd
}

// fetchSummary asks for the summary of a job, or of the newest job if job is empty. Even after an error, the summary names the missing nodes.
func fetchSummary(ctx context.Context, c *agent.Client, job []byte) (*summary, error) {
	s := new(summary)
	progress, err := c.GetProgress(ctx, &mobulav1.GetProgressRequest{Scope: mobulav1.Scope_SCOPE_CLUSTER, JobId: job})
	s.nodes.cover(progress.GetCoverage())
	switch api, _ := errors.AsType[*agent.APIError](err); {
	case api != nil && api.NotServed():
		return s, errors.New("the node runs an older version of Mobula, which keeps no summaries: restart it with this version")
	case err != nil:
		return s, err
	case len(progress.GetJobs()) == 0 && len(job) == 0:
		return s, errors.New("no job has run since the nodes started")
	case len(progress.GetJobs()) == 0:
		return s, fmt.Errorf("no node has the counts of job %x: it never existed, or they are no longer kept\n\"mobula list jobs\" lists the jobs", job)
	case len(job) == 0:
		return fetchSummary(ctx, c, progress.GetJobs()[0].GetJobId())
	}
	s.job = progress.GetJobs()[0]
	s.waiting, err = c.GetWaiting(ctx, &mobulav1.GetWaitingRequest{Scope: mobulav1.Scope_SCOPE_CLUSTER, JobId: job})
	s.nodes.cover(s.waiting.GetCoverage())
	return s, err
}

func (s *summary) object() object {
	deadlocks := make([][]object, 0, len(s.waiting.GetDeadlocks()))
	for _, d := range s.waiting.GetDeadlocks() {
		deadlocks = append(deadlocks, rowsOf(stepColumns(), d.GetCycle()))
	}
	return object{
		{"job_id", hex.EncodeToString(s.job.GetJobId())}, {"entrypoint", s.job.GetEntrypoint()}, {"started", stamp(s.job.GetStartedUnixNs())},
		{"total", rowsOf(progressColumns(), []*mobulav1.FunctionProgress{s.job.GetTotal()})[0]},
		{"functions", rowsOf(progressColumns(), s.job.GetFunctions())},
		{"edges", rowsOf(edgeColumns(), s.job.GetEdges())}, {"arguments_omitted", s.job.GetArgumentsOmitted()},
		{"failures", rowsOf(failureColumns(), s.job.GetFailures())}, {"failures_omitted", s.job.GetFailuresOmitted()},
		{"waiting", rowsOf(waitingColumns(), s.waiting.GetGroups())}, {"waiting_omitted", s.waiting.GetTasksOmitted()},
		{"deadlocks", deadlocks}, {"missing", s.nodes.missingObjects()},
	}
}

// print writes the summary as tables. It leaves out the tables that have no rows.
func (s *summary) print(w io.Writer) error {
	out := &textWriter{w: w}
	out.printf("Job %x  %s\n\n", s.job.GetJobId(), clean(s.job.GetEntrypoint()))
	if functions := s.job.GetFunctions(); len(functions) == 0 {
		out.printf("The job has submitted no task.\n")
	} else {
		s.job.Total.Function = "total"
		out.keep(writeTable(w, progressColumns(), append(functions, s.job.GetTotal())))
	}
	if groups := s.job.GetFailures(); len(groups) > 0 {
		out.printf("\nFailures:\n")
		out.keep(writeTable(w, failureColumns(), groups))
	}
	if omitted := s.job.GetFailuresOmitted(); omitted > 0 {
		out.printf("%d more failed tasks are in none of these groups.\n", omitted)
	}
	if groups := s.waiting.GetGroups(); len(groups) > 0 {
		out.printf("\nWaiting:\n")
		out.keep(writeTable(w, waitingColumns(), groups))
	}
	if omitted := s.waiting.GetTasksOmitted(); omitted > 0 {
		out.printf("%d more waiting tasks are in none of these groups.\n", omitted)
	}
	for _, d := range s.waiting.GetDeadlocks() {
		out.printf("\nDeadlock: each of these tasks waits for the next, and the last waits for the first.\n")
		out.keep(writeTable(w, stepColumns(), d.GetCycle()))
	}
	return out.err
}

// textWriter writes formatted text, and keeps the first error.
type textWriter struct {
	w   io.Writer
	err error
}

func (t *textWriter) printf(format string, args ...any) {
	_, err := fmt.Fprintf(t.w, format, args...)
	t.keep(err)
}

func (t *textWriter) keep(err error) { t.err = cmp.Or(t.err, err) }

// runTime is a duration in seconds; 0 means none. Tables show it with a unit and three digits.
type runTime float64

func runTimeOf(ns int64) runTime { return runTime(time.Duration(ns).Seconds()) }

// String formats the duration for a table.
func (r runTime) String() string {
	d := time.Duration(float64(r) * float64(time.Second))
	if d == 0 {
		return "-"
	}
	step := time.Duration(1)
	for d/step >= 1000 {
		step *= 10
	}
	return d.Round(step).String()
}

func progressColumns() []column[*mobulav1.FunctionProgress] {
	type row = *mobulav1.FunctionProgress
	return []column[row]{
		{"FUNCTION", "function", func(f row) any { return f.GetFunction() }},
		{"", "kind", func(f row) any { return short(f.GetKind()) }},
		{"TASKS", "submitted", func(f row) any { return f.GetSubmitted() }},
		{"WAITING", "waiting", func(f row) any { return f.GetWaiting() }},
		{"QUEUED", "queued", func(f row) any { return f.GetQueued() }},
		{"RUNNING", "running", func(f row) any { return f.GetRunning() }},
		{"FINISHED", "finished", func(f row) any { return f.GetFinished() }},
		{"FAILED", "failed", func(f row) any { return f.GetFailed() }},
		{"RETRIES", "retries", func(f row) any { return f.GetRetries() }},
		{"MEDIAN", "median_seconds", func(f row) any { return runTimeOf(f.GetMedianNs()) }},
		{"", "p95_seconds", func(f row) any { return runTimeOf(f.GetP95Ns()) }},
		{"MAX", "max_seconds", func(f row) any { return runTimeOf(f.GetMaxNs()) }},
		{"", "run_seconds", func(f row) any { return runTimeOf(f.GetRunNs()) }},
		{"", "per_second", func(f row) any { return f.GetPerSecond() }},
		{"", "failed_by_kind", func(f row) any {
			kinds := object{}
			for _, kind := range slices.Sorted(maps.Keys(f.GetFailedByKind())) {
				kinds = append(kinds, field{strings.ToLower(kind), f.GetFailedByKind()[kind]})
			}
			return kinds
		}},
	}
}

func edgeColumns() []column[*mobulav1.FunctionEdge] {
	type row = *mobulav1.FunctionEdge
	return []column[row]{
		{"", "producer", func(e row) any { return e.GetProducer() }},
		{"", "consumer", func(e row) any { return e.GetConsumer() }},
		{"", "count", func(e row) any { return e.GetCount() }},
		{"", "size_bytes", func(e row) any { return e.GetSizeBytes() }},
	}
}

func failureColumns() []column[*mobulav1.FailureGroup] {
	type row = *mobulav1.FailureGroup
	return []column[row]{
		{"TASKS", "count", func(g row) any { return g.GetCount() }},
		{"FUNCTION", "function", func(g row) any { return g.GetFunction() }},
		{"", "kind", func(g row) any { return short(g.GetError().GetKind()) }},
		{"", "error_type", func(g row) any { return g.GetErrorType() }},
		{"RAISED AT", "location", func(g row) any { return g.GetLocation() }},
		{"", "from_argument", func(g row) any { return g.GetFromArgument() }},
		{"", "first", func(g row) any { return stamp(g.GetFirstUnixNs()) }},
		{"", "last", func(g row) any { return stamp(g.GetLastUnixNs()) }},
		{"FIRST TASK", "task_id", func(g row) any { return hex.EncodeToString(g.GetError().GetTaskId()) }},
		{"", "node_id", func(g row) any { return nodeIDOf(g.GetNodeId()) }},
		{"", "call_site", func(g row) any { return g.GetError().GetCallSite() }},
		{"ERROR", "", func(g row) any { first, _, _ := strings.Cut(g.GetError().GetMessage(), "\n"); return first }},
		{"", "error", func(g row) any { return g.GetError().GetMessage() }},
		{"", "stack", func(g row) any { return cmp.Or(g.GetError().GetStack(), g.GetError().GetCause().GetStack()) }},
	}
}

func waitingColumns() []column[*mobulav1.WaitingGroup] {
	type row = *mobulav1.WaitingGroup
	return []column[row]{
		{"TASKS", "count", func(g row) any { return g.GetCount() }},
		{"FUNCTION", "", func(g row) any { return cmp.Or(g.GetFunction(), "(placement group)") }},
		{"", "function", func(g row) any { return g.GetFunction() }},
		{"REASON", "reason", func(g row) any { return strings.ToLower(strings.TrimPrefix(g.GetReason().String(), "WAIT_REASON_")) }},
		{"AGE", "since", func(g row) any { return stamp(g.GetSinceUnixNs()) }},
		{"FIRST TASK", "task_id", func(g row) any { return hex.EncodeToString(g.GetTaskId()) }},
		{"", "node_id", func(g row) any { return nodeIDOf(g.GetNodeId()) }},
		{"", "resources", func(g row) any {
			needs := object{}
			for _, name := range slices.Sorted(maps.Keys(g.GetResources())) {
				needs = append(needs, field{name, quantity(name, g.GetResources()[name])})
			}
			return needs
		}},
		{"DETAIL", "detail", func(g row) any { return g.GetDetail() }},
	}
}

func stepColumns() []column[*mobulav1.ExplanationStep] {
	type row = *mobulav1.ExplanationStep
	return []column[row]{
		{"TASK", "task_id", func(s row) any { return hex.EncodeToString(s.GetTaskId()) }},
		{"", "function", func(s row) any { return s.GetFunction() }},
		{"STATE", "text", func(s row) any { return s.GetText() }},
	}
}

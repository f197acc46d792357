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

const summaryHelp = `Show a job's problems, progress, failures and waiting tasks. JOB is a job's id or the start of one,
and the default is the newest job. With --all, show all jobs in brief.

The problems are killed workers, restarted actors, and Serve's stuck replicas, failing requests and
failed updates. Without JOB, they include those that other jobs have had in the last hour.

The counts are exact, however many tasks the job has run. A task counts once, even if it was retried
or ran on another node. Failures are grouped by function, type of error and line. Waiting tasks are
grouped by their reason. The nodes keep the counts of their last 100 finished jobs.

  mobula summary
  mobula summary 5be0c38e --json
  mobula summary --all`

var errNoJob = errors.New("no job has run since the nodes started")

// summary is what "mobula summary" prints.
type summary struct {
	job     *mobulav1.JobProgress
	waiting *mobulav1.GetWaitingResponse
	nodes   listing[struct{}]

	troubles    *troubles
	deployments []deployment
}

func newSummary() *cobra.Command {
	var t target
	var asJSON, all bool
	cmd := &cobra.Command{
		Use:   "summary [JOB]",
		Short: "Show the progress, the failures and the waiting work of a job",
		Long:  summaryHelp,
		Args:  cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			prefix, err := parseJobPrefix("JOB", strings.Join(args, ""))
			switch {
			case err != nil:
				return &usageError{
					err: fmt.Errorf(
						"%q is not the id of a job, which has 32 hexadecimal digits, or the start of one", args[0],
					),
					command: cmd.CommandPath(),
				}
			case all && len(args) > 0:
				return &usageError{err: errors.New("--all cannot be combined with JOB"), command: cmd.CommandPath()}
			}
			return t.ask(cmd, func(ctx context.Context, c *agent.Client) error {
				if all {
					return summarizeAll(ctx, cmd, c, asJSON)
				}
				job, err := prefix.resolve(ctx, c)
				if err != nil {
					return err
				}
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
	cmd.Flags().BoolVar(&all, "all", false, "show all jobs, their largest groups of failures, and all waiting work")
	return cmd
}

// fetchSummary asks for the summary of a job, or of the newest job if job is empty. Even after an error, the summary
// names the missing nodes.
func fetchSummary(ctx context.Context, c *agent.Client, job []byte) (*summary, error) {
	s, err := fetchCounts(ctx, c, job)
	if err != nil {
		return s, err
	}
	s.troubles = fetchTroubles(ctx, c, job, s.job.GetJobId(), timeOfNode(s.waiting), s.nodes.cover)
	for _, status := range s.troubles.libraries {
		s.deployments = append(s.deployments, deploymentsOf(status, s.job.GetJobId())...)
	}
	usersFirst(s.job.GetFunctions())
	return s, nil
}

// timeOfNode returns the time at which the node has answered.
func timeOfNode(waiting *mobulav1.GetWaitingResponse) time.Time {
	return time.Unix(0, cmp.Or(waiting.GetUnixNs(), time.Now().UnixNano()))
}

// newestJob returns the first of the jobs that Mobula does not run for itself, or else the first job.
func newestJob(ctx context.Context, c *agent.Client, jobs []*mobulav1.JobProgress) []byte {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second) // The records of jobs need a leader, and the counts do not.
	defer cancel()
	for _, job := range jobs {
		r, err := c.ListJobs(ctx, &mobulav1.ListJobsRequest{JobId: job.GetJobId(), Limit: 1})
		if err != nil || !slices.ContainsFunc(r.GetJobs(), (*mobulav1.JobInfo).GetInternal) {
			return job.GetJobId()
		}
	}
	return jobs[0].GetJobId()
}

// fetchCounts asks for the parts of a summary that are about tasks.
func fetchCounts(ctx context.Context, c *agent.Client, job []byte) (*summary, error) {
	s := new(summary)
	progress, err := c.GetProgress(ctx, &mobulav1.GetProgressRequest{Scope: mobulav1.Scope_SCOPE_CLUSTER, JobId: job})
	s.nodes.cover(progress.GetCoverage())
	switch {
	case err != nil:
		return s, explainOldNode(err)
	case len(progress.GetJobs()) == 0 && len(job) == 0:
		return s, errNoJob
	case len(progress.GetJobs()) == 0:
		return s, fmt.Errorf("no node has the counts of job %x: it never existed, or they are no longer kept\n"+
			"\"mobula list jobs\" lists the jobs", job)
	case len(job) == 0:
		return fetchCounts(ctx, c, newestJob(ctx, c, progress.GetJobs()))
	}
	s.job = progress.GetJobs()[0]
	s.waiting, err = c.GetWaiting(ctx, &mobulav1.GetWaitingRequest{Scope: mobulav1.Scope_SCOPE_CLUSTER, JobId: job})
	s.nodes.cover(s.waiting.GetCoverage())
	return s, err
}

// explainOldNode replaces the error of a node that does not serve ActivityService.
func explainOldNode(err error) error {
	if api, _ := errors.AsType[*agent.APIError](err); api != nil && api.NotServed() {
		return errors.New(
			"the node runs an older version of Mobula, which keeps no summaries: restart it with this version",
		)
	}
	return err
}

func (s *summary) object() object {
	return slices.Concat(object{
		{"job_id", hex.EncodeToString(s.job.GetJobId())}, {"entrypoint", s.job.GetEntrypoint()},
		{"started", stamp(s.job.GetStartedUnixNs())}, {
			"total", rowsOf(progressColumns(), []*mobulav1.FunctionProgress{s.job.GetTotal()})[0],
		},
		{"problems", rowsOf(problemColumns(), s.troubles.problems)},
		{"deployments", rowsOf(requestColumns(), s.deployments)},
		{"functions", rowsOf(progressColumns(), s.job.GetFunctions())},
		{"edges", rowsOf(edgeColumns(), s.job.GetEdges())}, {"arguments_omitted", s.job.GetArgumentsOmitted()},
		{"failures", rowsOf(failureColumns(), s.job.GetFailures())}, {"failures_omitted", s.job.GetFailuresOmitted()},
	}, waitingFields(s.waiting), object{{"missing", s.nodes.missingObjects()}})
}

// waitingFields returns the JSON fields about waiting work.
func waitingFields(waiting *mobulav1.GetWaitingResponse) object {
	deadlocks := make([][]object, 0, len(waiting.GetDeadlocks()))
	for _, d := range waiting.GetDeadlocks() {
		deadlocks = append(deadlocks, rowsOf(stepColumns(), d.GetCycle()))
	}
	return object{
		{"waiting", rowsOf(waitingColumns(), waiting.GetGroups())}, {"waiting_omitted", waiting.GetTasksOmitted()},
		{"demands", rowsOf(demandColumns(), waiting.GetDemands())}, {"deadlocks", deadlocks},
	}
}

// print writes the summary as tables. It leaves out the tables that have no rows.
func (s *summary) print(w io.Writer) error {
	out := &textWriter{w: w}
	out.printf("Job %x  %s\n\n", s.job.GetJobId(), clean(s.job.GetEntrypoint()))
	s.troubles.print(out)
	if len(s.deployments) > 0 {
		out.keep(writeTable(w, requestColumns(), s.deployments))
		out.printf("\n")
	}
	if functions := s.job.GetFunctions(); len(functions) == 0 {
		out.printf("The job has submitted no task.\n")
	} else {
		s.job.Total.Function = "total"
		out.keep(writeTable(w, progressColumns(), append(functions, s.job.GetTotal())))
	}
	printOveruse(out, s.job.GetFunctions())
	printFailures(out, "Failures", s.job)
	printWaiting(out, s.waiting)
	return out.err
}

func printFailures(out *textWriter, title string, job *mobulav1.JobProgress) {
	if groups := job.GetFailures(); len(groups) > 0 {
		out.printf("\n%s:\n", title)
		out.keep(writeTable(out.w, failureColumns(), groups))
	}
	if omitted := job.GetFailuresOmitted(); omitted > 0 {
		out.printf("%d more failed tasks are in none of these groups.\n", omitted)
	}
}

func printWaiting(out *textWriter, waiting *mobulav1.GetWaitingResponse) {
	if groups := waiting.GetGroups(); len(groups) > 0 {
		out.printf("\nWaiting:\n")
		out.keep(writeTable(out.w, waitingColumns(), groups))
	}
	if omitted := waiting.GetTasksOmitted(); omitted > 0 {
		out.printf("%d more waiting tasks are in none of these groups.\n", omitted)
	}
	for _, d := range waiting.GetDeadlocks() {
		out.printf("\nDeadlock: each of these tasks waits for the next, and the last waits for the first.\n")
		out.keep(writeTable(out.w, stepColumns(), d.GetCycle()))
	}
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
		{"", "peak_memory_bytes", func(f row) any { return f.GetPeakMemoryBytes() }},
		{"", "memory_overuse", func(f row) any { return overuseObject(f.GetMemoryOveruse()) }},
		{"", "cpu_overuse", func(f row) any { return overuseObject(f.GetCpuOveruse()) }},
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
		{"ERROR", "", func(g row) any { return failureHeadline(g) }},
		{"", "other_messages", func(g row) any { return append([]string{}, g.GetOtherMessages()...) }},
		{"", "error", func(g row) any { return g.GetError().GetMessage() }},
		{"", "stack", func(g row) any { return stackOf(g.GetError()) }},
	}
}

// failureHeadline returns the first line of a group's first error, and says whether other tasks had other messages.
func failureHeadline(g *mobulav1.FailureGroup) string {
	first, _, _ := strings.Cut(g.GetError().GetMessage(), "\n")
	if len(g.GetOtherMessages()) > 0 {
		return "(messages differ) " + first
	}
	return first
}

func waitingColumns() []column[*mobulav1.WaitingGroup] {
	type row = *mobulav1.WaitingGroup
	return []column[row]{
		{"TASKS", "count", func(g row) any { return g.GetCount() }},
		{"FUNCTION", "", func(g row) any { return cmp.Or(g.GetFunction(), "(placement group)") }},
		{"", "function", func(g row) any { return g.GetFunction() }},
		{"REASON", "reason", func(g row) any { return reasonName(g.GetReason()) }},
		{"AGE", "since", func(g row) any { return stamp(g.GetSinceUnixNs()) }},
		{"FIRST TASK", "task_id", func(g row) any { return hex.EncodeToString(g.GetTaskId()) }},
		{"", "node_id", func(g row) any { return nodeIDOf(g.GetNodeId()) }},
		{"", "job_id", func(g row) any { return hex.EncodeToString(g.GetJobId()) }},
		{"", "resources", func(g row) any { return needsOf(g.GetResources()) }},
		{"DETAIL", "detail", func(g row) any { return g.GetDetail() }},
	}
}

// reasonName returns the name of a reason for waiting, or "" if the task does not wait.
func reasonName(reason mobulav1.WaitReason) string {
	return strings.TrimPrefix(strings.ToLower(strings.TrimPrefix(reason.String(), "WAIT_REASON_")), "unspecified")
}

// needsOf returns the amounts of resources by name.
func needsOf(resources map[string]int64) object {
	needs := object{}
	for _, name := range slices.Sorted(maps.Keys(resources)) {
		needs = append(needs, field{name, quantity(name, resources[name])})
	}
	return needs
}

func demandColumns() []column[*mobulav1.Demand] {
	type row = *mobulav1.Demand
	return []column[row]{
		{"", "resources", func(d row) any { return needsOf(d.GetResources()) }},
		{"", "count", func(d row) any { return d.GetCount() }},
		{"", "since", func(d row) any { return stamp(d.GetSinceUnixNs()) }},
		{"", "infeasible", func(d row) any { return d.GetInfeasible() }},
		{"", "constraint", func(d row) any { return d.GetConstraint() }},
	}
}

func stepColumns() []column[*mobulav1.ExplanationStep] {
	type row = *mobulav1.ExplanationStep
	return []column[row]{
		{"TASK", "task_id", func(s row) any { return hex.EncodeToString(s.GetTaskId()) }},
		{"", "function", func(s row) any { return s.GetFunction() }},
		{"", "depth", func(s row) any { return s.GetDepth() }},
		{"", "reason", func(s row) any { return reasonName(s.GetReason()) }},
		{"", "actor_id", func(s row) any { return hex.EncodeToString(s.GetActorId()) }},
		{"", "node_id", func(s row) any { return nodeIDOf(s.GetNodeId()) }},
		{"STATE", "text", func(s row) any { return s.GetText() }},
	}
}

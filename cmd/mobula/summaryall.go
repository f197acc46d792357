package main

import (
	"context"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// summarizeAll prints the problems, the totals and the largest groups of failures of all jobs, and all waiting work.
func summarizeAll(ctx context.Context, cmd *cobra.Command, c *agent.Client, asJSON bool) error {
	progress, err := c.GetProgress(ctx, &mobulav1.GetProgressRequest{Scope: mobulav1.Scope_SCOPE_CLUSTER})
	if err != nil {
		return explainOldNode(err)
	}
	waiting, err := c.GetWaiting(ctx, &mobulav1.GetWaitingRequest{Scope: mobulav1.Scope_SCOPE_CLUSTER})
	if err != nil {
		return err
	}
	jobs := &listing[*mobulav1.JobProgress]{rows: progress.GetJobs()}
	jobs.cover(progress.GetCoverage())
	jobs.cover(waiting.GetCoverage())
	found := fetchTroubles(ctx, c, nil, nil, timeOfNode(waiting), jobs.cover)
	if err := jobs.tellMissing(cmd, "tasks"); err != nil {
		return err
	}
	if asJSON {
		return writeJSON(cmd.OutOrStdout(), slices.Concat(
			object{{"jobs", rowsOf(briefJobColumns(), jobs.rows)}, {"jobs_omitted", progress.GetJobsOmitted()}},
			object{{"problems", rowsOf(problemColumns(), found.problems)}},
			waitingFields(waiting), object{{"missing", jobs.missingObjects()}}))
	}
	out := &textWriter{w: cmd.OutOrStdout()}
	found.print(out)
	out.keep(printList(cmd, "jobs", briefJobColumns(), jobs))
	if omitted := progress.GetJobsOmitted(); omitted > 0 {
		out.printf("%d older jobs are left out.\n", omitted)
	}
	for _, job := range jobs.rows {
		printFailures(out, fmt.Sprintf("Failures of job %x", job.GetJobId()), job)
	}
	printWaiting(out, waiting)
	return out.err
}

func briefJobColumns() []column[*mobulav1.JobProgress] {
	type row = *mobulav1.JobProgress
	return []column[row]{
		{"JOB", "job_id", func(j row) any { return hex.EncodeToString(j.GetJobId()) }},
		{"AGE", "started", func(j row) any { return stamp(j.GetStartedUnixNs()) }},
		{"TASKS", "", func(j row) any { return j.GetTotal().GetSubmitted() }},
		{"RUNNING", "", func(j row) any { return j.GetTotal().GetRunning() }},
		{"FINISHED", "", func(j row) any { return j.GetTotal().GetFinished() }},
		{"FAILED", "", func(j row) any { return j.GetTotal().GetFailed() }},
		{"COMMAND", "entrypoint", func(j row) any { return j.GetEntrypoint() }},
		{
			"", "total", func(j row) any {
				return rowsOf(progressColumns(), []*mobulav1.FunctionProgress{j.GetTotal()})[0]
			},
		},
		{"", "failures", func(j row) any { return rowsOf(failureColumns(), j.GetFailures()) }},
		{"", "failures_omitted", func(j row) any { return j.GetFailuresOmitted() }},
	}
}

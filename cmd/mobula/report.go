package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/services/dashboard"
)

const reportHelp = `Write the dashboard's pages for one job into one HTML file, and print its path. The file opens
offline and can be attached to a bug report. It contains the job's errors and log lines, but not the
values of its environment variables.

JOB is a job's id, or the start of one. Without JOB, the command takes the newest job. The job may
still be running.

  mobula report
  mobula report 0c6e2a19 --output nightly.html
  mobula report --history-dir ~/mobula-history`

// reportTimeout limits the calls that a report needs.
const reportTimeout = 2 * time.Minute

func newReport() *cobra.Command {
	t := target{timeout: reportTimeout}
	var output, historyDir string
	cmd := &cobra.Command{
		Use: "report [JOB]", Short: "Write an HTML report of a job", Long: reportHelp, Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch prefix := cmp.Or(args...); {
			case given(cmd, "history-dir") && (historyDir == "" || given(cmd, "address")):
				return &usageError{
					err:     errors.New("--history-dir needs a directory, and cannot be combined with --address"),
					command: cmd.CommandPath(),
				}
			case historyDir != "":
				return writeReport(cmd.Context(), cmd, dashboard.RecordedJobs(historyDir), prefix, output)
			default:
				return t.ask(cmd, func(ctx context.Context, c *agent.Client) error {
					// Without a dashboard, the report has what the nodes remember.
					access, _ := dashboard.ReadAccess(c.Dir())
					return writeReport(ctx, cmd,
						dashboard.NodeJobs(c.Conn(), access.HistoryDir, buildVersion()), prefix, output)
				})
			}
		},
	}
	t.flags(cmd)
	cmd.Flags().StringVarP(&output, "output", "o", "",
		"`file` to write to (default: mobula-job-ID.html in the current directory)")
	cmd.Flags().StringVar(&historyDir, "history-dir", "",
		"read the job's record from this `directory`, instead of asking a node")
	return cmd
}

func writeReport(ctx context.Context, cmd *cobra.Command, jobs dashboard.Jobs, prefix, output string) error {
	job, err := jobs.Find(ctx, prefix)
	if err != nil {
		return err
	}
	report, err := jobs.Report(ctx, job)
	if err != nil {
		return err
	}
	for _, note := range report.Notes {
		cmd.PrintErrln(cleanLines(note))
	}
	f, err := os.Create(cmp.Or(output, dashboard.ReportName(job)))
	if err != nil {
		return err
	}
	_, err = f.Write(report.HTML)
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	_, err = fmt.Fprintln(cmd.OutOrStdout(), f.Name())
	return err
}

package main

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

const taskHelp = `Show one task: its phases, its error with the stack, its failed attempts, its inputs, and the tasks
that have used its results. The id of an actor shows the actor's constructor.

A node remembers its last 10,000 finished tasks, and some older ones that failed, were slow or
created an actor.

  mobula list tasks --state failed
  mobula task 0c6e2a19b1f94d7700000000000000a3 --json`

func newTask() *cobra.Command {
	var t target
	var id []byte
	var asJSON bool
	cmd := &cobra.Command{
		Use: "task ID", Short: "Show the phases, the attempts and the inputs of a task", Long: taskHelp,
		Args: func(_ *cobra.Command, args []string) (err error) {
			if len(args) != 1 || args[0] == "" {
				return errors.New("give the id of one task or actor")
			}
			id, err = parseID("task", args[0])
			return err
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			return t.ask(cmd, func(ctx context.Context, c *agent.Client) error {
				r, err := c.GetTask(ctx, &mobulav1.GetTaskRequest{Scope: mobulav1.Scope_SCOPE_CLUSTER, TaskId: id})
				if err != nil {
					return explainOldNode(err)
				}
				missing, err := reportCoverage(cmd, "tasks", r.GetCoverage())
				switch {
				case err != nil:
					return err
				case asJSON:
					return writeJSON(cmd.OutOrStdout(), append(taskObject(r), field{"missing", missing}))
				default:
					return printTask(cmd.OutOrStdout(), r)
				}
			})
		},
	}
	t.flags(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func taskObject(r *mobulav1.GetTaskResponse) object {
	t := []*mobulav1.TaskInfo{r.GetTask()}
	return slices.Concat(rowsOf(taskColumns(), t)[0], rowsOf(phaseColumns(), t)[0], object{
		{"args_ready", stamp(t[0].GetArgsReadyUnixNs())}, {"resources", needsOf(t[0].GetResources())},
		{"stack", stackOf(r.GetError())}, {"failed_attempts", rowsOf(attemptColumns(), r.GetFailedAttempts())},
		{"inputs", rowsOf(argumentColumns(), r.GetInputs())}, {"inputs_omitted", r.GetInputsOmitted()},
		{"consumers", rowsOf(argumentColumns(), r.GetConsumers())}, {"consumers_omitted", r.GetConsumersOmitted()},
	})
}

// stackOf returns the stack of an error, or that of its cause if the error only reports another.
func stackOf(e *mobulav1.ErrorValue) string { return cmp.Or(e.GetStack(), e.GetCause().GetStack()) }

// printTask writes a task as tables. It leaves out the tables that have no rows.
func printTask(w io.Writer, r *mobulav1.GetTaskResponse) error {
	out, t := &textWriter{w: w}, []*mobulav1.TaskInfo{r.GetTask()}
	out.keep(writeTable(w, slices.DeleteFunc(taskColumns(),
		func(c column[*mobulav1.TaskInfo]) bool { return c.key == "error" }), t))
	if t[0].GetEndedUnixNs() > 0 || t[0].GetBegunUnixNs() > 0 {
		out.printf("\nPhases:\n")
		out.keep(writeTable(w, phaseColumns(), t))
	}
	if message := cmp.Or(r.GetError().GetMessage(), t[0].GetError()); message != "" {
		out.printf("\nError:\n%s\n", cleanLines(message))
	}
	if stack := stackOf(r.GetError()); stack != "" {
		out.printf("\nStack:\n%s\n", cleanLines(stack))
	}
	if attempts := r.GetFailedAttempts(); len(attempts) > 0 {
		out.printf("\nFailed attempts:\n")
		out.keep(writeTable(w, attemptColumns(), attempts))
	}
	printArguments(out, "Inputs", r.GetInputs(), r.GetInputsOmitted())
	printArguments(out, "Consumers", r.GetConsumers(), r.GetConsumersOmitted())
	switch t[0].GetState() {
	case mobulav1.TaskState_TASK_STATE_WAITING, mobulav1.TaskState_TASK_STATE_QUEUED,
		mobulav1.TaskState_TASK_STATE_BLOCKED:
		out.printf("\nTo see what the task waits for, run: mobula explain %x\n", t[0].GetTaskId())
	default: // The task waits for nothing.
	}
	return out.err
}

func printArguments(out *textWriter, title string, rows []*mobulav1.TaskArgument, omitted uint32) {
	if len(rows) > 0 {
		out.printf("\n%s:\n", title)
		out.keep(writeTable(out.w, argumentColumns(), rows))
	}
	if omitted > 0 {
		out.printf("%d more are left out.\n", omitted)
	}
}

// between returns the time from one moment to another, or 0 if one of them is not known.
func between(from, to int64) runTime {
	if from == 0 || to == 0 {
		return 0
	}
	return runTimeOf(max(0, to-from))
}

// phaseColumns has the phases that a task has completed. The queue includes the earlier attempts.
func phaseColumns() []column[*mobulav1.TaskInfo] {
	type row = *mobulav1.TaskInfo
	return []column[row]{
		{
			"ARGUMENTS", "arguments_seconds", func(t row) any {
				return between(t.GetSubmittedUnixNs(), t.GetArgsReadyUnixNs())
			},
		},
		{"QUEUE", "queue_seconds", func(t row) any {
			return between(cmp.Or(t.GetArgsReadyUnixNs(), t.GetSubmittedUnixNs()), t.GetBegunUnixNs())
		}},
		{"RUN", "run_seconds", func(t row) any { return between(t.GetBegunUnixNs(), t.GetEndedUnixNs()) }},
	}
}

func attemptColumns() []column[*mobulav1.TaskAttempt] {
	type row = *mobulav1.TaskAttempt
	return []column[row]{
		{"", "begun", func(a row) any { return stamp(a.GetBegunUnixNs()) }},
		{"AGE", "ended", func(a row) any { return stamp(a.GetEndedUnixNs()) }},
		{"RAN", "", func(a row) any { return between(a.GetBegunUnixNs(), a.GetEndedUnixNs()) }},
		{"PID", "pid", func(a row) any { return process(a.GetPid()) }},
		{"", "worker_id", func(a row) any { return hex.EncodeToString(a.GetWorkerId()) }},
		{titleNode, "node_id", func(a row) any { return nodeIDOf(a.GetNodeId()) }},
		{"ERROR", "error", func(a row) any { return a.GetError() }},
	}
}

func argumentColumns() []column[*mobulav1.TaskArgument] {
	type row = *mobulav1.TaskArgument
	return []column[row]{
		{"OBJECT", "object_id", func(a row) any { return hex.EncodeToString(a.GetObjectId()) }},
		{"SIZE", "size_bytes", func(a row) any { return bytesCount(a.GetSizeBytes()) }},
		{"PENDING", "pending", func(a row) any { return a.GetPending() }},
		{"TASK", "task_id", func(a row) any { return hex.EncodeToString(a.GetTaskId()) }},
		{"FUNCTION", "function", func(a row) any { return a.GetFunction() }},
	}
}

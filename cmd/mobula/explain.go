package main

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/cmd/mobula/jobcmd"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/services/autoscaler"
)

func newExplain() *cobra.Command {
	var t target
	var asJSON, ofSubmission bool
	cmd := &cobra.Command{
		Use:   "explain ID",
		Short: "Explain why a task, an actor or an object is not ready",
		Long: `Explain why a task, an actor or an object is not ready. The command follows the chain of
dependencies, across nodes if necessary, and shows the source location of each call.

  mobula list tasks --state waiting
  mobula explain 0c6e2a19b1f94d7700000000000000a3
  mobula explain --submission nightly`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return errors.New("give the id of one task, actor or object")
			}
			id, err := hex.DecodeString(args[0])
			if !ofSubmission && (err != nil || len(id) != 16 && len(id) != 20) {
				return fmt.Errorf("%q is not an id: a task or an actor has 32 hexadecimal digits, an object 40; "+
					"for a submission, add --submission", args[0])
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if ofSubmission {
				return explainSubmission(cmd, t.address, args[0], asJSON)
			}
			id, err := hex.DecodeString(args[0])
			if err != nil {
				return err
			}
			return t.ask(cmd, func(ctx context.Context, c *agent.Client) error {
				r, err := c.Explain(ctx, &mobulav1.ExplainRequest{Id: id, Scope: mobulav1.Scope_SCOPE_CLUSTER})
				if err != nil {
					return err
				}
				text := r.GetText() + explainScaling(ctx, c, r.GetSteps())
				if asJSON {
					return writeJSON(cmd.OutOrStdout(), object{
						{"id", hex.EncodeToString(id)}, {"text", text}, {"steps", rowsOf(stepColumns(), r.GetSteps())},
					})
				}
				_, err = fmt.Fprintln(cmd.OutOrStdout(), cleanLines(text))
				return err
			})
		},
	}
	t.flags(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON, with the depth, the task and the reason of each line")
	cmd.Flags().BoolVar(&ofSubmission, "submission", false,
		"take ID as that of a submission, and show what is ahead of it")
	return cmd
}

func explainSubmission(cmd *cobra.Command, address, id string, asJSON bool) error {
	text, err := jobcmd.Explain(cmd.Context(), address, id)
	if err != nil {
		return err
	}
	if asJSON {
		return writeJSON(cmd.OutOrStdout(), object{{"id", id}, {"text", text}})
	}
	_, err = fmt.Fprintln(cmd.OutOrStdout(), cleanLines(text))
	return err
}

// explainScaling returns the lines that say what an autoscaler does about the steps that lack resources. Each begins
// with a line break.
func explainScaling(ctx context.Context, c *agent.Client, steps []*mobulav1.ExplanationStep) string {
	if !slices.ContainsFunc(steps, autoscaler.LacksResources) || autoscalerStatus(ctx, c) == nil {
		return ""
	}
	// The explanation stands without it.
	waiting, _ := c.GetWaiting(ctx, &mobulav1.GetWaitingRequest{Scope: mobulav1.Scope_SCOPE_CLUSTER})
	return strings.Join(append([]string{""}, autoscaler.Explain(steps, waiting)...), "\nautoscaler: ")
}

package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/services/tunereport"
)

const tuneReportHelp = `Write an HTML report of an experiment, and print its path. The report shows the trials' curves, a
parallel-coordinates plot of their configurations, and a table. It is a single file that opens
offline. The experiment may still be running, and may have been written by Ray.

  mobula tune report ~/ray_results/my_experiment`

func newTune() *cobra.Command {
	cmd := &cobra.Command{
		Use: "tune", Short: "Inspect the results of a hyperparameter search", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newTuneReport())
	return cmd
}

func newTuneReport() *cobra.Command {
	var output, metric, mode string
	cmd := &cobra.Command{
		Use:   "report DIR",
		Short: "Write an HTML report of an experiment's trials",
		Long:  tuneReportHelp,
		Args:  cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if mode != "" && mode != "min" && mode != "max" {
				return &usageError{err: fmt.Errorf("--mode is min or max, not %q", mode), command: cmd.CommandPath()}
			}
			experiment, err := tunereport.Read(args[0])
			if err != nil {
				return err
			}
			if err := experiment.Choose(metric, mode); err != nil {
				return err
			}
			f, err := os.Create(cmp.Or(output, filepath.Join(args[0], "report.html")))
			if err != nil {
				return err
			}
			if err := cmp.Or(experiment.WriteHTML(f), f.Close()); err != nil {
				return err
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), f.Name())
			return err
		},
	}
	cmd.Flags().StringVarP(&output, "output", "o", "", "`file` to write to (default: report.html in DIR)")
	cmd.Flags().StringVar(&metric, "metric", "",
		"`name` of the metric to show first (default: the experiment's metric)")
	cmd.Flags().StringVar(&mode, "mode", "",
		"whether the best value of the metric is its min or its max (default: the experiment's mode)")
	return cmd
}

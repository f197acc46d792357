package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/services/autoscaler"
)

const autoscaleHelp = `Add nodes to a cluster while work waits, and remove them when they are idle. Run this command beside a
server of the cluster. It runs until Ctrl-C or SIGTERM. Its nodes then keep running, and the next
run takes them over.

The file names a provider and its node groups:

  provider: local
  groups:
    - {name: small, cpus: 2, max: 4}

The provider "local" starts processes on this machine, and "command" runs your commands, such as
sbatch. "mobula status" shows what the autoscaler is doing and why.

  mobula autoscale --config autoscaler.yaml
  mobula autoscale --config autoscaler.yaml --remove-nodes`

// autoscaleOptions are the flags of autoscale.
type autoscaleOptions struct {
	target               target
	config               string
	check, remove, adopt bool
}

func newAutoscale() *cobra.Command {
	o := new(autoscaleOptions)
	cmd := &cobra.Command{
		Use:   "autoscale --config FILE",
		Short: "Add nodes while work waits, and remove idle nodes",
		Long:  autoscaleHelp,
		Args:  cobra.NoArgs,
		RunE:  o.run,
	}
	o.target.flags(cmd)
	cmd.Flags().StringVar(&o.config, "config", "", "YAML `file` with the provider and the node groups")
	cmd.Flags().BoolVar(&o.check, "check", false, "only validate the file")
	cmd.Flags().BoolVar(&o.remove, "remove-nodes", false,
		"drain and terminate all of the autoscaler's nodes, and then exit")
	cmd.Flags().BoolVar(&o.adopt, "adopt-state", false,
		"use the state directory of a lost cluster; its instances are terminated without a drain")
	cmd.AddCommand(newAutoscaleRequest())
	return cmd
}

func (o *autoscaleOptions) run(cmd *cobra.Command, _ []string) error {
	if o.config == "" {
		return &usageError{err: errors.New("name the configuration file with --config"), command: cmd.CommandPath()}
	}
	if o.check && o.remove {
		return &usageError{
			err: errors.New("--check cannot be combined with --remove-nodes"), command: cmd.CommandPath(),
		}
	}
	file, err := autoscaler.ReadFile(o.config)
	if err != nil {
		return err
	}
	if o.check {
		_, err := fmt.Fprintln(cmd.OutOrStdout(), o.config, "is valid")
		return err
	}
	if err := o.target.ask(cmd, func(ctx context.Context, c *agent.Client) error {
		return autoscaler.CheckServer(ctx, c.Conn())
	}); err != nil {
		return err
	}
	dial := func(ctx context.Context) (autoscaler.Client, error) { return o.target.dial(ctx) }
	provider, state, err := file.Open(dial)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(cmd.Context())
	defer cancel()
	defer agent.OnSignal(func(os.Signal) { cancel() })()
	err = autoscaler.Run(ctx, autoscaler.Config{
		Dial:        dial,
		Provider:    provider,
		RemoveNodes: o.remove,
		AdoptState:  o.adopt,
		Logger:      slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil)),
	})
	if err == nil && o.remove && ctx.Err() != nil {
		err = errors.New("the command was stopped, so some nodes may be left")
	}
	return errors.Join(err, state.Close())
}

const autoscaleRequestHelp = `Ask the autoscaler for a cluster of at least a certain size, whether or not work waits. The request
counts against the total resources of all nodes. It lasts until the next request replaces it.

  mobula autoscale request --cpus 64
  mobula autoscale request --bundles '[{"GPU": 1, "CPU": 4}, {"GPU": 1, "CPU": 4}]'
  mobula autoscale request --cpus 0`

func newAutoscaleRequest() *cobra.Command {
	var t target
	cmd := &cobra.Command{
		Use: "request", Short: "Set the minimum size of the cluster", Long: autoscaleRequestHelp, Args: cobra.NoArgs,
	}
	t.flags(cmd)
	cpus := cmd.Flags().Uint32("cpus", 0, "CPUs that the cluster must have; 0 without --bundles withdraws the request")
	bundles := cmd.Flags().String("bundles", "",
		"`JSON` array of further resources, each of which must fit on one node; memory is in bytes")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		request, err := autoscaler.ParseRequest(*cpus, *bundles)
		switch {
		case !given(cmd, "cpus", "bundles"):
			return &usageError{err: errors.New("give --cpus or --bundles"), command: cmd.CommandPath()}
		case err != nil:
			return &usageError{err: fmt.Errorf("--bundles: %w", err), command: cmd.CommandPath()}
		}
		return t.ask(cmd, func(ctx context.Context, c *agent.Client) error {
			if err := autoscaler.Request(ctx, c.Conn(), request); err != nil {
				return err
			}
			if s := autoscalerStatus(ctx, c); !autoscaler.IsRunning(s) && len(request.GetBundles()) > 0 {
				cmd.PrintErrln("The request is stored, but no autoscaler is running.")
			}
			return nil
		})
	}
	return cmd
}

// autoscalerStatus returns the report of the cluster's autoscaler. It returns nil if there is none, or if the node
// cannot tell.
func autoscalerStatus(ctx context.Context, c *agent.Client) *mobulav1.AutoscalerStatus {
	// The command has something to show without it.
	waiting, _ := c.GetWaiting(ctx, &mobulav1.GetWaitingRequest{AutoscalerOnly: true})
	return waiting.GetAutoscaler()
}

// printAutoscaler prints what an autoscaler is doing, after an empty line. It prints nothing for a nil status.
func printAutoscaler(cmd *cobra.Command, s *mobulav1.AutoscalerStatus) error {
	if s == nil {
		return nil
	}
	w := cmd.OutOrStdout()
	if _, err := fmt.Fprintln(w); err != nil {
		return err
	}
	t := newTable(w)
	for _, line := range autoscaler.Describe(s, time.Now()) {
		t.add(heading(line.Topic), line.Text)
	}
	return t.writeTo(w)
}

// autoscalerObject returns an autoscaler's status as a JSON object.
func autoscalerObject(s *mobulav1.AutoscalerStatus) object {
	groups, demands, actions := []object{}, []object{}, []object{}
	for _, g := range s.GetGroups() {
		groups = append(groups, object{
			{"name", g.GetName()}, {"min", g.GetMin()}, {"max", g.GetMax()}, {"running", g.GetRunning()},
			{"idle", g.GetIdle()}, {"starting", g.GetStarting()}, {"leaving", g.GetLeaving()},
			{"resources", g.GetResources()},
		})
	}
	for _, d := range s.GetDemands() {
		demands = append(demands, object{
			{"demand", d.GetDemand()}, {"outlook", d.GetOutlook()}, {"blocked", d.GetBlocked()},
			{"requested", d.GetRequested()},
		})
	}
	for _, a := range s.GetActions() {
		actions = append(actions, object{{"time", stamp(a.GetUnixNs())}, {"text", a.GetText()}})
	}
	return object{
		{"provider", s.GetProvider()}, {"state", short(s.GetState())}, {"updated", stamp(s.GetUpdatedUnixNs())},
		{"groups", groups}, {"demands", demands}, {"problems", append([]string{}, s.GetProblems()...)},
		{"actions", actions},
	}
}

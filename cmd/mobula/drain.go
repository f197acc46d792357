package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

const drainHelp = `Stop scheduling on a node, move its objects and restartable actors away, then shut it down. The
command waits until the node has left the cluster. NODE is a node id or a prefix of one.

Running tasks finish on the node, and other nodes fetch the objects that they need. Actors with
max_restarts restart on other nodes, which does not count against max_restarts. The node waits for
its other actors to exit, and for connected programs to finish. Meanwhile, "mobula status" shows it
as draining.

  mobula drain 5be0c38e --timeout 10m
  mobula drain 5be0c38e --timeout 1m --force`

// drainPause is the delay between two polls, and drainNews the minimum time between two progress reports.
const drainPause, drainNews = 200 * time.Millisecond, 5 * time.Second

// drainOptions are the flags of drain.
type drainOptions struct {
	target  target
	timeout time.Duration
	force   bool
	reason  string
}

func newDrain() *cobra.Command {
	o := new(drainOptions)
	cmd := &cobra.Command{
		Use: "drain NODE", Short: "Stop scheduling on a node, move its work away, then shut it down", Long: drainHelp,
		Args: func(_ *cobra.Command, args []string) error {
			switch {
			case len(args) != 1:
				return errors.New(`name the node to drain: "mobula status" lists the ids`)
			case o.timeout < 0:
				return fmt.Errorf("--timeout %v: want a duration above zero", o.timeout)
			case o.force && o.timeout == 0:
				return errors.New("--force stops the node after --timeout: give a timeout")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := o.target.dial(cmd.Context())
			if err != nil {
				return err
			}
			return errors.Join(o.run(cmd, c, args[0]), c.Close())
		},
	}
	o.target.flags(cmd)
	f := cmd.Flags()
	f.DurationVar(&o.timeout, "timeout", 0,
		"how long to wait; the node continues to drain after that (default: no limit)")
	f.BoolVar(&o.force, "force", false, "stop the node after --timeout, even if it still has work")
	f.StringVar(&o.reason, "reason", "", "reason for draining, shown by mobula status")
	return cmd
}

// run drains a node and returns when it has left.
func (o *drainOptions) run(cmd *cobra.Command, c *agent.Client, digits string) error {
	ctx, cancel := context.WithTimeout(cmd.Context(), callTimeout)
	node, err := findNode(ctx, c, digits)
	cancel()
	if err != nil {
		return err
	}
	ref := node.GetRecord().GetRef()
	left := node.GetRecord().GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DEAD
	begun, toldAt := time.Now(), time.Time{}
	var held, told []string
	for asked := false; ; asked = true {
		var now []string
		if !left {
			if left, now, err = o.ask(cmd.Context(), c, ref, asked); err != nil {
				return err
			}
		}
		if left {
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "node %s has left the cluster\n", nodeIDOf(ref.GetNodeId()))
			return err
		}
		if !slices.Equal(told, now) && len(now) > 0 && time.Since(toldAt) >= drainNews {
			told, toldAt = now, time.Now()
			if _, err := fmt.Fprintln(cmd.ErrOrStderr(), whyNotLeft(now)); err != nil {
				return err
			}
		}
		held = now
		if o.timeout > 0 && time.Since(begun) >= o.timeout {
			if !o.force {
				return fmt.Errorf("node %s has not left within %v: %s\nIt accepts no new work, "+
					"and leaves when it is empty; --force stops it at once",
					nodeIDOf(ref.GetNodeId()), o.timeout, whyNotLeft(held))
			}
			o.timeout = 0
			if _, err := c.Drain(cmd.Context(),
				&mobulav1.DrainRequest{NodeId: ref.GetNodeId(), Reason: o.reason, Force: true}); err != nil {
				return err
			}
		}
		select {
		case <-time.After(drainPause):
		case <-cmd.Context().Done():
			return cmd.Context().Err()
		}
	}
}

// whyNotLeft says why a draining node is still in the cluster. held is what the node has reported last.
func whyNotLeft(held []string) string {
	if len(held) == 0 {
		return "it reports no work, so it is shutting down, or it or one of its peers does not answer"
	}
	why := "it still has " + clean(strings.Join(held, "; "))
	if strings.Contains(why, "actor mobula.serve.") {
		why += "\nServe replaces its own actors, and stops them when their requests, streams and WebSockets have ended"
	}
	return why
}

// ask asks the node what it still holds, and reports whether it has left. If asked is true, the drain has started, so a
// failed call may mean that the node has stopped.
func (o *drainOptions) ask(
	ctx context.Context, c *agent.Client, ref *mobulav1.NodeRef, asked bool,
) (left bool, held []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	request := &mobulav1.DrainRequest{NodeId: ref.GetNodeId(), Reason: o.reason}
	if !asked {
		request.TimeLeftNs = o.timeout.Nanoseconds()
	}
	r, err := c.Drain(ctx, request)
	if err == nil || !asked {
		return false, r.GetHeld(), err
	}
	nodes, unknown := listNodes(ctx, c, &query{limit: limitMax})
	if unknown != nil {
		// The command was connected to the drained node itself.
		if _, running, held := agent.Holder(c.Dir()); !running && held == nil {
			return true, nil, nil
		}
		return false, nil, nil // The node is about to stop.
	}
	for _, n := range nodes.rows {
		if is := n.GetRecord(); string(is.GetRef().GetNodeId()) == string(ref.GetNodeId()) {
			return is.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DEAD ||
				is.GetRef().GetEpoch() > ref.GetEpoch(), nil, nil
		}
	}
	return true, nil, nil
}

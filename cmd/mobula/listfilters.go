package main

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
)

// listFilters are the filters of a list that name something by its id, as the command line has them.
type listFilters struct {
	job, actor, worker, parent, node string

	jobPrefix jobPrefix // set by parse
}

// addFlag adds the flag of one filter. A filter that needs no parsing goes into q directly.
func (f *listFilters) addFlag(cmd *cobra.Command, name string, q *query) {
	switch flags := cmd.Flags(); name {
	case "job":
		flags.StringVar(&f.job, name, "", "show only the job with this id or id prefix")
	case "actor":
		flags.StringVar(&f.actor, name, "", "show only the constructor and the calls of the actor with this id")
	case "worker":
		flags.StringVar(&f.worker, name, "", "show only the tasks of the worker with this id")
	case "parent":
		flags.StringVar(&f.parent, name, "", "show only the tasks that the task with this id has submitted")
	case "node":
		flags.StringVar(&f.node, name, "", "show only the tasks of the node with this id or id prefix")
	case "function":
		flags.StringVar(&q.function, name, "", "show only functions whose name contains this text")
	case "class":
		flags.StringVar(&q.class, name, "", "show only classes whose name contains this text")
	case "min-size":
		flags.Var(&q.minSize, name, "show only objects of at least this size, such as 100MiB")
	case "newest":
		flags.BoolVar(&q.newest, name, false, "show the newest first")
	case "internal":
		flags.BoolVar(&q.internal, name, false, "also show the jobs that Mobula runs for itself")
	case "problems":
		flags.BoolVar(&q.problems, name, false, "show only warnings and errors")
	}
}

// parse checks the filters, and puts the whole ids into q.
func (f *listFilters) parse(q *query) error {
	var bad [4]error
	f.jobPrefix, bad[0] = parseJobPrefix("--job", f.job)
	q.actor, bad[1] = parseID("--actor", f.actor)
	q.worker, bad[2] = parseID("--worker", f.worker)
	q.parent, bad[3] = parseID("--parent", f.parent)
	return cmp.Or(bad[:]...)
}

// resolve asks the node for the ids of which the filters have only a prefix, and puts them into q.
func (f *listFilters) resolve(ctx context.Context, c *agent.Client, q *query) (err error) {
	if q.job, err = f.jobPrefix.resolve(ctx, c); err == nil {
		q.node, err = nodeNamed(ctx, c, f.node)
	}
	return err
}

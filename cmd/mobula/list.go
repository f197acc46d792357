package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

const listHelp = `List items from all nodes of a cluster. Any node can answer for the whole cluster.

The nodes keep working during the call, so the rows may come from slightly different moments. If a
node does not answer within three seconds, its rows are missing and a warning on standard error
names it.

  mobula list tasks --state failed
  mobula list objects --min-size 100MiB
  mobula list actors --json | jq -r '.actors[].name'`

// limitMax is the maximum number of rows in a response.
const limitMax = 10_000

// query holds the parameters of a list. Each list uses only some of the filters.
type query struct {
	scope    mobulav1.Scope
	limit    uint32
	state    int32 // a value of the list's enum; 0 matches any
	job      []byte
	function string
	class    string
	minSize  size

	actor, worker, parent, node []byte
	newest, problems, internal  bool
}

func newList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Aliases: []string{"ls"},
		Short:   "List tasks, actors, objects, nodes, jobs, workers, placement groups, runtime environments or events",
		Long:    listHelp,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return &usageError{err: errors.New("name the kind of item to list"), command: cmd.CommandPath()}
		},
	}
	cmd.AddCommand(
		newListOf("tasks", "List unfinished tasks and the last 10,000 finished ones", taskColumns(), listTasks,
			mobulav1.TaskState_name, "job", "function", "actor", "worker", "parent", "node", "newest"),
		newListOf("actors", "List actors, including dead ones", actorColumns(), listActors, mobulav1.ActorStatus_name,
			"job", "class", "newest"),
		newListOf("objects", "List objects, largest first", objectColumns(), listObjects,
			mobulav1.ObjectState_name, "job", "min-size"),
		newListOf("nodes", "List nodes, including dead ones", nodeColumns(), listNodes, nil),
		newListOf("jobs", "List jobs, including finished ones", jobColumns(), listJobs,
			mobulav1.JobStatus_name, "internal"),
		newListOf("functions", "List the functions, constructors and methods of Go jobs, with their signatures",
			functionColumns(), listFunctions, nil, "job"),
		newListOf("groups", "List placement groups", groupColumns(), listGroups,
			mobulav1.PlacementGroupInfo_State_name, "job"),
		newListOf("runtime-envs", "List the runtime environments of running jobs", runtimeEnvColumns(),
			listRuntimeEnvs, nil),
		newListOf("events", "List the events of nodes, jobs, workers, actors and failed tasks, newest first",
			eventColumns(), listEvents, nil, "job", "problems"),
		newListOf("libraries", "List the latest status of Serve, Tune, Train and Data; --json has the details",
			libraryColumns(), listLibraries, nil, "job"),
		newListOf("workers", "List worker processes, including recently exited ones", workerColumns(), listWorkers,
			mobulav1.WorkerState_name, "job"),
	)
	return cmd
}

// lister fetches one list.
type lister[T any] func(context.Context, *agent.Client, *query) (*listing[T], error)

// listing is the result of a list.
type listing[T any] struct {
	rows  []T
	total uint64 // how many match
	// nodes is the number of nodes that were asked. missing maps each node that did not answer to the reason.
	nodes   uint32
	missing map[nodeID]string
}

// cover records which nodes a response covers.
func (f *listing[T]) cover(c *mobulav1.Coverage) {
	f.nodes = max(f.nodes, c.GetNodes())
	for _, m := range c.GetMissing() {
		if f.missing == nil {
			f.missing = make(map[nodeID]string)
		}
		f.missing[nodeIDOf(m.GetNodeId())] = m.GetReason()
	}
}

// missingObjects returns the nodes that did not answer, as JSON objects.
func (f *listing[T]) missingObjects() []object {
	objects := make([]object, 0, len(f.missing))
	for _, node := range slices.Sorted(maps.Keys(f.missing)) {
		objects = append(objects, object{{"node_id", node}, {"reason", f.missing[node]}})
	}
	return objects
}

// tellMissing prints a warning for each node that did not answer.
func (f *listing[T]) tellMissing(cmd *cobra.Command, noun string) error {
	for _, node := range slices.Sorted(maps.Keys(f.missing)) {
		who := "node " + string(node)
		if node == "" {
			who = "other nodes"
		}
		if _, err := fmt.Fprintf(cmd.ErrOrStderr(), "mobula: the %s of %s are missing: %s\n", noun, who,
			clean(f.missing[node])); err != nil {
			return err
		}
	}
	return nil
}

// newListOf returns the command for one list. states are the values of its --state filter, and extra names its other
// filters.
func newListOf[T any](
	noun, short string, columns []column[T], list lister[T], states map[int32]string, extra ...string,
) *cobra.Command {
	var t target
	q := query{scope: mobulav1.Scope_SCOPE_CLUSTER}
	var state string
	var filters listFilters
	var asJSON bool
	cmd := &cobra.Command{
		Use:     noun,
		Short:   short,
		Long:    short + ".",
		Args:    cobra.NoArgs,
		Aliases: []string{strings.TrimSuffix(strings.Replace(noun, "ies", "y", 1), "s")},
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if q.state, err = parseState(state, states); err == nil {
				err = filters.parse(&q)
			}
			if err == nil && q.limit > limitMax {
				err = fmt.Errorf("--limit %d: the maximum is %d", q.limit, limitMax)
			}
			if err != nil {
				return &usageError{err: err, command: cmd.CommandPath()}
			}
			return t.ask(cmd, func(ctx context.Context, c *agent.Client) error {
				if err := filters.resolve(ctx, c, &q); err != nil {
					return err
				}
				f, err := list(ctx, c, &q)
				if err != nil {
					return err
				}
				if err := f.tellMissing(cmd, noun); err != nil {
					return err
				}
				if asJSON {
					return writeJSON(cmd.OutOrStdout(), object{
						{noun, rowsOf(columns, f.rows)}, {"total", f.total},
						{"truncated", f.total > uint64(len(f.rows))}, {"missing", f.missingObjects()},
					})
				}
				return printList(cmd, noun, columns, f)
			})
		},
	}
	t.flags(cmd)
	flags := cmd.Flags()
	flags.Uint32Var(&q.limit, "limit", 100, fmt.Sprintf("maximum number of rows, up to %d", limitMax))
	flags.BoolVar(&asJSON, "json", false, "print JSON")
	if states != nil {
		flags.StringVar(&state, "state", "", "show only this state: "+strings.Join(stateNames(states), ", "))
	}
	for _, name := range extra {
		filters.addFlag(cmd, name, &q)
	}
	return cmd
}

// printList prints a table, and a note if rows were left out. It omits the node column if there is only one node.
func printList[T any](cmd *cobra.Command, noun string, columns []column[T], f *listing[T]) error {
	columns = slices.DeleteFunc(columns, func(c column[T]) bool { return c.title == titleNode && f.nodes < 2 })
	if len(f.rows) == 0 {
		_, err := fmt.Fprintf(cmd.ErrOrStderr(), "no %s\n", noun)
		return err
	}
	if err := writeTable(cmd.OutOrStdout(), columns, f.rows); err != nil {
		return err
	}
	if f.total > uint64(len(f.rows)) {
		_, err := fmt.Fprintf(cmd.ErrOrStderr(), "%d of %d %s are shown; --limit shows more, up to %d\n", len(f.rows),
			f.total, noun, limitMax)
		return err
	}
	return nil
}

// stateNames returns the short names of an enum's values.
func stateNames(names map[int32]string) []string {
	var list []string
	for _, number := range slices.Sorted(maps.Keys(names)) {
		if number != 0 {
			list = append(list, shortName(names[number]))
		}
	}
	return list
}

// parseState parses the short name of an enum value. An empty text matches any state.
func parseState(text string, names map[int32]string) (int32, error) {
	if text == "" {
		return 0, nil
	}
	for number, name := range names {
		if number != 0 && strings.EqualFold(shortName(name), text) {
			return number, nil
		}
	}
	return 0, fmt.Errorf("--state %q: want one of %s", text, strings.Join(stateNames(names), ", "))
}

// short returns the short name of an enum value.
func short(value fmt.Stringer) state { return state(shortName(value.String())) }

// shortName removes the enum's prefix from the name of a value, and converts it to lower case.
func shortName(name string) string {
	name = strings.TrimPrefix(name, "STATE_") // an enum within a message
	for _, mark := range []string{
		"_STATE_", "_STATUS_", "_KIND_", "LANGUAGE_", "ISOLATION_", "_SEVERITY_", "_SOURCE_", "EXIT_TYPE_",
	} {
		if i := strings.Index(name, mark); i >= 0 {
			name = name[i+len(mark):]
			break
		}
	}
	return strings.ToLower(name)
}

// pages fetches the pages of a list until it has limit rows or the list ends.
func pages[T any, R interface {
	GetTotal() uint64
	GetNextPageToken() []byte
	GetCoverage() *mobulav1.Coverage
}](limit uint32, ask func(limit uint32, token []byte) (R, error), rowsOf func(R) []T) (*listing[T], error) {
	f := new(listing[T])
	var token []byte
	for {
		r, err := ask(limit-uint32(len(f.rows)), token)
		if err != nil {
			return nil, err
		}
		f.rows, f.total = append(f.rows, rowsOf(r)...), r.GetTotal()
		f.cover(r.GetCoverage())
		if token = r.GetNextPageToken(); token == nil || len(f.rows) >= int(limit) {
			return f, nil
		}
	}
}

func listTasks(ctx context.Context, c *agent.Client, q *query) (*listing[*mobulav1.TaskInfo], error) {
	return pages(q.limit, func(limit uint32, token []byte) (*mobulav1.ListTasksResponse, error) {
		return c.ListTasks(ctx, &mobulav1.ListTasksRequest{
			Limit:        limit,
			PageToken:    token,
			Scope:        q.scope,
			State:        mobulav1.TaskState(q.state),
			JobId:        q.job,
			Function:     q.function,
			ActorId:      q.actor,
			WorkerId:     q.worker,
			ParentTaskId: q.parent,
			NodeId:       q.node,
			NewestFirst:  q.newest,
		})
	}, (*mobulav1.ListTasksResponse).GetTasks)
}

func listActors(ctx context.Context, c *agent.Client, q *query) (*listing[*mobulav1.ActorInfo], error) {
	return pages(q.limit, func(limit uint32, token []byte) (*mobulav1.ListActorsResponse, error) {
		return c.ListActors(ctx, &mobulav1.ListActorsRequest{
			Limit:       limit,
			PageToken:   token,
			Scope:       q.scope,
			Status:      mobulav1.ActorStatus(q.state),
			JobId:       q.job,
			Class:       q.class,
			NewestFirst: q.newest,
		})
	}, (*mobulav1.ListActorsResponse).GetActors)
}

func listObjects(ctx context.Context, c *agent.Client, q *query) (*listing[*mobulav1.ObjectInfo], error) {
	return pages(q.limit, func(limit uint32, token []byte) (*mobulav1.ListObjectsResponse, error) {
		return c.ListObjects(ctx, &mobulav1.ListObjectsRequest{
			Limit:        limit,
			PageToken:    token,
			Scope:        q.scope,
			State:        mobulav1.ObjectState(q.state),
			JobId:        q.job,
			MinSizeBytes: uint64(q.minSize),
		})
	}, (*mobulav1.ListObjectsResponse).GetObjects)
}

// listNodes uses the nodes' last heartbeats, so it does not wait for any node.
func listNodes(ctx context.Context, c *agent.Client, q *query) (*listing[*mobulav1.NodeInfo], error) {
	return pages(q.limit, func(limit uint32, token []byte) (*mobulav1.ListNodesResponse, error) {
		return c.ListNodes(ctx, &mobulav1.ListNodesRequest{Limit: limit, PageToken: token})
	}, (*mobulav1.ListNodesResponse).GetNodes)
}

// findNode returns the node whose id starts with the given digits. Dead nodes match only if no live node does.
func findNode(ctx context.Context, c *agent.Client, digits string) (*mobulav1.NodeInfo, error) {
	l, err := listNodes(ctx, c, &query{limit: limitMax})
	if err != nil {
		return nil, err
	}
	others := func(n *mobulav1.NodeInfo) bool {
		return digits == "" || !strings.HasPrefix(string(nodeIDOf(n.GetRecord().GetRef().GetNodeId())),
			strings.ToLower(digits))
	}
	dead := func(n *mobulav1.NodeInfo) bool {
		return n.GetRecord().GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DEAD
	}
	named := slices.DeleteFunc(l.rows, others)
	if alive := slices.DeleteFunc(slices.Clone(named), dead); len(alive) > 0 {
		named = alive
	}
	switch len(named) {
	case 0:
		return nil, fmt.Errorf("no node has an id that begins with %q\n\"mobula list nodes\" lists the nodes", digits)
	case 1:
		return named[0], nil
	default:
		return nil, fmt.Errorf("the ids of %d nodes begin with %q: give more digits", len(named), digits)
	}
}

func listJobs(ctx context.Context, c *agent.Client, q *query) (*listing[*mobulav1.JobInfo], error) {
	return pages(q.limit, func(limit uint32, token []byte) (*mobulav1.ListJobsResponse, error) {
		return c.ListJobs(ctx, &mobulav1.ListJobsRequest{
			Limit:        limit,
			PageToken:    token,
			Scope:        q.scope,
			Status:       mobulav1.JobStatus(q.state),
			HideInternal: !q.internal,
		})
	}, (*mobulav1.ListJobsResponse).GetJobs)
}

func listWorkers(ctx context.Context, c *agent.Client, q *query) (*listing[*mobulav1.WorkerInfo], error) {
	return pages(q.limit, func(limit uint32, token []byte) (*mobulav1.ListWorkersResponse, error) {
		return c.ListWorkers(ctx, &mobulav1.ListWorkersRequest{
			Limit: limit, PageToken: token, Scope: q.scope, State: mobulav1.WorkerState(q.state), JobId: q.job,
		})
	}, (*mobulav1.ListWorkersResponse).GetWorkers)
}

func listGroups(ctx context.Context, c *agent.Client, q *query) (*listing[*mobulav1.PlacementGroupRow], error) {
	return pages(q.limit, func(limit uint32, token []byte) (*mobulav1.ListPlacementGroupsResponse, error) {
		return c.ListPlacementGroups(ctx, &mobulav1.ListPlacementGroupsRequest{
			Limit:     limit,
			PageToken: token,
			Scope:     q.scope,
			State:     mobulav1.PlacementGroupInfo_State(q.state),
			JobId:     q.job,
		})
	}, (*mobulav1.ListPlacementGroupsResponse).GetGroups)
}

func listRuntimeEnvs(ctx context.Context, c *agent.Client, q *query) (*listing[*mobulav1.RuntimeEnvInfo], error) {
	r, err := c.ListRuntimeEnvs(ctx, &mobulav1.ListRuntimeEnvsRequest{Limit: q.limit, Scope: q.scope})
	f := &listing[*mobulav1.RuntimeEnvInfo]{rows: r.GetRuntimeEnvs(), total: r.GetTotal()}
	f.cover(r.GetCoverage())
	return f, err
}

func listEvents(ctx context.Context, c *agent.Client, q *query) (*listing[*mobulav1.EventInfo], error) {
	r, err := c.ListEvents(ctx,
		&mobulav1.ListEventsRequest{Limit: q.limit, Scope: q.scope, JobId: q.job, ProblemsOnly: q.problems})
	f := &listing[*mobulav1.EventInfo]{rows: r.GetEvents(), total: r.GetTotal()}
	f.cover(r.GetCoverage())
	return f, err
}

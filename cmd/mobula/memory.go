package main

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

const memoryHelp = `Show what occupies memory: the sizes of all objects, summed by the source location that created
them and by who holds them. The sums are exact, however many objects there are.

An object is freed when its last holder drops it, so an object with several holders counts for
each. The holder "node" stands for the arguments of unfinished tasks, lineage, and refs inside
other values. The holder "peer" stands for the processes of a node that does not own the object.

  mobula memory
  mobula memory --job 5be0c38e3b0a4f72a1d3c0ffee000001 --json`

func newMemory() *cobra.Command {
	var t target
	var job string
	var limit int
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "memory",
		Short: "Show what occupies memory, by call site and by holder",
		Long:  memoryHelp,
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			prefix, err := parseJobPrefix("--job", job)
			if limit < 1 || limit > limitMax {
				err = fmt.Errorf("--limit %d: want a number from 1 to %d", limit, limitMax)
			}
			if err != nil {
				return &usageError{err: err, command: cmd.CommandPath()}
			}
			return t.ask(cmd, func(ctx context.Context, c *agent.Client) error {
				jobID, err := prefix.resolve(ctx, c)
				if err != nil {
					return err
				}
				r, err := c.SummarizeMemory(ctx, &mobulav1.SummarizeMemoryRequest{JobId: jobID, Limit: uint32(limit)})
				if err != nil {
					return err
				}
				return printMemory(cmd, r, asJSON)
			})
		},
	}
	t.flags(cmd)
	cmd.Flags().StringVar(&job, "job", "", "count only the objects of the job with this id or id prefix")
	cmd.Flags().IntVar(&limit, "limit", 20, "show at most this many rows in each table")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// reportCoverage warns of the nodes that did not answer, and returns them as JSON objects.
func reportCoverage(cmd *cobra.Command, noun string, c *mobulav1.Coverage) ([]object, error) {
	var l listing[struct{}]
	l.cover(c)
	return l.missingObjects(), l.tellMissing(cmd, noun)
}

func printMemory(cmd *cobra.Command, r *mobulav1.SummarizeMemoryResponse, asJSON bool) error {
	missing, err := reportCoverage(cmd, "objects", r.GetCoverage())
	if err != nil {
		return err
	}
	out, total := cmd.OutOrStdout(), r.GetTotal()
	if asJSON {
		return writeJSON(out, object{
			{"total", rowsOf(sizeColumns(), []*mobulav1.MemoryGroup{total})[0]}, {
				"call_sites", rowsOf(callSiteColumns(), r.GetCallSites()),
			},
			{"holders", rowsOf(holderColumns(), r.GetHolders())}, {"truncated", r.GetTruncated()}, {"missing", missing},
		})
	}
	_, err = fmt.Fprintf(out, "Objects: %d, with %s (%s inline, %s stored, of which %s on disk)\n", total.GetObjects(),
		formatBytes(total.GetSizeBytes()),
		formatBytes(total.GetSizeBytes()-total.GetStoredBytes()), formatBytes(total.GetStoredBytes()),
		formatBytes(total.GetDiskBytes()))
	if err != nil || total.GetObjects() == 0 {
		return err
	}
	section := func(title string, columns []column[*mobulav1.MemoryGroup], rows []*mobulav1.MemoryGroup) error {
		_, err := fmt.Fprintf(out, "\n%s\n", title)
		return errors.Join(err, printList(cmd, "objects", columns,
			&listing[*mobulav1.MemoryGroup]{rows: rows, nodes: r.GetCoverage().GetNodes()}))
	}
	err = errors.Join(section("By call site:", callSiteColumns(), r.GetCallSites()),
		section("By holder:", holderColumns(), r.GetHolders()))
	if err == nil && r.GetTruncated() {
		_, err = fmt.Fprintf(cmd.ErrOrStderr(),
			"only the largest rows are shown; --limit shows more, up to %d\n", limitMax)
	}
	return err
}

type memoryGroup = *mobulav1.MemoryGroup

func sizeColumns() []column[memoryGroup] {
	return []column[memoryGroup]{
		{"SIZE", "size_bytes", func(g memoryGroup) any { return bytesCount(g.GetSizeBytes()) }},
		{"OBJECTS", "objects", func(g memoryGroup) any { return g.GetObjects() }},
		{"", "stored_bytes", func(g memoryGroup) any { return g.GetStoredBytes() }},
		{"ON DISK", "disk_bytes", func(g memoryGroup) any { return bytesCount(g.GetDiskBytes()) }},
		{"PINNED", "pinned_bytes", func(g memoryGroup) any { return bytesCount(g.GetPinnedBytes()) }},
	}
}

func callSiteColumns() []column[memoryGroup] {
	return append(sizeColumns(), []column[memoryGroup]{
		{"", "job_id", func(g memoryGroup) any { return hex.EncodeToString(g.GetJobId()) }},
		{"", "function", func(g memoryGroup) any { return g.GetFunction() }},
		{"", "call_site", func(g memoryGroup) any { return g.GetCallSite() }},
		{"MADE BY", "", func(g memoryGroup) any { return cmp.Or(g.GetFunction(), "put") }},
		{"CALL SITE", "", func(g memoryGroup) any { return describeSite(g) }},
	}...)
}

// describeSite returns the call site of a group, or says why it has none.
func describeSite(g memoryGroup) string {
	if g.GetFunction() == "" {
		return cmp.Or(g.GetCallSite(), "(by the client: code of functions, and large arguments)")
	}
	return cmp.Or(g.GetCallSite(), "(not recorded)")
}

// describeHolder returns the program or the class of a holder that is a process, and otherwise says what the holder
// stands for.
func describeHolder(g memoryGroup) string {
	switch g.GetHolder() {
	case "node":
		return "(arguments of unfinished tasks, lineage, and refs inside values)"
	case "peer":
		return "(the processes of another node)"
	default:
		return g.GetFunction()
	}
}

// holderProcess returns the kind of a holder, with its process id if it has one.
func holderProcess(g memoryGroup) string {
	if g.GetPid() == 0 {
		return g.GetHolder()
	}
	return fmt.Sprintf("%s %d", g.GetHolder(), g.GetPid())
}

func holderColumns() []column[memoryGroup] {
	return append(sizeColumns()[:3], []column[memoryGroup]{
		{"", "job_id", func(g memoryGroup) any { return hex.EncodeToString(g.GetJobId()) }},
		{"HOLDER", "", func(g memoryGroup) any { return holderProcess(g) }},
		{"", "holder", func(g memoryGroup) any { return g.GetHolder() }},
		{titleNode, "node_id", func(g memoryGroup) any { return nodeIDOf(g.GetNodeId()) }},
		{"", "pid", func(g memoryGroup) any { return process(g.GetPid()) }},
		{"", "worker_id", func(g memoryGroup) any { return hex.EncodeToString(g.GetWorkerId()) }},
		{"NAME", "", func(g memoryGroup) any { return describeHolder(g) }},
		{"", "name", func(g memoryGroup) any { return g.GetFunction() }},
	}...)
}

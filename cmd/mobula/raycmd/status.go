package raycmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent/raynode"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/services/autoscaler"
)

const (
	// unitsPerOne is how many units one CPU, one GPU or one of a custom resource has.
	unitsPerOne = 10_000
	// The resources that are counted in bytes.
	memoryResource, storeResource = "memory", "object_store_memory"
	// failuresFor is how long a lost node is shown, and failuresMax how many are.
	failuresFor, failuresMax = time.Hour, 20
)

func newStatus() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show a cluster's nodes, resources and waiting work",
		Long: `Show the nodes, the use of resources, and the work that waits for resources, in Ray's layout. On a
machine without a node of the cluster, the command asks the head, and needs the token.

  mobula ray status --address 10.0.0.1:6379`,
		Args: cobra.NoArgs,
	}
	address := cmd.Flags().String("address", "", "`host:port` of the head"+addressDefault)
	password := cmd.Flags().String("redis-password", "", "the cluster's `secret`, if there is no token")
	acceptLogFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		ctx, cancel := context.WithTimeout(cmd.Context(), callTimeout)
		defer cancel()
		c, err := raynode.Dial(ctx, *address, *password)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, c.Close()) }()
		nodes, err := c.Nodes(ctx, mobulav1.Scope_SCOPE_CLUSTER)
		if err != nil {
			return err
		}
		waiting, err := c.Waiting(ctx)
		if err != nil {
			return err
		}
		_, err = io.WriteString(cmd.OutOrStdout(), formatStatus(time.Now(), nodes, waiting))
		return err
	}
	return cmd
}

// formatStatus returns Ray's report. Scripts count the lines that contain "node_", so only the lines of live nodes may.
func formatStatus(now time.Time, nodes []*mobulav1.NodeInfo, waiting *mobulav1.GetWaitingResponse) string {
	var active, failures []string
	for _, n := range nodes {
		r := n.GetRecord()
		switch recent := now.Sub(time.Unix(0, r.GetEndedUnixNs())) < failuresFor; {
		case raynode.IsLive(n):
			active = append(active, fmt.Sprintf("1 node_%x", r.GetRef().GetNodeId()))
		case recent && r.GetCause().GetKind() != mobulav1.CauseKind_CAUSE_KIND_EXITED && len(failures) < failuresMax:
			failures = append(failures, fmt.Sprintf("%x: NodeTerminated (ip: %s)", r.GetRef().GetNodeId(),
				plain(raynode.Label(n, addressLabel))))
		}
	}
	rule := strings.Repeat("-", 63) + "\n"
	return "======== Autoscaler status: " + now.Format("2006-01-02 15:04:05.000000") +
		" ========\nNode status\n" + rule +
		section("Active", active, "no active nodes") +
		section("Pending", pendingLines(waiting.GetAutoscaler()), "no pending nodes") +
		section("Recent failures", failures, "no failures") +
		"\nResources\n" + rule + section("Total Usage", usageLines(nodes), "no resources") +
		"\n" + section("Pending Demands", demandLines(waiting.GetDemands()), "no resource demands") +
		autoscalerSection(now, waiting.GetAutoscaler(), rule)
}

// pendingLines returns a line such as "workers, 2 launching" for each group with nodes that are starting.
func pendingLines(s *mobulav1.AutoscalerStatus) (lines []string) {
	for _, g := range s.GetGroups() {
		if autoscaler.IsRunning(s) && g.GetStarting() > 0 {
			lines = append(lines, fmt.Sprintf("%s, %d launching", uncounted(g.GetName()), g.GetStarting()))
		}
	}
	return lines
}

// autoscalerSection says what the autoscaler is doing. It is empty if there is none.
func autoscalerSection(now time.Time, s *mobulav1.AutoscalerStatus, rule string) string {
	if s == nil {
		return ""
	}
	var text strings.Builder
	for _, line := range autoscaler.Describe(s, now) {
		fmt.Fprintf(&text, " %s: %s\n", line.Topic, uncounted(line.Text))
	}
	return "\nAutoscaler\n" + rule + text.String()
}

// uncounted makes a user's text plain, and keeps scripts from counting it as a node.
func uncounted(text string) string { return strings.ReplaceAll(plain(text), "node_", "node-") }

func section(title string, lines []string, none string) string {
	if len(lines) == 0 {
		lines = []string{"(" + none + ")"}
	}
	return title + ":\n " + strings.Join(lines, "\n ") + "\n"
}

// usageLines returns a line such as "0.0/2.0 CPU" for each resource that the live nodes have.
func usageLines(nodes []*mobulav1.NodeInfo) (lines []string) {
	used, total := make(map[string]int64), make(map[string]int64)
	for _, n := range nodes {
		if !raynode.IsLive(n) {
			continue
		}
		for _, r := range n.GetResources() {
			used[r.GetName()] += r.GetTotal() - r.GetFree()
			total[r.GetName()] += r.GetTotal()
		}
		used[storeResource] += int64(n.GetStore().GetObjectBytes())
		total[storeResource] += int64(n.GetStore().GetCapacityBytes())
	}
	for _, name := range slices.Sorted(maps.Keys(total)) {
		switch {
		case total[name] == 0 || strings.HasPrefix(name, "node:") || strings.HasPrefix(name, "accelerator_type:"):
			// Ray hides these too.
		case name == memoryResource || name == storeResource:
			lines = append(lines, fmt.Sprintf("%s/%s %s", formatBytes(used[name]), formatBytes(total[name]), name))
		default:
			lines = append(lines, fmt.Sprintf("%s/%s %s", formatUnits(used[name]),
				formatUnits(total[name]), plain(name)))
		}
	}
	return lines
}

// demandLines returns a line such as "{'CPU': 1.0}: 3+ pending tasks/actors" for each demand.
func demandLines(demands []*mobulav1.Demand) (lines []string) {
	for _, d := range demands {
		var needs []string
		for _, name := range slices.Sorted(maps.Keys(d.GetResources())) {
			units := d.GetResources()[name]
			amount := formatUnits(units)
			if name == memoryResource {
				amount = fmt.Sprintf("%d.0", units)
			}
			needs = append(needs, fmt.Sprintf("'%s': %s", plain(name), amount))
		}
		lines = append(lines, fmt.Sprintf("{%s}: %d+ pending tasks/actors", strings.Join(needs, ", "), d.GetCount()))
	}
	return lines
}

// formatUnits formats a quantity as Python formats a float.
func formatUnits(units int64) string {
	text := strconv.FormatFloat(float64(units)/unitsPerOne, 'f', -1, 64)
	if !strings.Contains(text, ".") {
		text += ".0"
	}
	return text
}

func formatBytes(n int64) string {
	for i, unit := range []string{"TiB", "GiB", "MiB", "KiB"} {
		if size := int64(1) << (40 - 10*i); n >= size {
			return fmt.Sprintf("%.2f%s", float64(n)/float64(size), unit)
		}
	}
	return fmt.Sprintf("%dB", n)
}

// plain replaces the characters of a user's text that would control a terminal.
func plain(text string) string {
	return strings.Map(func(r rune) rune {
		if strconv.IsPrint(r) {
			return r
		}
		return '?'
	}, text)
}

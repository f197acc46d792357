package service

import (
	"fmt"
	"maps"
	"slices"

	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
)

// Leftovers describes what the components of a node still have of any job. It is empty if nothing is left. Tests and
// the simulator call it, under the node's lock.
func Leftovers(c Components) []string {
	k := c.Kernel
	var left []string
	l := k.Sched.Ledger()
	for i := range l.Columns() {
		if col := resource.Column(i); l.Free(col) != l.Total(col) {
			left = append(left, fmt.Sprintf("of %s %d are free, not %d", l.Name(col), l.Free(col), l.Total(col)))
		}
	}
	counts := countRecords(c)
	for _, what := range slices.Sorted(maps.Keys(counts)) {
		if counts[what] != 0 {
			left = append(left, fmt.Sprintf("%d %s are left", counts[what], what))
		}
	}
	for o := range k.Dir.All() {
		sessions, internal := o.Holders()
		left = append(left, fmt.Sprintf("object %v is held by the sessions %v, and %d times by the node", o.ID,
			sessions, internal))
	}
	for a := range c.Execution.Actors.Values() {
		left = append(left, fmt.Sprintf("actor %s is %v", a, a.State()))
	}
	return left
}

// countRecords counts the records that belong to jobs, by the plural of their name.
func countRecords(c Components) map[string]int {
	k, store := c.Kernel, c.Kernel.Store.Stats()
	counts := map[string]int{
		"objects":        k.Dir.Len(),
		"jobs":           k.Jobs.Count(),
		"actors":         len(c.Execution.Actors.SortedIDs()),
		"workers":        len(c.Workers.Table.SortedIDs()),
		"stored objects": store.Objects,
		"segments":       store.Segments,

		"actors and calls with checkpoints": c.Checkpoints.Leftovers(),
	}
	for _, s := range k.Running.Slots() {
		if s.Task != nil {
			counts["handles"]++
		}
	}
	for p := range c.Execution.Groups.Values() {
		if !p.Removed || !p.Detached { // A removed detached group is kept for listings.
			counts["placement groups"]++
		}
	}
	for _, s := range k.Loop.AllSessions() {
		if !s.Job.IsNodeJob() {
			counts["sessions"]++
		}
	}
	return counts
}

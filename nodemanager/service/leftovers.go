package service

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mobula-dev/mobula/nodemanager/resource"
)

// Leftovers describes what a node still has of any job. It is empty if nothing is left. Only tests call it.
func (n *Node) Leftovers() string {
	n.loop.lock()
	defer n.loop.unlock()
	var left []string
	l := n.sched.Ledger()
	for i := range l.Columns() {
		if c := resource.Column(i); l.Free(c) != l.Total(c) {
			left = append(left, fmt.Sprintf("of %s %d are free, not %d", l.Name(c), l.Free(c), l.Total(c)))
		}
	}
	used := 0
	for _, s := range n.running.slots() {
		if s.task != nil {
			used++
		}
	}
	groups := 0
	for p := range n.groups.values() {
		if !p.removed || !p.detached { // A removed detached group is kept for listings.
			groups++
		}
	}
	sessions := 0
	for _, s := range n.loop.allSessions() {
		if !s.job.isNodeJob() {
			sessions++
		}
	}
	store := n.store.Stats()
	for _, c := range []struct {
		what  string
		count int
	}{
		{"objects", n.dir.Len()}, {"sessions", sessions}, {"jobs", len(slices.Collect(n.jobs.values()))},
		{"actors", len(n.actors.sortedIDs())},
		{"workers", len(n.workers.sortedIDs())}, {"handles", used}, {"stored objects", store.Objects},
		{"segments", store.Segments}, {"tracked values and downloads", n.locations.leftovers()},
		{"holds at lenders", n.lenders.leftovers()}, {"closed links with holds", n.keeper.leftovers()},
		{"renewals", n.renewer.leftovers()}, {"placement groups", groups}, {"routes", n.router.leftovers()},
		{"kept specs", n.specs.leftovers()},
	} {
		if c.count != 0 {
			left = append(left, fmt.Sprintf("%d %s are left", c.count, c.what))
		}
	}
	for o := range n.dir.All() {
		sessions, internal := o.Holders()
		left = append(left, fmt.Sprintf("object %v is held by the sessions %v, and %d times by the node", o.ID,
			sessions, internal))
	}
	for a := range n.actors.values() {
		left = append(left, fmt.Sprintf("actor %s is %v", a, a.State()))
	}
	return strings.Join(left, "; ")
}

func (lt *locationTracker) leftovers() int { return len(lt.byID) + len(lt.downloads) }

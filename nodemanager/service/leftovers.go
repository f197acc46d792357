package service

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mobula-dev/mobula/nodemanager/resource"
)

// Leftovers describes what a node still has of any job. It is empty if nothing is left. Only tests call it, and it is not a method, so that
// users' programs do not link it.
func Leftovers(n *Node) string {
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
	for _, p := range n.groups.byID {
		if !slices.Contains(n.groups.removedDetached, p) {
			groups++
		}
	}
	store := n.store.Stats()
	for _, c := range []struct {
		what  string
		count int
	}{
		{"objects", n.dir.Len()}, {"sessions", len(n.loop.sessions)}, {"jobs", len(n.jobs.byID)}, {"actors", len(n.actors.byID)},
		{"workers", len(n.workers.byID)}, {"handles", used}, {"stored objects", store.Objects}, {"segments", store.Segments},
		{"tracked values", len(n.locations.byID)}, {"downloads", len(n.locations.downloads)}, {"holds at lenders", len(n.remote.lenders)},
		{"placement groups", groups},
	} {
		if c.count != 0 {
			left = append(left, fmt.Sprintf("%d %s are left", c.count, c.what))
		}
	}
	for o := range n.dir.All() {
		sessions, internal := o.Holders()
		left = append(left, fmt.Sprintf("object %v is held by the sessions %v, and %d times by the node", o.ID, sessions, internal))
	}
	for _, a := range n.actors.byID {
		left = append(left, fmt.Sprintf("actor %s is %v", a, a.State()))
	}
	return strings.Join(left, "; ")
}

package execution

import (
	"fmt"
	"strings"
	"time"

	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

const (
	// orphanWarningDelay is how long an orphan must have been held, and other work must have waited, before the driver
	// is warned.
	orphanWarningDelay = 3 * time.Second
	// orphansNamed is how many orphans a warning or an explanation names.
	orphansNamed = 3
)

// warnOfBlockedWork warns the drivers whose work waits on this node for a resource that a held orphan has.
func (op *OrphanTable) warnOfBlockedWork() {
	for _, stats := range op.Sched.Stats().Classes {
		c := stats.Class
		j, ok := c.Job().Record.(*kernel.Job)
		if !ok || stats.Queued == 0 || c.UnservedFor(op.Loop.Now()) < int64(orphanWarningDelay) {
			continue
		}
		if blockers := op.Blockers(c); blockers != "" {
			op.jobs.WarnOnce(
				j,
				fmt.Sprintf("%s waits for resources that orphans use: %s.", kernel.ClassName(c), blockers),
				"An orphan is work whose creator has died. It keeps running while it is held. "+
					"Drop its handle or ref, or kill or cancel it.",
			)
		}
	}
}

// Blockers names the held orphans that use a resource which a class needs, and their holders. It returns "" if there
// are none.
func (op *OrphanTable) Blockers(c *scheduler.Class) string {
	var named []string
	for _, t := range op.batch() {
		m, a := t.Mark(), t.Target()
		started := t.Executor() != nil || a != nil && a.Executor() != nil
		if !started || m.Holder == "" || op.Loop.Now()-m.Since < int64(orphanWarningDelay) || t.Template.Class == nil ||
			t.Template.Group != nil ||
			!shareResource(c.Spec().Shape, t.Template.Class.Spec().Shape) {
			continue
		}
		name := fmt.Sprintf("task %s (%v)", t.Template.Name, t.ID())
		if a != nil {
			name = "actor " + a.String()
		}
		if named = append(named, name+" is held by "+m.Holder); len(named) == orphansNamed {
			break
		}
	}
	return strings.Join(named, "; ")
}

// shareResource reports whether two demands have a resource in common.
func shareResource(a, b *resource.Shape) bool {
	for i := range a.Len() {
		for k := range b.Len() {
			wanted, _ := a.At(i)
			if used, _ := b.At(k); used == wanted {
				return true
			}
		}
	}
	return false
}

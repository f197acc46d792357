package service

import (
	"fmt"
	"strings"
	"time"

	"github.com/mobula-dev/mobula/nodemanager/resource"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

const (
	// orphanWarningDelay is how long an orphan must have been held, and other work must have waited, before the driver
	// is warned.
	orphanWarningDelay = 3 * time.Second
	// orphansNamed is how many orphans a warning or an explanation names.
	orphansNamed = 3
)

// warnOfBlockedWork warns the drivers whose work waits on this node for a resource that a held orphan has.
func (op *orphanage) warnOfBlockedWork() {
	for _, stats := range op.sched.Stats().Classes {
		c := stats.Class
		j, ok := c.Job().Record.(*job)
		if !ok || stats.Queued == 0 || c.UnservedFor(op.loop.now()) < int64(orphanWarningDelay) {
			continue
		}
		if blockers := op.blockers(c); blockers != "" {
			op.jobs.warnOnce(j, fmt.Sprintf("%s waits for resources that orphans use: %s.", className(c), blockers),
				"An orphan is work whose creator has died. It keeps running while it is held. "+
					"Drop its handle or ref, or kill or cancel it.")
		}
	}
}

// blockers names the held orphans that use a resource which a class needs, and their holders. It returns "" if there
// are none.
func (op *orphanage) blockers(c *scheduler.Class) string {
	var named []string
	for _, t := range op.batch() {
		m, a := t.mark(), t.actor()
		started := t.Executor() != nil || a != nil && a.Executor() != nil
		if !started || m.holder == "" || op.loop.now()-m.since < int64(orphanWarningDelay) || t.tmpl.class == nil ||
			t.tmpl.group != nil ||
			!shareResource(c.Spec().Shape, t.tmpl.class.Spec().Shape) {
			continue
		}
		name := fmt.Sprintf("task %s (%v)", t.tmpl.name, t.id())
		if a != nil {
			name = "actor " + a.String()
		}
		if named = append(named, name+" is held by "+m.holder); len(named) == orphansNamed {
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

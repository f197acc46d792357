package objectstore

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mobula-dev/mobula/internal/id"
)

// Reason is the reason why a request was refused.
type Reason uint8

const (
	// TooLarge: the object can never fit, however much is freed.
	TooLarge Reason = iota + 1
	// TimedOut: nothing was freed in time.
	TimedOut
	// QueueFull: too many requests of the job are waiting.
	QueueFull
	// Stuck: no running work could free space, so the request would wait forever.
	Stuck
)

// holdersMax bounds the length of each list in a FullError.
const holdersMax = 5

// FullError reports a refused request, and lists the largest users of the store.
type FullError struct {
	// Reason is the reason for the refusal.
	Reason Reason
	// Requested is the size of the object.
	Requested uint64
	// CallSite is the source location that made the request.
	CallSite string
	// Capacity is the store's capacity, Used is the accounted size of all segments, and Objects is the size of the
	// objects in them.
	Capacity, Used, Objects uint64
	// Jobs, Sessions and Largest list the largest users and objects, in descending order.
	Jobs     []JobUse
	Sessions []SessionUse
	Largest  []ObjectInfo
	// CallSites lists the source locations that have created the most bytes, in descending order.
	CallSites []CallSiteUse
	// Disk is the size of the spilled objects. DiskErr is the reason why no more can be spilled, or nil.
	Disk    uint64
	DiskErr *DiskError
}

// CallSiteUse sums up the objects that one source location has created.
type CallSiteUse struct {
	// CallSite is the source location. Name is the function that produced the objects, or empty for puts.
	CallSite, Name string
	// Objects is the number of objects, and Bytes is their total size.
	Objects int
	Bytes   uint64
}

// JobUse is the memory that a job occupies.
type JobUse struct {
	Job id.Job
	// SegmentBytes is the accounted size of the job's segments, and ObjectBytes is the size of the objects in them.
	SegmentBytes, ObjectBytes uint64
}

// SessionUse is the memory that is attributed to a session.
type SessionUse struct {
	Session Session
	Job     id.Job
	// SegmentBytes is the length of the segments that the session writes, and FreeBytes is their unused part. HeldBytes
	// is the size of the objects that were created for the session, and PinnedBytes is the size of those that it reads.
	SegmentBytes, FreeBytes, HeldBytes, PinnedBytes uint64
}

// Error implements error.
func (e *FullError) Error() string {
	var b strings.Builder
	switch e.Reason {
	case TooLarge:
		fmt.Fprintf(&b, "object of %s can never fit into the object store", size(e.Requested))
	case TimedOut:
		fmt.Fprintf(&b, "object store had no room for an object of %s in time", size(e.Requested))
	case QueueFull:
		fmt.Fprintf(&b, "too many requests wait for room in the object store; refused one for %s", size(e.Requested))
	case Stuck:
		fmt.Fprintf(&b, "object store has no room for an object of %s, "+
			"and no running task can free any: it is full of values that are still referenced", size(e.Requested))
	default:
		fmt.Fprintf(&b, "object store refused an object of %s for reason %d", size(e.Requested), e.Reason)
	}
	if e.CallSite != "" {
		fmt.Fprintf(&b, " from %s", e.CallSite)
	}
	fmt.Fprintf(&b, " (capacity %s, segments %s, objects in them %s)", size(e.Capacity), size(e.Used), size(e.Objects))
	if e.DiskErr != nil {
		fmt.Fprintf(&b, "; %s is spilled to disk, and no more can be spilled: %v", size(e.Disk), e.DiskErr)
	}
	for _, j := range e.Jobs {
		fmt.Fprintf(&b, "\n  job %v: objects of %s in segments of %s", j.Job, size(j.ObjectBytes), size(j.SegmentBytes))
	}
	for _, c := range e.Sessions {
		fmt.Fprintf(&b, "\n  session %d: holds %s, reads %s, writes segments of %s with %s free",
			c.Session, size(c.HeldBytes), size(c.PinnedBytes), size(c.SegmentBytes), size(c.FreeBytes))
	}
	for _, p := range e.CallSites {
		fmt.Fprintf(&b, "\n  %s at %s: %d objects of %s together", cmp.Or(p.Name, "put"),
			cmp.Or(p.CallSite, "an unknown place"), p.Objects, size(p.Bytes))
	}
	for i := range e.Largest {
		o := &e.Largest[i]
		fmt.Fprintf(&b, "\n  object %v: %s, made by %s at %s for session %d, read by %d",
			o.ID, size(o.Block.Size), cmp.Or(o.Name, "put"), cmp.Or(o.CallSite, "unknown place"), o.Holder, o.Pins)
	}
	return b.String()
}

// size formats a number of bytes for a message.
func size(n uint64) string {
	if n < 1<<10 {
		return fmt.Sprintf("%d B", n)
	}
	units := "KMGTPE"
	v, i := float64(n)/(1<<10), 0
	for v >= 1<<10 && i < len(units)-1 {
		v, i = v/(1<<10), i+1
	}
	return fmt.Sprintf("%.1f %ciB", v, units[i])
}

func (s *Store) fullError(wt *waiter, why Reason) *FullError {
	e := &FullError{
		Reason:    why,
		Requested: wt.Bytes,
		CallSite:  wt.CallSite,
		Capacity:  s.cfg.CapacityBytes,
		Used:      s.used,
		Objects:   s.totals.objectBytes,
		Disk:      s.totals.diskBytes,
		DiskErr:   cmp.Or(wt.diskErr, s.diskErr),
	}
	jobs := slices.SortedFunc(maps.Values(s.jobs), func(a, b *job) int {
		return cmp.Or(cmp.Compare(b.segmentBytes, a.segmentBytes), bytes.Compare(a.id[:], b.id[:]))
	})
	for _, j := range jobs[:min(holdersMax, len(jobs))] {
		if j.segments > 0 {
			e.Jobs = append(e.Jobs, JobUse{Job: j.id, SegmentBytes: j.segmentBytes, ObjectBytes: j.objectBytes})
		}
	}
	for _, c := range s.largest(holdersMax) {
		e.Sessions = append(e.Sessions, c.use())
	}
	e.Largest, e.CallSites = s.largestObjects(holdersMax), s.largestCallSites(holdersMax)
	return e
}

// largestCallSites visits every object once, and returns the n call sites that have created the most bytes.
func (s *Store) largestCallSites(n int) []CallSiteUse {
	type place struct{ callSite, name string }
	uses := make(map[place]*CallSiteUse)
	for _, o := range s.objects {
		at := place{o.meta.CallSite, o.meta.Name}
		u := uses[at]
		if u == nil {
			u = &CallSiteUse{CallSite: at.callSite, Name: at.name}
			uses[at] = u
		}
		u.Objects++
		u.Bytes += o.block.Size
	}
	all := slices.SortedFunc(maps.Values(uses), func(a, b *CallSiteUse) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.CallSite, b.CallSite), cmp.Compare(a.Name, b.Name))
	})
	top := make([]CallSiteUse, min(n, len(all)))
	for i := range top {
		top[i] = *all[i]
	}
	return top
}

func (c *session) use() SessionUse {
	return SessionUse{
		Session: c.id, Job: c.job.id, SegmentBytes: c.segmentBytes, FreeBytes: c.segmentBytes - c.liveBytes,
		HeldBytes: c.heldBytes, PinnedBytes: c.pinnedBytes,
	}
}

// largestObjects visits every object once, and returns the n largest. It costs a few hundred nanoseconds per object,
// and runs only when a request is refused.
func (s *Store) largestObjects(n int) []ObjectInfo {
	larger := func(a, b *object) int {
		return cmp.Or(cmp.Compare(b.block.Size, a.block.Size), bytes.Compare(a.id[:], b.id[:]))
	}
	var top []*object
	for _, o := range s.objects {
		if len(top) == n && larger(o, top[n-1]) > 0 {
			continue
		}
		i, _ := slices.BinarySearchFunc(top, o, larger)
		top = slices.Insert(top, i, o)
		top = top[:min(n, len(top))]
	}
	infos := make([]ObjectInfo, len(top))
	for i, o := range top {
		infos[i] = o.info()
	}
	return infos
}

package service

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/stateapi"
)

// inspector implements stateapi.InspectSource: it sums the node's objects, and finds the workers whose logs or stacks a
// request wants. Like lister, it changes nothing, and its exported methods take the node's lock themselves.
type inspector struct {
	*shared
	loop    *eventLoop
	running *runningTasks
	workers *workerTable
	actors  *actorTable
	remote  *remoteObjects
	lister  *lister
}

// memorySums are the groups of a scan of objects.
type memorySums struct {
	total   mobulav1.MemoryGroup
	sites   map[siteKey]*mobulav1.MemoryGroup
	holders map[holderKey]*mobulav1.MemoryGroup
}

// siteKey identifies a call site. borrowed is true for the values that this node stores for their owners.
type siteKey struct {
	job            *job
	site, function string
	borrowed       bool
}

// holderKey identifies a holder of a job's objects. The session is nil for the node itself.
type holderKey struct {
	job     *job
	session *session
}

// Memory implements stateapi.InspectSource.
func (in *inspector) Memory(ctx context.Context, jobID []byte) (*mobulav1.SummarizeMemoryResponse, error) {
	sums := &memorySums{
		sites: make(map[siteKey]*mobulav1.MemoryGroup), holders: make(map[holderKey]*mobulav1.MemoryGroup),
	}
	err := scan(ctx, in.loop, in.dir.All(), scanPiece, func(o *ownership.Object) {
		if j := jobOf(o); j != nil && o.Value() != nil && (len(jobID) == 0 || bytes.Equal(jobID, j.id[:])) {
			in.addObject(sums, j, o)
		}
	}, nil)
	return &mobulav1.SummarizeMemoryResponse{
		Total:     &sums.total,
		CallSites: slices.Collect(maps.Values(sums.sites)),
		Holders:   slices.Collect(maps.Values(sums.holders)),
	}, err
}

// addObject adds an object that has a value. Its owner counts its size, and the node with its primary copy counts what
// is spilled and pinned.
func (in *inspector) addObject(sums *memorySums, j *job, o *ownership.Object) {
	v, key := o.Value(), siteKey{job: j, borrowed: ownedByPeer(o)}
	var disk, pinned uint64
	if v.Stored && in.remote.get(o.ID) == nil {
		stored, _ := in.store.Lookup(o.ID) // A value that is not in the store is neither spilled nor pinned.
		if stored.File {
			disk = v.Size
		}
		if stored.Pins > 0 {
			pinned = v.Size
		}
	}
	if key.borrowed && disk+pinned == 0 {
		return
	}
	key.site, key.function = originOf(o)
	site := sums.sites[key]
	if site == nil {
		site = &mobulav1.MemoryGroup{JobId: j.id[:], CallSite: key.site, Function: key.function}
		sums.sites[key] = site
	}
	for _, g := range []*mobulav1.MemoryGroup{&sums.total, site} {
		g.DiskBytes, g.PinnedBytes = g.DiskBytes+disk, g.PinnedBytes+pinned
	}
	if key.borrowed {
		return
	}
	countValue(&sums.total, v)
	countValue(site, v)
	sessions, internal := o.Holders()
	for _, sid := range sessions {
		if s := in.loop.session(sid); s != nil {
			countValue(in.holder(sums, holderKey{j, s}), v)
		} else {
			internal++ // The session is the node's own, or is being closed.
		}
	}
	if internal > 0 {
		countValue(in.holder(sums, holderKey{job: j}), v)
	}
}

// originOf returns where an object was submitted or put, and the function that returns it.
func originOf(o *ownership.Object) (site, function string) {
	switch m := o.Producer.(type) {
	case *task:
		return m.from.callSite(m.first.CallSite), m.tmpl.name
	case *item:
		return m.task.from.callSite(o.CallSite), m.task.tmpl.name
	case *put:
		return m.from.callSite(o.CallSite), ""
	default:
		return "", ""
	}
}

func countValue(g *mobulav1.MemoryGroup, v *ownership.Value) {
	g.Objects++
	if g.SizeBytes += v.Size; v.Stored {
		g.StoredBytes += v.Size
	}
}

// holder returns the group of a holder, which it creates if necessary.
func (in *inspector) holder(sums *memorySums, key holderKey) *mobulav1.MemoryGroup {
	if g := sums.holders[key]; g != nil {
		return g
	}
	g := &mobulav1.MemoryGroup{JobId: key.job.id[:], NodeId: in.id[:], Holder: "node"}
	switch s := key.session; {
	case s == nil:
	case s.link != nil:
		g.Holder, g.NodeId = "peer", bytes.Clone(s.link.node[:])
	case s.worker == nil:
		g.Holder, g.Pid, g.Function = "driver", s.pid, s.job.program
	default:
		g.Holder, g.Pid, g.WorkerId, g.Function = "worker", s.pid, s.worker.id[:], s.job.program
		if actors := s.worker.Actors(); len(actors) == 1 {
			g.Function = actorOf(actors[0]).tmpl.name
		}
	}
	sums.holders[key] = g
	return g
}

// ActorWorkers implements stateapi.InspectSource.
func (in *inspector) ActorWorkers(aid id.Actor) map[id.Worker]int64 {
	in.loop.lock()
	defer in.loop.unlock()
	found := make(map[id.Worker]int64)
	if w, _ := in.lister.workerOfActor(aid); w != nil { // The error says that the actor is not on this node.
		found[w.id] = w.hosting(in.shared, aid).since // Its constructor may still run, or may have failed.
	}
	for e := range in.lister.allWorkers() {
		if e.worker.hosted.actor == aid {
			found[e.worker.id] = e.worker.hosted.since
		}
	}
	return found
}

// hostedActor says from when a worker's output belongs to an actor.
type hostedActor struct {
	actor id.Actor
	since int64 // Unix time in nanoseconds; 0 if the worker is shared, so that all its output may be the actor's
}

// hosting describes the actor whose constructor is the worker's latest task. The worker may have run other tasks before
// it.
func (w *worker) hosting(sh *shared, aid id.Actor) hostedActor {
	if !w.isolated {
		return hostedActor{actor: aid}
	}
	return hostedActor{aid, time.Now().UnixNano() - (sh.clock() - w.lastDispatch)}
}

// How well a worker fits a request for stacks.
const (
	fitIdle = iota
	fitBusy
	fitRunning // It has a task that passes the filters.
)

// SampleTargets implements stateapi.InspectSource. A profile also gets the idle workers of the selected jobs, because
// they may get tasks.
func (in *inspector) SampleTargets(r *mobulav1.SampleStacksRequest) []stateapi.SampleTarget {
	in.loop.lock()
	defer in.loop.unlock()
	fit := make(map[*worker]int)
	for _, slot := range in.running.slots() {
		if t := slot.task; t != nil && t.worker() != nil && passes(r.GetTaskId(), t.idBytes()) &&
			strings.Contains(t.tmpl.name, r.GetFunction()) {
			fit[t.worker()] = fitRunning
		}
	}
	var host *worker
	if aid, err := id.FromBytes[id.Actor](r.GetActorId()); err == nil && in.actors.get(aid) != nil &&
		in.actors.get(aid).State() != lifecycle.Dead {
		host, _ = in.lister.workerOfActor(aid) // The error says that the actor is not on this node.
	}
	var found []*worker
	for _, w := range in.workers.all() {
		if len(w.Actors()) > 0 {
			fit[w] = max(fit[w], fitBusy)
		}
		if w.session != nil && passes(r.GetWorkerId(), w.id[:]) && passes(r.GetJobId(), w.job.id[:]) &&
			(len(r.GetActorId()) == 0 || w == host) &&
			fit[w] >= neededFit(r, w.job) {
			found = append(found, w)
		}
	}
	slices.SortFunc(found, func(a, b *worker) int { return cmp.Or(fit[b]-fit[a], cmp.Compare(a.pid(), b.pid())) })
	targets := make([]stateapi.SampleTarget, len(found))
	for i, w := range found {
		targets[i] = stateapi.SampleTarget{Worker: w.id, PID: w.pid(), Language: w.language}
	}
	return targets
}

// neededFit returns how well a worker of a job must fit a request to be sampled.
func neededFit(r *mobulav1.SampleStacksRequest, j *job) int {
	profile := r.GetDurationMs() > 0 || r.GetPprof() != mobulav1.PprofKind_PPROF_KIND_UNSPECIFIED
	switch {
	case len(r.GetTaskId()) > 0 || r.GetFunction() != "" && (!profile || !callsFunction(j, r.GetFunction())):
		return fitRunning
	case profile || len(r.GetWorkerId()) > 0:
		return fitIdle
	default:
		return fitBusy
	}
}

// callsFunction reports whether a job has a function whose name contains a text.
func callsFunction(j *job, text string) bool {
	for _, t := range j.templates.byNumber {
		if strings.Contains(t.name, text) {
			return true
		}
	}
	return false
}

// passes reports whether an id passes a filter. An empty filter passes every id.
func passes(filter, id []byte) bool { return len(filter) == 0 || bytes.Equal(filter, id) }

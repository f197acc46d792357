package view

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
)

// Inspector implements stateapi.InspectSource: it sums the node's objects, and finds the workers whose logs or stacks a
// request wants. Like [Lister], it changes nothing, and its exported methods take the node's lock themselves.
type Inspector struct {
	*kernel.Shared
	running *kernel.RunningTasks
	workers *workers.Table
	actors  *execution.ActorTable
	lister  *Lister
}

// memorySums are the groups of a scan of objects.
type memorySums struct {
	total   mobulav1.MemoryGroup
	sites   map[siteKey]*mobulav1.MemoryGroup
	holders map[holderKey]*mobulav1.MemoryGroup
}

// siteKey identifies a call site. borrowed is true for the values that this node stores for their owners.
type siteKey struct {
	job            *kernel.Job
	site, function string
	borrowed       bool
}

// holderKey identifies a holder of a job's objects. The session is nil for the node itself.
type holderKey struct {
	job     *kernel.Job
	session *kernel.Session
}

// Memory implements stateapi.InspectSource.
func (in *Inspector) Memory(ctx context.Context, jobID []byte) (*mobulav1.SummarizeMemoryResponse, error) {
	sums := &memorySums{
		sites: make(map[siteKey]*mobulav1.MemoryGroup), holders: make(map[holderKey]*mobulav1.MemoryGroup),
	}
	err := kernel.Scan(ctx, in.Loop, in.Dir.All(), kernel.ScanPiece, func(o *ownership.Object) {
		if j := kernel.JobOf(o); j != nil && o.Value() != nil && (len(jobID) == 0 || bytes.Equal(jobID, j.ID[:])) {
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
func (in *Inspector) addObject(sums *memorySums, j *kernel.Job, o *ownership.Object) {
	v, key := o.Value(), siteKey{job: j, borrowed: ownedByPeer(in.Shared, o)}
	var disk, pinned uint64
	if v.Stored && in.IsLocal(o.ID) {
		stored, _ := in.Store.Lookup(o.ID) // A value that is not in the store is neither spilled nor pinned.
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
		site = &mobulav1.MemoryGroup{JobId: j.ID[:], CallSite: key.site, Function: key.function}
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
		if s := in.Loop.Session(sid); s != nil {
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
	case *kernel.Task:
		return m.From.CallSite(m.First.CallSite), m.Template.Name
	case *kernel.Item:
		return m.Task.From.CallSite(o.CallSite), m.Task.Template.Name
	case *kernel.Put:
		return m.From.CallSite(o.CallSite), ""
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
func (in *Inspector) holder(sums *memorySums, key holderKey) *mobulav1.MemoryGroup {
	if g := sums.holders[key]; g != nil {
		return g
	}
	g := &mobulav1.MemoryGroup{JobId: key.job.ID[:], NodeId: in.ID[:], Holder: "node"}
	switch s := key.session; {
	case s == nil:
	case s.Link != nil:
		g.Holder, g.NodeId = "peer", bytes.Clone(s.Link.Node[:])
	case s.Worker == nil:
		g.Holder, g.Pid, g.Function = "driver", s.PID, s.Job.Program
	default:
		g.Holder, g.Pid, g.WorkerId, g.Function = "worker", s.PID, s.Worker.ID[:], s.Job.Program
		if actors := s.Worker.Actors(); len(actors) == 1 {
			g.Function = kernel.ActorOf(actors[0]).Template.Name
		}
	}
	sums.holders[key] = g
	return g
}

// ActorWorkers implements stateapi.InspectSource.
func (in *Inspector) ActorWorkers(aid id.Actor) map[id.Worker]int64 {
	in.Loop.Lock()
	defer in.Loop.Unlock()
	found := make(map[id.Worker]int64)
	if w, _ := in.lister.workerOfActor(aid); w != nil { // The error says that the actor is not on this node.
		found[w.ID] = w.Hosting(in.Shared, aid).Since // Its constructor may still run, or may have failed.
	}
	for e := range in.lister.allWorkers() {
		if e.Worker.Hosted.Actor == aid {
			found[e.Worker.ID] = e.Worker.Hosted.Since
		}
	}
	return found
}

// How well a worker fits a request for stacks.
const (
	fitIdle = iota
	fitBusy
	fitRunning // It has a task that passes the filters.
)

// SampleTargets implements stateapi.InspectSource. A profile also gets the idle workers of the selected jobs, because
// they may get tasks.
func (in *Inspector) SampleTargets(r *mobulav1.SampleStacksRequest) []stateapi.SampleTarget {
	in.Loop.Lock()
	defer in.Loop.Unlock()
	fit := make(map[*kernel.Worker]int)
	for _, slot := range in.running.Slots() {
		if t := slot.Task; t != nil && t.Worker() != nil && passes(r.GetTaskId(), t.IDBytes()) &&
			strings.Contains(t.Template.Name, r.GetFunction()) {
			fit[t.Worker()] = fitRunning
		}
	}
	var host *kernel.Worker
	if aid, err := id.FromBytes[id.Actor](r.GetActorId()); err == nil && in.actors.Get(aid) != nil &&
		in.actors.Get(aid).State() != lifecycle.Dead {
		host, _ = in.lister.workerOfActor(aid) // The error says that the actor is not on this node.
	}
	var found []*kernel.Worker
	for _, w := range in.workers.All() {
		if len(w.Actors()) > 0 {
			fit[w] = max(fit[w], fitBusy)
		}
		if w.Session != nil && passes(r.GetWorkerId(), w.ID[:]) && passes(r.GetJobId(), w.Job.ID[:]) &&
			(len(r.GetActorId()) == 0 || w == host) &&
			fit[w] >= neededFit(r, w.Job) {
			found = append(found, w)
		}
	}
	slices.SortFunc(found, func(a, b *kernel.Worker) int {
		return cmp.Or(fit[b]-fit[a], cmp.Compare(a.PID(), b.PID()))
	})
	targets := make([]stateapi.SampleTarget, len(found))
	for i, w := range found {
		targets[i] = stateapi.SampleTarget{Worker: w.ID, PID: w.PID(), Language: w.Language}
	}
	return targets
}

// neededFit returns how well a worker of a job must fit a request to be sampled.
func neededFit(r *mobulav1.SampleStacksRequest, j *kernel.Job) int {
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
func callsFunction(j *kernel.Job, text string) bool {
	for _, t := range j.Templates.ByNumber {
		if strings.Contains(t.Name, text) {
			return true
		}
	}
	return false
}

// passes reports whether an id passes a filter. An empty filter passes every id.
func passes(filter, value []byte) bool { return len(filter) == 0 || bytes.Equal(filter, value) }

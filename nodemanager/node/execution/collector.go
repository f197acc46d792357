package execution

import (
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

const (
	// collectorTick is how often the collector looks for waiting work while the node knows any actor.
	collectorTick = 100 * time.Millisecond
	// collectorPauseMax is the most ticks between two requests. The pause doubles while work keeps waiting, because its
	// cause is then usually not a dropped actor.
	collectorPauseMax = 32
)

// HandleCollector frees the resources of actors that a Go or TypeScript program has dropped. Such a program releases a
// handle only when its garbage collector runs, and an idle program may not collect for minutes. So while work waits,
// the node asks the Go and TypeScript processes that may hold the handles of such actors to collect.
//
// Only the goroutine of Run uses the fields that are not components.
type HandleCollector struct {
	*kernel.Shared
	actors *ActorTable
	groups *GroupTable

	reclaimer *Reclaimer // runs on the same ticks

	waited int // ticks for which work has waited since the last request
	pause  int // ticks between the last request and the next
}

// Run runs until the node closes. The caller must not hold the lock.
func (hc *HandleCollector) Run() {
	var tick <-chan time.Time // nil while there are no actors
	for {
		select {
		case <-hc.Ctx.Done():
			return
		case <-hc.actors.creations():
			hc.pause = 0 // A new actor often replaces a dropped one.
			if tick == nil {
				tick = time.After(collectorTick)
			}
		case <-tick:
			tick = nil
			hc.Loop.Locked(func() {
				hc.check()
				if hc.reclaimer.check(); !hc.actors.empty() {
					tick = time.After(collectorTick)
				}
			})
		}
	}
}

// check sends the requests if they are due.
func (hc *HandleCollector) check() {
	if !hc.workWaits() {
		hc.waited, hc.pause = 0, 0
		return
	}
	if hc.waited++; hc.waited < max(2, hc.pause) {
		return
	}
	hc.waited, hc.pause = 0, min(max(2, 2*hc.pause), collectorPauseMax)
	jobs := make(map[*kernel.Job]bool)
	var handles []*ownership.Object
	for a := range hc.actors.Values() {
		if a.State() == lifecycle.Alive && !a.Retained && reservesResources(a.Template) {
			// A job of any language can pass a handle to a Go or TypeScript worker.
			jobs[a.Job], handles = kernel.DropsRefsLate(a.Job.Language), append(handles, a.Handle)
		}
	}
	kernel.CollectRequest{
		Awaited: handles, Also: func(s *kernel.Session) bool { return jobs[s.Job] }, ForHandles: true,
	}.Send(hc.Loop)
}

// workWaits reports whether a task, an actor or a placement group is queued.
func (hc *HandleCollector) workWaits() bool {
	if slices.ContainsFunc(hc.Sched.Stats().Classes, func(c scheduler.ClassStats) bool { return c.Queued > 0 }) {
		return true
	}
	for p := range hc.groups.Values() {
		if p.Info.GetState() == mobulav1.PlacementGroupInfo_STATE_PENDING {
			return true
		}
	}
	return false
}

// reservesResources reports whether the actors of a template hold resources while they live.
func reservesResources(t *kernel.Template) bool {
	o := t.Options
	return o.GetNumCpus() > 0 || o.GetNumGpus() > 0 || o.GetMemory() > 0 || len(o.GetResources()) > 0
}

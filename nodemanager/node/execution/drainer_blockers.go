package execution

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// blockingActorsMax is how many blocking actors are listed by name.
const blockingActorsMax = 5

// drainBlockers is what keeps a draining node from leaving.
type drainBlockers struct {
	drivers   int
	actors    []string // the actors that cannot move, each with the reason
	movable   int      // the actors that restart elsewhere, and so block only with their calls
	calls     int      // the unfinished calls of those
	forwarded int      // the other unfinished tasks that peers have sent
	own       int      // the other unfinished tasks that this node has submitted
	unsent    int      // the answers to peers that are postponed
	values    neededValues

	checkpoints int // the checkpoints that would be lost with this node, and are about to be committed or copied
}

// neededValues describes the large values that peers have not pulled yet.
type neededValues struct {
	count int
	size  uint64
	by    map[string]bool // the names of those peers
}

// blockingPeersMax is how many of those peers are named.
const blockingPeersMax = 3

// mayPauseCalls reports whether all that is left may be the work of restartable actors. Their calls submit tasks and
// return values all the time, so these end only if the calls are paused.
func (b *drainBlockers) mayPauseCalls() bool {
	return b.drivers+len(b.actors)+b.forwarded == 0 && (b.movable > 0 || b.unfinished() == 0)
}

// unfinished counts the work that may be that of restartable actors.
func (b *drainBlockers) unfinished() int {
	return b.calls + b.own + b.unsent + b.values.count + b.checkpoints
}

// describe lists the blockers for people.
func (b *drainBlockers) describe() (lines []string) {
	add := func(count int, one, many string) {
		if count > 0 {
			lines = append(lines, plural(count, one, many))
		}
	}
	add(b.forwarded+b.own, "task", "tasks")
	add(b.unsent, "result that another node has not read", "results that other nodes have not read")
	add(b.drivers, "connected driver", "connected drivers")
	if add(b.values.count, "value that another node needs", "values that other nodes need"); b.values.count > 0 {
		peers := slices.Sorted(maps.Keys(b.values.by))
		if len(peers) > blockingPeersMax {
			peers = append(peers[:blockingPeersMax], "and more")
		}
		lines[len(lines)-1] += fmt.Sprintf(", %d bytes, not yet pulled by %s", b.values.size, strings.Join(peers, ", "))
	}
	lines = append(lines, slices.Sorted(slices.Values(b.actors))[:min(len(b.actors), blockingActorsMax)]...)
	add(len(b.actors)-blockingActorsMax, "more actor", "more actors")
	add(b.checkpoints, "checkpoint or program that is still being copied",
		"checkpoints or programs that are still being copied")
	add(b.calls, "actor call", "actor calls")
	return lines
}

// findBlockers returns the blockers, given the large values that peers need.
func (dn *Drainer) findBlockers(values neededValues) *drainBlockers {
	b := &drainBlockers{
		drivers: CountDrivers(dn.Loop), values: values, checkpoints: dn.Cluster.Checkpoints.LastCopies(),
	}
	for _, j := range dn.jobs.All() {
		b.addTasks(j)
	}
	for _, aid := range dn.actors.SortedIDs() {
		switch a := dn.actors.Get(aid); {
		case a.ID != aid || a.Remote() || a.State() == lifecycle.Dead || a.Alias.Target != nil:
		case a.State() == lifecycle.Alive && !a.TakesPeerCalls() && !a.Creation.ForwardedHere() && !a.Detached():
			// Its host becomes its owner.
		default:
			if why := dn.whyUnmovable(a); why != "" {
				b.actors = append(b.actors, "actor "+a.String()+", which cannot be restarted on another node"+why)
			} else {
				b.addMovable(a)
			}
		}
	}
	for _, s := range dn.Loop.AllSessions() {
		if s.Link != nil {
			b.unsent += objects.CountPostponed(s)
		}
	}
	return b
}

// addTasks counts all unfinished tasks of a job.
func (b *drainBlockers) addTasks(j *kernel.Job) {
	b.forwarded += j.Budget.ForwardedHere
	b.own += j.Budget.Tasks - j.Budget.ForwardedHere
}

// addMovable counts the unfinished tasks of a restartable actor as its calls. An actor that pauses between two
// restarts may never start on this node, so neither its constructor nor its calls keep the node.
func (b *drainBlockers) addMovable(a *kernel.Actor) {
	if b.movable++; a.Checkpoint.Safety() == kernel.CheckpointPending {
		b.checkpoints++
	}
	pauses := a.PausesBeforeRestart()
	if pauses {
		b.removeTask(a.CreationTask())
	}
	for call := range a.Calls() {
		if b.removeTask(call); !pauses {
			b.calls++
		}
	}
}

// removeTask takes back the count of addTasks for one task.
func (b *drainBlockers) removeTask(t *lifecycle.Task) {
	if kernel.TaskBehind(t).ForwardedHere() {
		b.forwarded--
	} else {
		b.own--
	}
}

// whyUnmovable returns a clause that says why a live actor would be lost with this node, or "" if it would not.
func (dn *Drainer) whyUnmovable(a *kernel.Actor) string {
	switch {
	case !a.Movable():
		return " because it has no max_restarts"
	case a.Creation.ForwardedHere() && a.Creation.From.Link.Session != nil:
		return ""
	case a.Checkpoint.Safety() == kernel.CheckpointRefused:
		return " because only this node has its checkpoint"
	case a.Spec.Stored:
		return ""
	case a.Creation.ForwardedHere():
		return " while its owner is out of reach"
	case a.Detached():
		return " because the control plane does not have its code and arguments"
	case a.Job.DriverLink == nil && !a.OutlivesDriver():
		return " because its program has run on this node"
	case isHeldOnlyByProcesses(a, dn.Loop), dn.Cluster.Actors.RecordHandle(a):
		return ""
	default:
		return " because it has no committed record"
	}
}

// isHeldOnlyByProcesses reports whether only the processes of this node have an actor's handle. They then leave with
// it. An actor among them creates it again when it restarts.
func isHeldOnlyByProcesses(a *kernel.Actor, loop *kernel.Loop) bool {
	holders, internal := a.Handle.Holders()
	return internal <= a.Waiting()+len(a.InFlight()) &&
		!slices.ContainsFunc(holders, func(h ownership.Session) bool {
			s := loop.Session(h)
			return s == nil || s.Worker == nil
		})
}

// oldestWork returns when the oldest unfinished task or call was submitted to this node.
func (dn *Drainer) oldestWork() (submitted int64, exists bool) {
	submitted = math.MaxInt64
	for _, j := range dn.jobs.All() {
		for _, t := range dn.jobs.Unfinished(j, func(*scheduler.Class) bool { return true }) {
			submitted = min(submitted, t.Submitted)
		}
	}
	for a := range dn.actors.Values() {
		for call := range a.Calls() {
			submitted = min(submitted, kernel.TaskBehind(call).Submitted)
		}
	}
	return submitted, submitted != math.MaxInt64
}

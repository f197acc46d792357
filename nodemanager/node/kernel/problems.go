package kernel

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

const (
	// problemChecks is how many checks must miss a problem of the machine before it is over. A node at a limit often
	// frees a little for a moment.
	problemChecks = 5
	// problemRepeat is how often a lasting problem becomes an event again, so that it stays among the recent events.
	problemRepeat = 5 * time.Minute
)

// ProblemBoard keeps the node's current problems: a full disk, too few open files, and peers that it cannot reach. Each
// becomes an event, a part of the node's row in the state API, and a warning to the drivers of the node's jobs.
//
// Invariant: a job is warned once about each kind of problem, and once about each peer. Run takes the node's lock; the
// other methods need it.
type ProblemBoard struct {
	*Shared
	recorder *recorder.Recorder
	events   *EventLog
	jobs     *JobTable

	current []*problem // one for each kind and peer
}

// problem is an entry of the board.
type problem struct {
	info      *mobulav1.NodeProblem // never changes, because rows share it
	missed    int                   // the checks since it was last seen
	nextEvent int64
}

// Run checks the machine until the node closes.
func (pb *ProblemBoard) Run() {
	for EveryCheck(pb.Shared) {
		var found []*mobulav1.NodeProblem
		if pb.Config.CheckMachine != nil {
			found = pb.Config.CheckMachine()
		}
		pb.Loop.Locked(func() { pb.check(found) })
	}
}

// check records the problems that the machine has now, forgets those that are over, and tells new jobs about the
// others.
func (pb *ProblemBoard) check(found []*mobulav1.NodeProblem) {
	for _, info := range found {
		pb.Report(info)
	}
	if pb.recorder.DiskFull() { // The server may have no job, and so no driver to warn.
		pb.Report(&mobulav1.NodeProblem{
			Kind: mobulav1.EventKind_EVENT_KIND_DISK_FULL,
			Message: "cannot write to the control plane, because a server has a full disk. " +
				"Free some space in the servers' directories.",
		})
	}
	for _, p := range slices.Backward(pb.current) {
		if p.missed++; p.missed > problemChecks && p.info.GetPeerId() == nil {
			pb.Resolve(p.info.GetKind(), nil)
		} else {
			pb.announce(p)
		}
	}
}

// Report notes that the node has a problem now. A problem with a peer lasts until it is resolved.
func (pb *ProblemBoard) Report(info *mobulav1.NodeProblem) {
	if i := pb.index(info.GetKind(), info.GetPeerId()); i >= 0 {
		pb.current[i].missed = 0
		return
	}
	info.SinceUnixNs = pb.Wall(pb.Loop.Now())
	p := &problem{info: info}
	pb.current = append(pb.current, p)
	pb.Log.Warn("the node has a problem", "problem", info.GetMessage())
	pb.announce(p)
}

// announce adds the event of a problem if it is due, and warns the jobs that do not know of the problem yet.
func (pb *ProblemBoard) announce(p *problem) {
	if now := pb.Loop.Now(); now >= p.nextEvent {
		p.nextEvent = now + int64(problemRepeat)
		pb.events.AddNodeWarning(p.info.GetKind(), "node "+p.info.GetMessage())
	}
	key := p.info.GetKind().String() + string(p.info.GetPeerId())
	for _, j := range pb.jobs.All() {
		if j.Driver != nil && !j.Ended() && j.firstWarning(key) {
			pb.jobs.TellDriver(j, fmt.Sprintf("node %v on %s %s", pb.ID, pb.Config.Hostname, p.info.GetMessage()))
		}
	}
}

// Resolve forgets a problem, if the node has it.
func (pb *ProblemBoard) Resolve(kind mobulav1.EventKind, peer []byte) {
	if i := pb.index(kind, peer); i >= 0 {
		pb.Log.Info("a problem of the node is over", "problem", pb.current[i].info.GetMessage())
		pb.current = append(pb.current[:i], pb.current[i+1:]...)
	}
}

func (pb *ProblemBoard) index(kind mobulav1.EventKind, peer []byte) int {
	for i, p := range pb.current {
		if p.info.GetKind() == kind && bytes.Equal(p.info.GetPeerId(), peer) {
			return i
		}
	}
	return -1
}

// All returns the current problems, the oldest first. The caller must not change them.
func (pb *ProblemBoard) All() (infos []*mobulav1.NodeProblem) {
	for _, p := range pb.current {
		infos = append(infos, p.info)
	}
	return infos
}

// UnreachableFor describes one unreachable peer that could run a template's tasks, or returns "". all is true if no
// such peer is reachable.
func (pb *ProblemBoard) UnreachableFor(t *Template) (text string, all bool) {
	peers := t.Routing.Targets
	if len(peers) == 0 {
		peers = pb.Cluster.Placement.Candidates(t).Nodes
	}
	all = len(peers) > 0
	for _, node := range peers {
		if i := pb.index(mobulav1.EventKind_EVENT_KIND_PEER_UNREACHABLE, node[:]); i >= 0 {
			text = "its node " + pb.current[i].info.GetMessage()
		} else {
			all = false
		}
	}
	return text, all
}

package checkpointfiles

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/actorfiles"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/artifact"
)

// A repair that has failed is repeated after repairPause. The pause then doubles up to repairPauseMax.
const (
	repairPause    = time.Second
	repairPauseMax = 30 * time.Second // limits.md: fileRepair
)

// Repairer sends the committed states and the programs of this node to every server that is not known to have them. It
// does not depend on the actors, which may be waiting for a node. The records are not changed, because a reader looks
// on all servers.
//
// Run, Wake and readPrograms run without the lock.
type Repairer struct {
	*kernel.Shared
	nodes     *LiveNodes
	sender    *sender
	artifacts *artifact.Cache

	states   map[id.Actor]*keptFile
	programs map[string]*keptFile // by digest
	wake     chan struct{}        // has room for one signal
}

// keptFile is a file on this node's disk that the servers must have.
type keptFile struct {
	path      string
	request   *mobulav1.PeerRequest
	places    [][]byte           // the nodes that had it at its commit
	confirmed map[id.Node]uint64 // the servers that have said that they have it, and their epochs
}

func (f *keptFile) isConfirmedBy(server *mobulav1.NodeRecord) bool {
	return f.confirmed[id.Node(server.GetRef().GetNodeId())] == server.GetRef().GetEpoch()
}

// Wake starts a repair. It may be called with the lock too.
func (rp *Repairer) Wake() {
	select {
	case rp.wake <- struct{}{}:
	default:
	}
}

// noteState notes the committed state of an actor. It is nil if this node lacks its file.
func (rp *Repairer) noteState(actor id.Actor, state *mobulav1.CheckpointState) {
	f := file{actor, state.GetVersion()}
	if state == nil {
		delete(rp.states, actor)
	} else if known := rp.states[actor]; known == nil || known.path != f.path() {
		rp.states[actor] = &keptFile{
			path: f.path(), request: f.request(state.GetSize(), state.GetDigest(), rp.Config.NetworkAddress),
			places: state.GetPlaces(), confirmed: make(map[id.Node]uint64),
		}
		rp.Wake()
	}
}

// keepOnly forgets the states of the actors that have no file on this node.
func (rp *Repairer) keepOnly(files map[id.Actor][]file) {
	maps.DeleteFunc(rp.states, func(actor id.Actor, _ *keptFile) bool { return files[actor] == nil })
}

// recheckProgram asks all servers for a program again. They may have deleted it while no actor needed it.
func (rp *Repairer) recheckProgram(digest []byte) {
	delete(rp.programs, string(digest))
	rp.Wake()
}

// readPrograms notes the programs that this node keeps.
func (rp *Repairer) readPrograms() {
	digests, _ := rp.artifacts.KeptPrograms() // A folder that cannot be read is reported by its next write.
	rp.Loop.Locked(func() {
		known := rp.programs
		rp.programs = make(map[string]*keptFile)
		for _, digest := range digests {
			f := known[string(digest)]
			if f == nil {
				f = &keptFile{
					path: actorfiles.ProgramPath(digest), request: programRequest(digest, rp.Config.NetworkAddress),
					confirmed: make(map[id.Node]uint64),
				}
				rp.Wake()
			}
			rp.programs[string(digest)] = f
		}
	})
}

// files returns the programs and then the states.
func (rp *Repairer) files() (all []*keptFile) {
	for _, digest := range slices.Sorted(maps.Keys(rp.programs)) {
		all = append(all, rp.programs[digest])
	}
	for _, actor := range kernel.SortedIDs(rp.states) {
		all = append(all, rp.states[actor])
	}
	return all
}

// Run repairs until the node closes. It has no timer while all servers have all files.
func (rp *Repairer) Run() {
	var again <-chan time.Time
	for retry := backoff.New(repairPause, repairPauseMax); ; {
		select {
		case <-rp.Ctx.Done():
			return
		case <-rp.wake:
		case <-again:
		}
		if again = nil; rp.repair(rp.Ctx) {
			retry.Reset()
		} else {
			again = time.After(retry.Next())
		}
	}
}

// repair serves all servers at the same time, and reports whether they have all files.
func (rp *Repairer) repair(ctx context.Context) (complete bool) {
	var servers []*mobulav1.NodeRecord
	rp.Loop.Locked(func() { servers = rp.nodes.otherServers() })
	if len(servers) == 0 {
		return true
	}
	rp.readPrograms()
	var sending sync.WaitGroup
	failures := make([]error, len(servers))
	for i, server := range servers {
		sending.Go(func() { failures[i] = rp.send(ctx, server) })
	}
	sending.Wait()
	err := errors.Join(failures...)
	if err != nil && ctx.Err() == nil {
		rp.Log.Debug("a server lacks a file of an actor; trying again", "error", err)
	}
	return err == nil
}

// send has one server copy the files that it has not confirmed, one at a time. It returns the last error.
func (rp *Repairer) send(ctx context.Context, server *mobulav1.NodeRecord) (failure error) {
	var files []*keptFile
	rp.Loop.Locked(func() {
		files = slices.DeleteFunc(rp.files(), func(f *keptFile) bool { return f.isConfirmedBy(server) })
	})
	for _, f := range files {
		switch err := rp.sender.ask(ctx, server, f.request); {
		case err == nil:
			rp.Loop.Locked(func() { f.confirmed[id.Node(server.GetRef().GetNodeId())] = server.GetRef().GetEpoch() })
		case errors.Is(err, errRefused):
			failure = err
		default:
			return err
		}
	}
	return failure
}

// unsafeFiles returns how many files would have too few copies without this node.
func (rp *Repairer) unsafeFiles(others otherNodes) (count int) {
	if !others.hasServers {
		for _, f := range rp.states {
			if others.lackCopy(f.places) {
				count++
			}
		}
		return count
	}
	servers := others.serversAnd(nil)
	needed := max(copiesNeeded(&rp.Config, len(servers)), min(1, len(servers)))
	for _, f := range rp.files() {
		copies := 0
		for _, server := range servers {
			if f.isConfirmedBy(server) || isAmong(server, f.places) {
				copies++
			}
		}
		if copies < needed {
			count++
		}
	}
	return count
}

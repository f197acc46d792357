package simulator

import (
	"slices"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/tests/simulator/network"
	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// This file has the part of invariant 8 that is about watches: no node misses a record that it needs.

// watchIsCut counts the watches whose next changes the servers had forgotten.
const watchIsCut = "race: a watch cannot continue"

// historyBytes returns how many bytes of changes the servers keep for watches. In one run of four that is so little
// that watches are cut, and cannot resume.
func historyBytes(clock *network.Scheduler) int {
	if r := clock.Rand("history"); r.IntN(4) == 0 {
		return 1000 + r.IntN(4000)
	}
	return 0
}

// watchedStream delays the first messages of a watch, because a node applies them only when it has them all.
type watchedStream struct {
	synced bool
	held   []*mobulav1.WatchRecordsResponse
}

func (ws *watchedStream) receive(h *history, watcher *node, m *mobulav1.WatchRecordsResponse) {
	ws.held, ws.synced = append(ws.held, m), ws.synced || m.GetSynced()
	if !ws.synced && m.GetCut() {
		ws.held = ws.held[len(ws.held)-1:] // The node drops the others.
	} else if !ws.synced {
		return
	}
	for _, held := range ws.held {
		h.noteWatched(watcher, held)
	}
	ws.held = nil
}

// noteWatched records what a node has learned from a watch.
func (h *history) noteWatched(watcher *node, m *mobulav1.WatchRecordsResponse) {
	if h.noteDeaths(watcher, m); m.GetCut() {
		h.counts[watchIsCut]++
	}
	for _, e := range m.GetEvents() {
		if g := e.GetRecord().GetGroup(); g != nil {
			watcher.toldGroups[string(g.GetGroupId())] = g
		}
	}
}

// watchedRecords checks that each live node has been told of all deaths, and has the latest record of each group that
// it manages, has hosted, or has submitted work to.
func (w *world) watchedRecords(fail failure) {
	h, view := w.history, w.servers.Stale()
	for _, m := range w.machines {
		n := m.node
		if n.exited != 0 {
			continue
		}
		for _, dead := range h.nodes {
			if dead.declaredDead != 0 && n.toldDead[dead] == 0 {
				fail(missedRecord, nil, "%v has not been told of the death of %v", n, dead)
			}
		}
		for _, x := range filter(h.works, func(x *work) bool { return x.op.Kind == scenario.Group }) {
			record, told := groupRecord(view, x), n.toldGroups[string(x.id[:])]
			// A node may have missed a group whose whole life was within one gap of its watch.
			if record.GetRemoved() && told == nil || !h.needsGroup(n, x, record, told) {
				continue
			}
			if told.GetRevision() != record.GetRevision() {
				fail(missedRecord, x, "%v was told {%v} of %v, whose record is {%v}", n, told, x, record)
			}
		}
	}
}

// needsGroup reports whether a node needs the record of a group. told is the latest version that it has got.
func (h *history) needsGroup(n *node, x *work, record, told *mobulav1.GroupRecord) bool {
	isHere := func(host *mobulav1.GroupHost) bool { return proto.Equal(host.GetNode(), n.ref) }
	names := func(g *mobulav1.GroupRecord) bool {
		return proto.Equal(g.GetManager(), n.ref) || slices.ContainsFunc(g.GetHosts(), isHere)
	}
	return names(record) || names(told) || slices.ContainsFunc(h.works, func(member *work) bool {
		return member.group == x && member.owner() == n && len(member.runs) > 0
	})
}

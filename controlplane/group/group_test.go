package group

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/mobula-dev/mobula/controlplane/peer"
	"github.com/mobula-dev/mobula/controlplane/shard"
	"github.com/mobula-dev/mobula/controlplane/shardcore"
	"github.com/mobula-dev/mobula/controlplane/state"
	peerv1 "github.com/mobula-dev/mobula/gen/mobula/peer/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/tests/framework/leakcheck"
)

// These tests play the leader of one follower. Groups of several servers are tested in package replica.

func TestMain(m *testing.M) { leakcheck.Main(m) }

func newFollower(t *testing.T) *Group {
	t.Helper()
	g, err := Open(t.Context(), Config{
		Shard:           shard.Config{InMemory: true, DiskTimeout: time.Minute},
		Mesh:            peer.New(peer.Config{Server: "follower"}),
		Founders:        []string{"leader", "follower"},
		ElectionTimeout: time.Hour,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := g.Close(); err != nil {
			t.Error(err)
		}
	})
	return g
}

// noops are entries of a term after the first configuration.
func noops(term, n uint64) *peerv1.Request {
	r := &peerv1.Request{Method: peerv1.Method_METHOD_APPEND, Term: term, Index: 1, LogTerm: 1}
	for i := range n {
		r.Entries = append(r.Entries, &peerv1.Entry{Index: 2 + i, Term: term, Type: uint32(raft.LogNoop)})
	}
	return r
}

func snapshotAt(index uint64) (*peerv1.Request, []byte) {
	var body bytes.Buffer
	if err := state.Empty(0).View().WriteSnapshot(&body); err != nil {
		panic(err)
	}
	return &peerv1.Request{
		Method: peerv1.Method_METHOD_SNAPSHOT, Term: 2, Index: index, LogTerm: 2, BodyBytes: uint64(body.Len()),
		Entries: []*peerv1.Entry{{Index: 1, Members: []*peerv1.Member{{Server: "leader", Voter: true}}}},
	}, body.Bytes()
}

func mustGrant(t *testing.T, g *Group, r *peerv1.Request, body []byte) {
	t.Helper()
	if answer, err := g.Handle(t.Context(), "leader", r, bytes.NewReader(body)); err != nil || !answer.GetGranted() {
		t.Fatalf("%v: %v, %v", r, answer, err)
	}
}

func TestEntriesOfAnEarlierLeaderAreNotCommittedByTheNext(t *testing.T) {
	t.Parallel()
	g, next := newFollower(t), noops(3, 0)
	mustGrant(t, g, noops(2, 3), nil)
	next.Commit = 4
	mustGrant(t, g, next, nil)
	if got := g.local.Raft().CommitIndex(); got != 1 {
		t.Errorf("committed up to %d, but the logs are known to agree only in entry 1", got)
	}
}

func TestLateSnapshotDropsNothing(t *testing.T) {
	t.Parallel()
	g := newFollower(t)
	mustGrant(t, g, noops(2, 5), nil)
	late, body := snapshotAt(3)
	mustGrant(t, g, late, body)
	if _, err := g.local.Entry(6); err != nil {
		t.Errorf("an entry that was acknowledged: %v", err)
	}
	ahead, body := snapshotAt(100)
	mustGrant(t, g, ahead, body)
	if _, err := g.local.Entry(6); !errors.Is(err, raft.ErrLogNotFound) || g.local.Status().Applied != 100 {
		t.Errorf("after a snapshot of entry 100: %+v, and entry 6: %v", g.local.Status(), err)
	}
}

// entriesAfter returns entries of term 2 that a leader of the given term sends.
func entriesAfter(term, previous, last uint64) *peerv1.Request {
	r := &peerv1.Request{Method: peerv1.Method_METHOD_APPEND, Term: term, Index: previous, LogTerm: min(term, 2)}
	for index := previous + 1; index <= last; index++ {
		r.Entries = append(r.Entries, &peerv1.Entry{Index: index, Term: min(term, 2), Type: uint32(raft.LogNoop)})
	}
	return r
}

func TestEntriesThatOverlapASnapshotAreAccepted(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name                   string
		request                *peerv1.Request
		granted                bool
		lastIndex, commitIndex uint64
	}{
		{"the same entries again", entriesAfter(2, 10, 12), true, 12, 12},
		{"more entries", entriesAfter(2, 10, 14), true, 14, 14},
		{"no entries", entriesAfter(2, 10, 10), true, 12, 10},
		{"entries across the end of the snapshot", entriesAfter(3, 7, 13), true, 13, 13},
		{"entries within the snapshot", entriesAfter(2, 3, 6), true, 12, 6},
		{"the whole log", entriesAfter(2, 0, 13), true, 13, 13},
		{"a leader of an earlier term", entriesAfter(1, 10, 14), false, 12, 0},
		{"a gap", entriesAfter(2, 13, 14), false, 12, 0},
		{
			"a conflict after the snapshot",
			&peerv1.Request{Method: peerv1.Method_METHOD_APPEND, Term: 3, Index: 11, LogTerm: 3}, false, 12, 0,
		},
	} {
		g := newFollower(t)
		snapshot, body := snapshotAt(10)
		mustGrant(t, g, snapshot, body)
		mustGrant(t, g, entriesAfter(2, 10, 12), nil)
		c.request.Commit = 100
		answer, err := g.Handle(t.Context(), "leader", c.request, nil)
		if r := g.local.Raft(); err != nil || answer.GetGranted() != c.granted || r.LastIndex() != c.lastIndex ||
			r.CommitIndex() != c.commitIndex {
			t.Errorf("%s: the answer is %v, %v; the last index is %d and the commit index %d", c.name, answer, err,
				r.LastIndex(), r.CommitIndex())
		}
	}
}

func TestMalformedMessagesAreRefused(t *testing.T) {
	t.Parallel()
	g := newFollower(t)
	for name, spoil := range map[string]func(*peerv1.Request){
		"gap":                 func(r *peerv1.Request) { r.Entries[1].Index++ },
		"later term":          func(r *peerv1.Request) { r.Entries[1].Term++ },
		"unknown type":        func(r *peerv1.Request) { r.Entries[1].Type = 257 },
		"damaged command":     func(r *peerv1.Request) { r.Entries[1].Type = uint32(raft.LogCommand) },
		"empty configuration": func(r *peerv1.Request) { r.Entries[1].Type = uint32(raft.LogConfiguration) },
		"too many":            func(r *peerv1.Request) { r.Entries = noops(2, shard.MaxAppend+1).GetEntries() },
		"last term":           func(r *peerv1.Request) { r.Term = 1<<64 - 1 },
		"unknown method":      func(r *peerv1.Request) { r.Method = 99 },
		"not from the leader": func(r *peerv1.Request) { r.Method = peerv1.Method_METHOD_STAND },
	} {
		r := noops(2, 2)
		spoil(r)
		if _, err := g.Handle(t.Context(), "leader", r, nil); err == nil || g.local.Raft().LastIndex() != 1 {
			t.Errorf("%s is taken", name)
		}
	}
}

func TestWaitingRoundsAreBounded(t *testing.T) {
	t.Parallel()
	q := &batcher[int, int]{ready: make(chan *round[int, int], maxRounds)} // Nobody runs them.
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for i := range maxRounds + 1 {
		if _, err := q.do(ctx, i, roundBytes); errors.Is(err, shardcore.ErrBusy) != (i == maxRounds) {
			t.Errorf("round %d: %v", i, err)
		}
	}
}

// FuzzHandle gives a follower any request, twice: neither this package nor the Raft library may panic or hang.
func FuzzHandle(f *testing.F) {
	snapshot, body := snapshotAt(9)
	for _, r := range []*peerv1.Request{
		noops(2, 2), snapshot, {Method: peerv1.Method_METHOD_VOTE, Term: 2}, {
			Method: peerv1.Method_METHOD_APPLY, Payload: []byte{0x1a, 0},
		},
	} {
		data, err := proto.Marshal(r)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data, body)
	}
	f.Fuzz(func(t *testing.T, data, body []byte) {
		r := new(peerv1.Request)
		if proto.Unmarshal(data, r) != nil {
			return
		}
		g := newFollower(t)
		for range 2 {
			if answer, err := g.Handle(t.Context(), "leader", r, bytes.NewReader(body)); answer == nil && err == nil {
				t.Error("no answer")
			}
		}
	})
}

func FuzzResults(f *testing.F) {
	f.Add([]byte{0x0a, 0, 0x0a, 0})
	f.Add([]byte{0x0a, 0})
	f.Fuzz(func(t *testing.T, data []byte) {
		if results, err := splitResults(data,
			[]*mobulav1.Batch{{}, {Commands: make([]*mobulav1.Command, 2)}}); err == nil &&
			len(results[1].GetResults()) != 2 {
			t.Errorf("results: %v", results)
		}
	})
}

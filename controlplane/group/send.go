package group

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/mobula-dev/mobula/controlplane/shardcore"
	peerv1 "github.com/mobula-dev/mobula/gen/mobula/peer/v1"
)

// perByte is the extra time that a call gets for each byte, which allows for a network or disk of 1 MB/s.
const perByte = time.Microsecond

// transport implements the Raft library's transport for a group.
type transport struct{ g *Group }

var _ raft.WithPreVote = transport{}

// call sends a request to the replica on another server.
func (g *Group) call(
	ctx context.Context, server string, timeout time.Duration, r *peerv1.Request,
) (*peerv1.Response, error) {
	size := len(r.GetPayload())
	for _, e := range r.GetEntries() {
		size += len(e.GetData())
	}
	ctx, cancel := context.WithTimeout(ctx, timeout+time.Duration(size)*perByte)
	defer cancel()
	r.Shard = g.cfg.Shard.Number
	return g.cfg.Mesh.Call(ctx, server, r, nil)
}

// maySend returns an error if this server may not act as the leader of a term. After stepping down, the library keeps
// sending for a moment from a log that is being overwritten.
func (g *Group) maySend(term uint64) error {
	select {
	case <-g.opened:
	default:
		return shardcore.ErrNoLeader
	}
	if !g.leadsIn(term) || g.fenced(term) {
		return shardcore.ErrNoLeader
	}
	return nil
}

// AppendEntries sends entries or a heartbeat. It retries entries for as long as this server leads and the target is a
// member. After failures the library would back off for up to ten seconds, and a server that has returned would not
// count towards a majority during that time.
func (t transport) AppendEntries(
	id raft.ServerID, _ raft.ServerAddress, in *raft.AppendEntriesRequest, out *raft.AppendEntriesResponse,
) error {
	g, server := t.g, string(id)
	r := &peerv1.Request{
		Method:  peerv1.Method_METHOD_APPEND,
		Term:    in.Term,
		Index:   in.PrevLogEntry,
		LogTerm: in.PrevLogTerm,
		Commit:  in.LeaderCommitIndex,
	}
	for _, l := range in.Entries {
		r.Entries = append(r.Entries, encodeEntry(l))
	}
	for {
		if err := g.maySend(in.Term); err != nil {
			return err
		}
		answer, err := g.append(server, r)
		if err == nil {
			*out = raft.AppendEntriesResponse{
				RPCHeader:      header(server),
				Term:           answer.GetTerm(),
				LastLog:        answer.GetIndex(),
				Success:        answer.GetGranted(),
				NoRetryBackoff: answer.GetDiffers(),
			}
			return nil
		}
		if voters, learners := g.local.Members(); isHeartbeat(r) ||
			!slices.Contains(append(voters, learners...), server) {
			return err
		}
		select {
		case <-time.After(g.cfg.ElectionTimeout / 5):
		case <-g.closing.Done():
			return shardcore.ErrClosed
		}
	}
}

// append makes one attempt, and records the follower's progress.
func (g *Group) append(server string, r *peerv1.Request) (*peerv1.Response, error) {
	f, timeout := g.follower(server), g.timeouts(2)
	if isHeartbeat(r) {
		timeout = g.timeouts(1)
	}
	answer, err := g.call(g.closing, server, timeout, r)
	if answer.GetGranted() {
		f.heard.Store(new(time.Now()))
		if !isHeartbeat(r) {
			f.matched.Store(r.GetIndex() + uint64(len(r.GetEntries())))
			f.stored.Fire()
		}
	}
	return answer, err
}

func isHeartbeat(r *peerv1.Request) bool { return r.GetIndex() == 0 && len(r.GetEntries()) == 0 }

// InstallSnapshot sends a snapshot.
func (t transport) InstallSnapshot(
	id raft.ServerID,
	_ raft.ServerAddress,
	in *raft.InstallSnapshotRequest,
	out *raft.InstallSnapshotResponse,
	data io.Reader,
) error {
	g := t.g
	if err := g.maySend(in.Term); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(g.current().ctx, g.LeaderWait()+time.Duration(in.Size)*perByte)
	defer cancel()
	answer, err := g.cfg.Mesh.Call(ctx, string(id), &peerv1.Request{
		Method:    peerv1.Method_METHOD_SNAPSHOT,
		Shard:     g.cfg.Shard.Number,
		Term:      in.Term,
		Index:     in.LastLogIndex,
		LogTerm:   in.LastLogTerm,
		BodyBytes: uint64(in.Size),
		Entries: []*peerv1.Entry{
			encodeEntry(&raft.Log{Index: in.ConfigurationIndex, Type: raft.LogConfiguration, Data: in.Configuration}),
		},
	}, data)
	*out = raft.InstallSnapshotResponse{
		RPCHeader: header(string(id)), Term: answer.GetTerm(), Success: answer.GetGranted(),
	}
	return err
}

// RequestVote asks for a vote.
func (t transport) RequestVote(
	id raft.ServerID, _ raft.ServerAddress, in *raft.RequestVoteRequest, out *raft.RequestVoteResponse,
) error {
	answer, err := t.g.call(t.g.closing, string(id), t.g.timeouts(2), &peerv1.Request{
		Method:  peerv1.Method_METHOD_VOTE,
		Term:    in.Term,
		Index:   in.LastLogIndex,
		LogTerm: in.LastLogTerm,
		Invited: in.LeadershipTransfer,
	})
	*out = raft.RequestVoteResponse{RPCHeader: header(string(id)), Term: answer.GetTerm(), Granted: answer.GetGranted()}
	return err
}

// RequestPreVote asks whether a vote would be given.
func (t transport) RequestPreVote(
	id raft.ServerID, _ raft.ServerAddress, in *raft.RequestPreVoteRequest, out *raft.RequestPreVoteResponse,
) error {
	answer, err := t.g.call(t.g.closing, string(id), t.g.timeouts(2), &peerv1.Request{
		Method: peerv1.Method_METHOD_PRE_VOTE, Term: in.Term, Index: in.LastLogIndex, LogTerm: in.LastLogTerm,
	})
	*out = raft.RequestPreVoteResponse{
		RPCHeader: header(string(id)), Term: answer.GetTerm(), Granted: answer.GetGranted(),
	}
	return err
}

// TimeoutNow tells this server to start an election, as a sole voter does while it opens. The library would call it for
// another server only in its own leadership transfer, which transfer.go replaces.
func (t transport) TimeoutNow(
	id raft.ServerID, _ raft.ServerAddress, in *raft.TimeoutNowRequest, _ *raft.TimeoutNowResponse,
) error {
	if string(id) != t.g.self {
		return errors.ErrUnsupported
	}
	_, err := t.g.deliver(t.g.closing, in, nil)
	return err
}

// AppendEntriesPipeline refuses: a shard proposes one entry at a time, so there is nothing to overlap.
func (transport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// SetHeartbeatHandler ignores the handler, which would change the term concurrently with Raft's main goroutine. See
// Group.heartbeat.
func (transport) SetHeartbeatHandler(func(raft.RPC)) {}

// Consumer returns the channel of incoming requests.
func (t transport) Consumer() <-chan raft.RPC { return t.g.inbox }

// LocalAddr returns the id of this server: the mesh knows addresses, so that they can change without a majority.
func (t transport) LocalAddr() raft.ServerAddress { return raft.ServerAddress(t.g.self) }

// EncodePeer returns an address as bytes.
func (transport) EncodePeer(_ raft.ServerID, address raft.ServerAddress) []byte {
	return []byte(address)
}

// DecodePeer is the reverse.
func (transport) DecodePeer(b []byte) raft.ServerAddress { return raft.ServerAddress(b) }

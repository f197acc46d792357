package group

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/mobula-dev/mobula/controlplane/shard"
	"github.com/mobula-dev/mobula/controlplane/shardcore"
	"github.com/mobula-dev/mobula/controlplane/state"
	peerv1 "github.com/mobula-dev/mobula/gen/mobula/peer/v1"
)

// maxNumber bounds terms and indexes, so that incrementing them never overflows.
const maxNumber = 1 << 62

// header names the sender of a message. That is always the server that the mesh has authenticated, whatever the message
// claims.
func header(server string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(server), Addr: []byte(server)}
}

func encodeEntry(l *raft.Log) *peerv1.Entry {
	e := &peerv1.Entry{Index: l.Index, Term: l.Term, Type: uint32(l.Type)}
	if l.Type != raft.LogConfiguration {
		e.Data = l.Data
		return e
	}
	for _, s := range raft.DecodeConfiguration(l.Data).Servers {
		e.Members = append(e.Members, &peerv1.Member{Server: string(s.ID), Voter: s.Suffrage == raft.Voter})
	}
	return e
}

// decodeEntry rejects any entry that would make the library panic or the state machine halt.
func decodeEntry(e *peerv1.Entry) (l *raft.Log, err error) {
	l = &raft.Log{Index: e.GetIndex(), Term: e.GetTerm(), Type: raft.LogType(e.GetType())}
	switch e.GetType() {
	case uint32(raft.LogNoop), uint32(raft.LogBarrier):
	case uint32(raft.LogCommand):
		l.Data, err = e.GetData(), shardcore.CheckData(e.GetData())
	case uint32(raft.LogConfiguration):
		l.Data, err = decodeMembers(e.GetMembers())
	default:
		err = fmt.Errorf("unknown type %d", e.GetType())
	}
	if err != nil {
		return nil, fmt.Errorf("entry %d: %w", e.GetIndex(), err)
	}
	return l, nil
}

func decodeMembers(members []*peerv1.Member) ([]byte, error) {
	if len(members) == 0 || len(members) > 2*state.MaxServers {
		return nil, fmt.Errorf("a configuration of %d servers", len(members))
	}
	var c raft.Configuration
	for _, m := range members {
		if m.GetServer() == "" || len(m.GetServer()) > state.MaxName {
			return nil, errors.New("malformed id of a server")
		}
		s := raft.Server{
			Suffrage: raft.Nonvoter, ID: raft.ServerID(m.GetServer()), Address: raft.ServerAddress(m.GetServer()),
		}
		if m.GetVoter() {
			s.Suffrage = raft.Voter
		}
		c.Servers = append(c.Servers, s)
	}
	return raft.EncodeConfiguration(c), nil
}

// decodeRequest returns a message for the library.
func decodeRequest(from string, r *peerv1.Request) (any, error) {
	if r.GetTerm() > maxNumber || r.GetIndex() > maxNumber || r.GetLogTerm() > r.GetTerm() ||
		len(r.GetEntries()) > shard.MaxAppend {
		return nil, errors.New("term, index or number of entries out of range")
	}
	switch r.GetMethod() {
	case peerv1.Method_METHOD_APPEND:
		return decodeAppend(from, r)
	case peerv1.Method_METHOD_VOTE:
		return &raft.RequestVoteRequest{
			RPCHeader:          header(from),
			Term:               r.GetTerm(),
			LastLogIndex:       r.GetIndex(),
			LastLogTerm:        r.GetLogTerm(),
			LeadershipTransfer: r.GetInvited(),
		}, nil
	case peerv1.Method_METHOD_PRE_VOTE:
		return &raft.RequestPreVoteRequest{
			RPCHeader: header(from), Term: r.GetTerm(), LastLogIndex: r.GetIndex(), LastLogTerm: r.GetLogTerm(),
		}, nil
	case peerv1.Method_METHOD_STAND:
		return &raft.TimeoutNowRequest{RPCHeader: header(from)}, nil
	case peerv1.Method_METHOD_SNAPSHOT:
		if len(r.GetEntries()) != 1 {
			return nil, errors.New("a snapshot needs one configuration")
		}
		configuration, err := decodeMembers(r.GetEntries()[0].GetMembers())
		return &raft.InstallSnapshotRequest{
			RPCHeader:          header(from),
			SnapshotVersion:    raft.SnapshotVersionMax,
			Term:               r.GetTerm(),
			LastLogIndex:       r.GetIndex(),
			LastLogTerm:        r.GetLogTerm(),
			Configuration:      configuration,
			ConfigurationIndex: r.GetEntries()[0].GetIndex(),
			Size:               int64(r.GetBodyBytes()),
		}, err
	default:
		return nil, fmt.Errorf("unknown method %d: does that server run a newer mobula?", r.GetMethod())
	}
}

func decodeAppend(from string, r *peerv1.Request) (*raft.AppendEntriesRequest, error) {
	in := &raft.AppendEntriesRequest{
		RPCHeader: header(from), Term: r.GetTerm(), PrevLogEntry: r.GetIndex(), PrevLogTerm: r.GetLogTerm(),
	}
	last := position{r.GetLogTerm(), r.GetIndex()}
	for _, e := range r.GetEntries() {
		l, err := decodeEntry(e)
		if err != nil {
			return nil, err
		}
		if l.Index != last.index+1 || l.Term < last.term || l.Term > in.Term {
			return nil, fmt.Errorf("entry %d of term %d follows entry %d of term %d", l.Index, l.Term,
				last.index, last.term)
		}
		in.Entries, last = append(in.Entries, l), position{l.Term, l.Index}
	}
	// The library would commit up to the end of its own log, which beyond these entries may differ from the leader's.
	in.LeaderCommitIndex = min(r.GetCommit(), last.index)
	return in, nil
}

// encodeResponse encodes the library's response.
func encodeResponse(answer any) *peerv1.Response {
	switch a := answer.(type) {
	case *raft.AppendEntriesResponse:
		return &peerv1.Response{Term: a.Term, Index: a.LastLog, Granted: a.Success, Differs: a.NoRetryBackoff}
	case *raft.RequestVoteResponse:
		return &peerv1.Response{Term: a.Term, Granted: a.Granted}
	case *raft.RequestPreVoteResponse:
		return &peerv1.Response{Term: a.Term, Granted: a.Granted}
	case *raft.InstallSnapshotResponse:
		return &peerv1.Response{Term: a.Term, Granted: a.Success}
	default:
		return &peerv1.Response{}
	}
}

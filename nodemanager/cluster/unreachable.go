package cluster

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/recovery"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/orphan"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

const (
	// orphanSuspectsMax limits a summary in the search for orphans, which counts further suspects as reachable. It is
	// so low that even a summary of objects with many holders fits into a frame.
	orphanSuspectsMax = 3000 // limits.md: orphanSuspects
	// idleSeedsMax limits the seeds of a request in the search for idle actors. That search cannot use a part of a
	// summary, so only the size of the graph and of a frame limit its summaries.
	idleSeedsMax = 100_000
	// searchRoundsMax limits the rounds of one search. A round is repeated if it has found new questions for a node
	// that had answered.
	searchRoundsMax = 6
)

// unreachableSearch asks other nodes whether they can reach the orphans or the idle actors of this node. It asks only
// the nodes that hold or run what that work leads to, and uses only links that are open. So it needs neither the driver
// nor the control plane.
//
// A search for idle actors concerns one job. Its requests travel only over the links of that job, so each node knows
// the job from the link. Where a parameter or a field for that job is nil, the search is for orphans.
//
// Only onQuery, summarize, lookUp and knowsHolds need the lock.
type unreachableSearch struct {
	*kernel.Shared
	queries        *kernel.QueryServer
	orphans        *execution.OrphanTable
	reclaimer      *execution.Reclaimer
	peers          *peers.Links
	ownerTransfers *recovery.OwnerTransfers
}

// inquiry is what one search has learned about the nodes that have a say.
type inquiry struct {
	self   orphan.Peer
	job    *kernel.Job
	paths  map[orphan.Peer][]orphan.Peer
	seeds  map[orphan.Peer]map[string]bool
	silent map[orphan.Peer]bool // the nodes that have failed to answer
}

func (sr *unreachableSearch) newInquiry(j *kernel.Job) *inquiry {
	self := orphan.Peer(sr.ID.String())
	return &inquiry{
		self:   self,
		job:    j,
		paths:  map[orphan.Peer][]orphan.Peer{self: nil},
		seeds:  make(map[orphan.Peer]map[string]bool),
		silent: make(map[orphan.Peer]bool),
	}
}

// collect asks this node, and then each node that an answer names. complete says that every node has been asked about
// all its objects.
func (sr *unreachableSearch) collect(in *inquiry) (round orphan.Round, complete bool) {
	round, complete = make(orphan.Round), true
	asked := map[orphan.Peer]bool{in.self: true}
	for nodes := []orphan.Peer{in.self}; len(nodes) > 0; {
		summaries, errs := make([]orphan.Summary, len(nodes)), make([]error, len(nodes))
		var asking sync.WaitGroup
		for i, node := range nodes {
			request := in.requestFor(node)
			asking.Go(func() {
				summaries[i], errs[i] = sr.ask(sr.Ctx, in.job, request)
				summaries[i].Seeds = request.Seeds
			})
		}
		asking.Wait()
		var next []orphan.Peer
		for i, node := range nodes {
			if in.silent[node] = errs[i] != nil; in.silent[node] {
				continue
			}
			round[node] = summaries[i]
			questions := summaries[i].Questions()
			for _, peer := range slices.Sorted(maps.Keys(questions)) {
				if isNew := in.add(node, peer, questions[peer]); !asked[peer] && !in.silent[peer] {
					asked[peer], next = true, append(next, peer)
				} else if isNew && !slices.Contains(next, peer) {
					complete = false
				}
			}
		}
		nodes = next
	}
	return round, complete
}

// requestFor returns the request for a node. The node is not asked about seeds beyond the limit.
func (in *inquiry) requestFor(node orphan.Peer) summaryRequest {
	seeds, seedsMax := slices.Sorted(maps.Keys(in.seeds[node])), orphanSuspectsMax
	if in.job != nil {
		seedsMax = idleSeedsMax
	}
	return summaryRequest{Path: in.paths[node], Seeds: seeds[:min(len(seeds), seedsMax)]}
}

// add notes the questions that a node has for its peer, and reports whether any of them is new.
func (in *inquiry) add(node, peer orphan.Peer, objects []string) bool {
	if _, known := in.paths[peer]; !known {
		in.paths[peer] = append(slices.Clone(in.paths[node]), peer)
	}
	if in.seeds[peer] == nil {
		in.seeds[peer] = make(map[string]bool)
	}
	before := len(in.seeds[peer])
	for _, object := range objects {
		in.seeds[peer][object] = true
	}
	return len(in.seeds[peer]) > before
}

// ask returns the summary of the node at the end of a request's path.
func (sr *unreachableSearch) ask(
	ctx context.Context, j *kernel.Job, request summaryRequest,
) (summary orphan.Summary, err error) {
	if len(request.Path) == 0 {
		sr.Loop.Locked(func() { summary, err = sr.summarize(j, request.Seeds) })
		return summary, err
	}
	l := sr.linkTo(request.Path[0], j)
	if l == nil {
		return summary, fmt.Errorf("there is no link to node %s", request.Path[0])
	}
	request.Path = request.Path[1:]
	encoded := request.encode(j != nil)
	if encoded.SizeVT() > requestBytesMax {
		return summary, errors.New("the request for a summary does not fit into a frame")
	}
	answer, err := sr.peers.Call(ctx, l, encoded)
	if err != nil {
		return summary, err
	}
	return decodeSummary(answer.GetSummary())
}

// linkTo returns the newest open link to a node, or nil. Unless j is nil, the link must be of that job.
func (sr *unreachableSearch) linkTo(peer orphan.Peer, j *kernel.Job) (l *kernel.Link) {
	node, err := id.Parse[id.Node](string(peer))
	sr.Loop.Lock()
	defer sr.Loop.Unlock()
	for _, s := range sr.Loop.AllSessions() {
		if err == nil && s.Link != nil && s.Link.Node == node && s.Link.Session == s && (j == nil || s.Link.Job == j) &&
			(l == nil || s.ID > l.Session.ID) {
			l = s.Link
		}
	}
	return l
}

func (sr *unreachableSearch) summarize(j *kernel.Job, ids []string) (orphan.Summary, error) {
	seeds := sr.lookUp(ids)
	if j == nil {
		return sr.orphans.Graph(seeds).Summarize(seeds, orphanSuspectsMax), nil
	}
	if !sr.knowsHolds(j) {
		return orphan.Summary{}, errors.New("the job has ended, or some objects await an owner")
	}
	if g, ok := sr.reclaimer.Graph(j, seeds); ok {
		if summary, ok := g.SummarizeIdle(seeds); ok {
			return summary, nil
		}
	}
	return orphan.Summary{}, errors.New("the job's actors or peers have too many holds")
}

// lookUp returns the objects that this node has among some ids.
func (sr *unreachableSearch) lookUp(ids []string) (seeds []*ownership.Object) {
	for _, text := range ids {
		decoded, _ := hex.DecodeString(text) // An invalid id has the wrong length.
		if oid, err := id.ObjectFromBytes(decoded); err == nil && sr.Dir.Lookup(oid) != nil {
			seeds = append(seeds, sr.Dir.Lookup(oid))
		}
	}
	return seeds
}

// onQuery answers a peer's request for a summary later.
func (sr *unreachableSearch) onQuery(s *kernel.Session, q *mobulav1.Query, r *mobulav1.Reply) {
	m := q.GetPeer().GetSummarizeHolds()
	var j *kernel.Job
	if m.GetIdleActors() {
		j = s.Link.Job
	}
	sr.queries.AnswerLater(s, q, r, func(ctx context.Context) error {
		var summary orphan.Summary
		request, err := decodeSummaryRequest(m)
		if err == nil {
			summary, err = sr.ask(ctx, j, request)
		}
		if err != nil { // AnswerLater would blame the control plane.
			r.Error = &mobulav1.ErrorValue{
				Kind:      mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE,
				Message:   err.Error(),
				Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
			}
		} else {
			r.Peer = &mobulav1.PeerAnswer{Summary: encodeSummary(summary)}
		}
		return nil
	})
}

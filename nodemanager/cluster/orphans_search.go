package cluster

import (
	"context"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"sync"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/execution"
	"github.com/mobula-dev/mobula/nodemanager/kernel"
	"github.com/mobula-dev/mobula/nodemanager/orphan"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

const (
	// suspectsInSummary limits a summary and the seeds of a request. Each suspect takes about 200 bytes of a frame of 1
	// MiB.
	suspectsInSummary = 3000 // limits.md: orphanSuspects
	// searchRoundsMax limits the rounds of one search. A round is repeated if it has found new questions for a node
	// that had answered.
	searchRoundsMax = 6
)

// orphanSearch asks other nodes whether they can reach the orphans of this node. It asks only the nodes that hold or
// run what the orphans lead to, and uses only links that are open. So it needs neither the driver nor the control
// plane.
//
// Only onQuery and summarize need the lock.
type orphanSearch struct {
	*kernel.Shared
	queries *kernel.QueryServer
	peers   *peers.Links
	orphans *execution.OrphanTable
}

// inquiry is what one search has learned about the nodes that have a say.
type inquiry struct {
	paths  map[orphan.Peer][]orphan.Peer
	seeds  map[orphan.Peer]map[string]bool
	silent map[orphan.Peer]bool // the nodes that have failed to answer
}

// run searches whenever a sweep has questions, until the node closes.
func (sr *orphanSearch) run() {
	for {
		select {
		case <-sr.Ctx.Done():
			return
		case <-sr.orphans.Questions():
			sr.search()
		}
	}
}

func (sr *orphanSearch) search() {
	self := orphan.Peer(sr.ID.String())
	in := &inquiry{
		paths:  map[orphan.Peer][]orphan.Peer{self: nil},
		seeds:  make(map[orphan.Peer]map[string]bool),
		silent: make(map[orphan.Peer]bool),
	}
	var previous orphan.Round
	for range searchRoundsMax {
		round, complete := sr.collect(in, self)
		verdict := orphan.Decide(round, round, self) // If this finds nothing, a second round finds nothing either.
		if verdict.FindsAny() {
			verdict = orphan.Decide(previous, round, self)
			complete = complete && previous != nil && verdict.FindsAny()
		}
		stopped := false
		sr.Loop.Locked(func() { stopped = sr.Loop.Closing() || sr.orphans.ApplyVerdict(verdict) })
		if stopped || complete {
			return
		}
		previous = round
	}
}

// collect asks this node, and then each node that an answer names. complete says that every node has been asked about
// all its objects.
func (sr *orphanSearch) collect(in *inquiry, self orphan.Peer) (round orphan.Round, complete bool) {
	round, complete = make(orphan.Round), true
	asked := map[orphan.Peer]bool{self: true}
	for nodes := []orphan.Peer{self}; len(nodes) > 0; {
		summaries, errs := make([]orphan.Summary, len(nodes)), make([]error, len(nodes))
		var asking sync.WaitGroup
		for i, node := range nodes {
			seeds := slices.Sorted(maps.Keys(in.seeds[node]))
			request := summaryRequest{Path: in.paths[node], Seeds: seeds[:min(len(seeds), suspectsInSummary)]}
			asking.Go(func() { summaries[i], errs[i] = sr.ask(sr.Ctx, request) })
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
func (sr *orphanSearch) ask(ctx context.Context, request summaryRequest) (summary orphan.Summary, err error) {
	if len(request.Path) == 0 {
		sr.Loop.Locked(func() { summary = sr.summarize(request.Seeds) })
		return summary, nil
	}
	l := sr.linkTo(request.Path[0])
	if l == nil {
		return summary, fmt.Errorf("there is no link to node %s", request.Path[0])
	}
	request.Path = request.Path[1:]
	answer, err := sr.peers.Call(ctx, l, request.encode())
	return decodeSummary(answer.GetSummary()), err
}

// linkTo returns the newest open link of any job to a node, or nil.
func (sr *orphanSearch) linkTo(peer orphan.Peer) (l *kernel.Link) {
	node, err := id.Parse[id.Node](string(peer))
	sr.Loop.Lock()
	defer sr.Loop.Unlock()
	for _, s := range sr.Loop.AllSessions() {
		if err == nil && s.Link != nil && s.Link.Node == node && s.Link.Session == s &&
			(l == nil || s.ID > l.Session.ID) {
			l = s.Link
		}
	}
	return l
}

func (sr *orphanSearch) summarize(ids []string) orphan.Summary {
	var seeds []*ownership.Object
	for _, text := range ids {
		decoded, _ := hex.DecodeString(text) // An invalid id has the wrong length.
		if oid, err := id.ObjectFromBytes(decoded); err == nil && sr.Dir.Lookup(oid) != nil {
			seeds = append(seeds, sr.Dir.Lookup(oid))
		}
	}
	return sr.orphans.Graph(seeds).Summarize(seeds, suspectsInSummary)
}

// onQuery answers a peer's request for a summary later.
func (sr *orphanSearch) onQuery(s *kernel.Session, q *mobulav1.Query, r *mobulav1.Reply) {
	sr.queries.AnswerLater(s, q, r, func(ctx context.Context) error {
		summary, err := sr.ask(ctx, decodeSummaryRequest(q.GetPeer().GetSummarizeHolds()))
		if err == nil {
			r.Peer = &mobulav1.PeerAnswer{Summary: encodeSummary(summary)}
		}
		return err
	})
}

// Package bundleplan decides how the manager of a placement group gets the group's bundles reserved on several nodes.
//
// An attempt has two steps. First the control plane chooses a node for each bundle that has none. Then each of those
// nodes reserves its bundles. If one node fails, all nodes of the attempt free their bundles and another attempt
// follows, so two groups cannot deadlock. Once all nodes have succeeded, the bundles are ready. If some are lost later,
// their attempts may also choose the nodes of the ready ones.
//
// If the chosen nodes are busy with tasks of other jobs, the attempt waits there for its turn. Meanwhile the manager
// keeps asking for nodes with free resources, and moves the waiting bundles to them. The bundles that are already
// reserved stay unused during the wait, so the wait has a limit. After a wait has reached its limit, no attempt waits
// for a quarter of that time, and the next limit is twice as long.
//
// Damaged groups can each keep what another needs. They then yield, one after the other: their hosts give up the
// bundles in which they have no work.
//
// Plan is a pure state machine. Its events return effects, and times are nanoseconds.
package bundleplan

import (
	"slices"

	"github.com/mobula-dev/mobula/internal/id"
)

const (
	millisecond = int64(1_000_000)
	// pauseNs is the pause after the first failed attempt. It doubles with each failure, up to pauseMaxNs.
	pauseNs, pauseMaxNs = 5 * millisecond, 2000 * millisecond
	// searchEveryNs is how often a waiting attempt looks for nodes with free resources.
	searchEveryNs = 500 * millisecond
	// firstAnswerNs is how long the nodes of an attempt may take to answer at first. It doubles whenever one has not,
	// up to answerMaxNs, so that slow nodes succeed too.
	firstAnswerNs, answerMaxNs = 1000 * millisecond, 32_000 * millisecond
	// queuedAnswerNs is what each other answer that the manager awaits adds to that time.
	queuedAnswerNs = 5 * millisecond
	// firstWaitNs is the limit of the first wait.
	firstWaitNs = 60_000 * millisecond // limits.md: reservation
	// yieldAfterNs is how long damaged groups block each other before the first one yields. Each further one waits
	// that much longer.
	yieldAfterNs = 10_000 * millisecond // limits.md: groupYield
	// WaitMaxNs is the longest limit of a wait.
	WaitMaxNs = 16 * firstWaitNs // limits.md: groupReservationMax
)

// EffectKind identifies the action that an Effect requests.
type EffectKind uint8

const (
	// Ask: after Ns, send the Question with the Ticket to the control plane, and then call Answered.
	Ask EffectKind = iota + 1
	// Reserve: ask Node to reserve its bundles that are not ready, and then call Reserved with the Ticket. The node may
	// wait up to Ns for running tasks.
	Reserve
	// Release: tell Node to free its bundles that are not ready, or to stop waiting for them.
	Release
	// Changed: other bundles are ready than before.
	Changed
)

// Effect is an action that the caller must perform. Fields that its kind does not mention are zero.
type Effect struct {
	Kind   EffectKind
	Node   id.Node
	Ticket int // identifies a request, so that a late answer is ignored
	Ns     int64
}

// Plan is the manager's record of where the bundles of one group are.
type Plan struct {
	nodes   []id.Node       // the node of each bundle; zero if it has none
	ready   []bool          // for each bundle: an attempt has succeeded in reserving it
	attempt []id.Node       // the nodes of the current attempt
	awaited map[id.Node]int // the tickets of the nodes in attempt that have not answered
	failed  id.Node         // the node that has failed the last attempt, or zero

	tickets  int // the number of tickets so far
	question int // the ticket of the current question, or 0

	wasComplete bool
	blocked     bool  // the group and other damaged groups block each other
	blockedAt   int64 // when that has begun
	yields      bool

	answerNs  int64 // the limit on the answers of an attempt that does not wait
	pauseNs   int64 // the pause after the next failure
	waitNs    int64 // the limit of the current or next wait
	waitEnds  int64 // when the current attempt reaches that limit; 0 if it does not wait
	waitAgain int64 // no attempt waits before this time
}

// New returns the plan of a new group, and its first effects.
func New(bundles int) (*Plan, []Effect) {
	p := newPlan(make([]id.Node, bundles))
	effects := p.ask(nil, 0)
	return p, effects
}

// NewAt is like New, but its first attempt puts all bundles on one node without a question.
func NewAt(node id.Node, bundles int) (*Plan, []Effect) {
	p := newPlan(slices.Repeat([]id.Node{node}, bundles))
	effects := p.reserve(nil, node, 0)
	return p, effects
}

// Adopt returns the plan of a group whose previous manager has left its bundles reserved on nodes. The bundles with a
// zero node are placed again.
func Adopt(nodes []id.Node, wasComplete bool) (*Plan, []Effect) {
	p := newPlan(nodes)
	p.wasComplete = wasComplete || slices.ContainsFunc(nodes, func(node id.Node) bool { return node != id.Node{} })
	effects := p.advance(nil)
	return p, effects
}

func newPlan(nodes []id.Node) *Plan {
	return &Plan{
		nodes:    nodes,
		ready:    make([]bool, len(nodes)),
		awaited:  make(map[id.Node]int),
		pauseNs:  pauseNs,
		answerNs: firstAnswerNs,
		waitNs:   firstWaitNs,
	}
}

// Nodes returns the node of each bundle, or zero for a bundle without one. The caller must not change the slice.
func (p *Plan) Nodes() []id.Node { return p.nodes }

// Complete reports whether all bundles are reserved now.
func (p *Plan) Complete() bool {
	return len(p.attempt) == 0 && !slices.Contains(p.nodes, id.Node{})
}

// Damaged reports whether the group has lost bundles that are not reserved again yet.
func (p *Plan) Damaged() bool { return p.wasComplete && !p.Complete() }

// Ranked records the yield rank in the control plane's latest answer, which is 0 if the group is not blocked.
func (p *Plan) Ranked(rank int, now int64) {
	if !p.blocked {
		p.blockedAt = now
	}
	p.blocked = rank > 0
	p.yields = p.blocked && now-p.blockedAt >= int64(rank)*yieldAfterNs
}

// Yields reports whether the hosts must give up the bundles in which they have no work.
func (p *Plan) Yields() bool { return p.yields }

// AnswerNs returns how long a node may take to answer a request that does not wait for running tasks. The manager
// waits for that many answers in all, including this one. They queue on their way, so a limit that ignored their number
// would have a burst of requests repeated, which would make the queue even longer.
func (p *Plan) AnswerNs(awaited int) int64 {
	return p.answerNs + int64(max(0, awaited-1))*queuedAnswerNs
}

// Ready reports whether work may run in a bundle.
func (p *Plan) Ready(bundle int) bool { return p.ready[bundle] }

// Waits reports whether the current attempt waits for running tasks.
func (p *Plan) Waits() bool { return p.waitEnds != 0 }

// Tentative reports whether a node belongs to the current attempt, so that it lacks some of its bundles or may still
// have to free them.
func (p *Plan) Tentative(node id.Node) bool { return slices.Contains(p.attempt, node) }

// Ticket returns the ticket of the request that a node has not answered yet, or 0.
func (p *Plan) Ticket(node id.Node) int { return p.awaited[node] }

// Settled reports whether a bundle has a node, and does not wait for running tasks there.
func (p *Plan) Settled(bundle int) bool {
	node := p.nodes[bundle]
	return p.ready[bundle] || node != id.Node{} && (p.waitEnds == 0 || p.awaited[node] == 0)
}

// Question is a request for nodes.
type Question struct {
	// Bundles has the indexes of the bundles that need nodes.
	Bundles []int
	// Kept has the indexes of the other bundles.
	Kept []int
	// Taken has the nodes of those. Avoid has the nodes that must not be chosen.
	Taken, Avoid []id.Node
	// MayWait allows nodes that are busy with tasks.
	MayWait bool
}

// Asks reports whether the question with a ticket still needs an answer.
func (p *Plan) Asks(ticket int) bool { return ticket == p.question }

// Question returns the current question.
func (p *Plan) Question(now int64) Question {
	q := Question{MayWait: p.waitEnds == 0 && now >= p.waitAgain}
	if p.failed != (id.Node{}) {
		q.Avoid = append(q.Avoid, p.failed)
	}
	q.Avoid = append(q.Avoid, p.attempt...) // A node has one request at a time.
	for i, node := range p.nodes {
		if p.Settled(i) {
			q.Kept, q.Taken = append(q.Kept, i), append(q.Taken, node)
		} else {
			q.Bundles = append(q.Bundles, i)
		}
	}
	return q
}

// Answered handles the control plane's answer, which has a node for each bundle of the question, or no nodes.
func (p *Plan) Answered(ticket int, chosen []id.Node, waits bool, now int64) (effects []Effect) {
	if !p.Asks(ticket) {
		return nil
	}
	bundles := p.Question(now).Bundles
	p.question, p.failed = 0, id.Node{}
	switch {
	case len(chosen) == len(bundles):
	case p.waitEnds != 0:
		return p.ask(nil, searchEveryNs)
	default:
		return p.retry(id.Node{}, now)
	}
	for _, node := range slices.Clone(p.attempt) {
		if p.awaited[node] != 0 {
			effects = p.release(effects, node)
		}
	}
	limit := int64(0)
	if p.waitEnds = 0; waits {
		limit, p.waitEnds = p.waitNs, now+p.waitNs
	}
	for i, node := range chosen {
		p.nodes[bundles[i]] = node
		effects = p.reserve(effects, node, limit)
	}
	return p.advance(effects)
}

// Reserved handles a node's answer to Reserve.
func (p *Plan) Reserved(node id.Node, ticket int, ok bool, now int64) []Effect {
	if ticket == 0 || p.awaited[node] != ticket {
		return nil
	}
	if !ok {
		return p.Failed(node, now)
	}
	delete(p.awaited, node)
	return p.advance(nil)
}

// Unanswered records that AnswerNs have passed since the request with a ticket could reach its node. If the node has
// not answered, its machine may have failed, so the next attempt avoids it.
func (p *Plan) Unanswered(node id.Node, ticket int, now int64) []Effect {
	if ticket == 0 || p.awaited[node] != ticket {
		return nil
	}
	p.answerNs = min(2*p.answerNs, answerMaxNs)
	return p.retry(node, now)
}

// Failed records that a node of the current attempt has refused its bundles, or has died.
func (p *Plan) Failed(node id.Node, now int64) []Effect {
	if !p.Tentative(node) {
		return nil
	}
	return p.retry(node, now)
}

// Lost records that the node of some ready bundles has died, or has given them up.
func (p *Plan) Lost(bundles []uint32) []Effect {
	for _, i := range bundles {
		p.nodes[i], p.ready[i] = id.Node{}, false
	}
	if len(p.attempt) == 0 {
		return p.advance(nil)
	}
	return p.advance([]Effect{{Kind: Changed}})
}

// advance finishes the attempt if all of its nodes have answered, and asks for the nodes that are still needed.
func (p *Plan) advance(effects []Effect) []Effect {
	switch {
	case len(p.awaited) == 0:
	case p.waitEnds != 0:
		return p.ask(effects, searchEveryNs)
	default:
		return effects
	}
	p.attempt, p.waitEnds, p.question = nil, 0, 0
	for i, node := range p.nodes {
		p.ready[i] = node != id.Node{}
	}
	effects = append(effects, Effect{Kind: Changed})
	if p.Complete() {
		p.wasComplete, p.answerNs = true, firstAnswerNs
		return effects
	}
	return p.ask(effects, 0)
}

// retry frees the bundles of the current attempt, and starts another attempt after a pause. That attempt avoids the
// node failed.
func (p *Plan) retry(failed id.Node, now int64) (effects []Effect) {
	for len(p.attempt) > 0 {
		effects = p.release(effects, p.attempt[0])
	}
	if p.waitEnds != 0 && now >= p.waitEnds {
		p.waitAgain, p.waitNs = now+p.waitNs/4, min(2*p.waitNs, WaitMaxNs)
	}
	effects = p.ask(effects, p.pauseNs)
	p.failed, p.waitEnds, p.pauseNs = failed, 0, min(2*p.pauseNs, pauseMaxNs)
	return effects
}

// ask replaces the current question.
func (p *Plan) ask(effects []Effect, afterNs int64) []Effect {
	p.tickets++
	p.question = p.tickets
	return append(effects, Effect{Kind: Ask, Ticket: p.question, Ns: afterNs})
}

// reserve adds a node to the attempt, unless it has been asked already.
func (p *Plan) reserve(effects []Effect, node id.Node, waitNs int64) []Effect {
	if p.awaited[node] != 0 {
		return effects
	}
	p.tickets++
	p.attempt, p.awaited[node] = append(p.attempt, node), p.tickets
	return append(effects, Effect{Kind: Reserve, Node: node, Ticket: p.tickets, Ns: waitNs})
}

// release takes a node out of the attempt.
func (p *Plan) release(effects []Effect, node id.Node) []Effect {
	delete(p.awaited, node)
	p.attempt = slices.DeleteFunc(p.attempt, func(other id.Node) bool { return other == node })
	for i := range p.nodes {
		if p.nodes[i] == node && !p.ready[i] {
			p.nodes[i] = id.Node{}
		}
	}
	return append(effects, Effect{Kind: Release, Node: node})
}

package speculation

const (
	// SilentAfter is for how long nothing has arrived from a node when it counts as silent.
	SilentAfter = 2e9 // limits.md: speculationSilence
	// probeAfter is the part of that time before the node is asked a question. A healthy node sends nothing while its
	// tasks run.
	probeAfter = SilentAfter / 4
)

// Peer decides whether a node that runs attempts is silent. The zero value is a node that has never been asked.
type Peer struct {
	probing    bool
	probedAt   int64
	answeredAt int64
}

// StartProbe reports whether the node must be asked a question now. heardAt is when its latest frame has arrived. If it
// returns true, ProbeEnded follows when the node has answered or its link has closed.
func (p *Peer) StartProbe(heardAt, now int64) bool {
	if p.probing || now-max(heardAt, p.answeredAt) < probeAfter {
		return false
	}
	p.probing, p.probedAt = true, now
	return true
}

// ProbeEnded records the end of the question.
func (p *Peer) ProbeEnded(now int64) { p.probing, p.answeredAt = false, now }

// Silent reports whether the node has left a question unanswered, and has sent nothing else. It judges by the age of
// the question, so a node that nobody has asked for a while is not silent.
func (p *Peer) Silent(heardAt, now int64) bool {
	return p.probing && now-p.probedAt >= SilentAfter-probeAfter && now-heardAt >= SilentAfter
}

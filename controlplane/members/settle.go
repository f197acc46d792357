package members

import (
	"time"

	"github.com/mobula-dev/mobula/internal/deaths"
)

// settleCheckInterval is how long the result of a check for settled deaths is reused. A check visits every node.
const settleCheckInterval = 10 * time.Millisecond

// settlement is the result of the latest check.
type settlement struct {
	checked time.Time
	deaths  deaths.Digest // of all deaths
	settled bool          // every live node has reported that it has handled them
}

// isSettled reports whether a digest covers all deaths, and every live node has handled them. An earlier set of deaths
// never counts as settled, because a node may have died before it could report that set. The caller holds mu.
func (m *Members) isSettled(handled deaths.Digest, now time.Time) bool {
	if s := m.settlement; now.Sub(s.checked) >= settleCheckInterval {
		m.syncNodes()
		s = settlement{checked: now, deaths: m.allDeaths, settled: true}
		for _, at := range m.members {
			s.settled = s.settled && at.handled == s.deaths
		}
		m.settlement = s
	}
	return m.settlement.settled && m.settlement.deaths == handled
}

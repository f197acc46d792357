package pool

import "hash/crc32"

// farEvery says that one of this many requests goes to a member on another node even if a near one has room. A program
// that repeats a request until every replica has answered would otherwise never end. Python's handles do the same.
const farEvery = 128 // limits.md: serveFar

// take assigns a request to the best member with a free slot, if there is one. The caller holds mu, as it does for all
// methods below.
func (p *Pool[R]) take(affinity string) *member[R] {
	var best *member[R]
	if affinity != "" {
		best = p.preferred(crc32.ChecksumIEEE([]byte(affinity)))
	}
	if best == nil || best.ongoing >= p.spec.MaxOngoing {
		best = p.leastBusyNearby()
	}
	if best == nil {
		return nil
	}
	p.turn++
	best.ongoing++
	p.ongoing++
	return best
}

// leastBusyNearby returns a member with a free slot, or nil. It prefers the near members.
func (p *Pool[R]) leastBusyNearby() *member[R] {
	if len(p.near) > 0 {
		if p.turn%farEvery == farEvery-1 {
			if m := p.leastBusy(p.far, p.turn/farEvery); m != nil {
				return m
			}
		}
		if m := p.leastBusy(p.near, p.turn); m != nil {
			return m
		}
	}
	return p.leastBusy(p.running, p.turn)
}

// leastBusy returns a member with a free slot, or nil. turn decides among equals.
func (p *Pool[R]) leastBusy(members []*member[R], turn uint64) (best *member[R]) {
	n := uint64(len(members))
	for i := range n {
		m := members[(turn+i)%n]
		if !m.silent && m.ongoing < p.spec.MaxOngoing && (best == nil || m.ongoing < best.ongoing) {
			best = m
		}
	}
	return best
}

// preferred returns the member with the highest score for a key, or nil if all are silent. With such rendezvous
// hashing, a member that comes or goes moves only its own keys. Python's handles compute the same scores.
func (p *Pool[R]) preferred(key uint32) (best *member[R]) {
	var highest uint32
	for _, m := range p.running {
		x := (m.hash ^ key) * 0x9e3779b1
		if score := (x ^ x>>15) * 0x85ebca6b; !m.silent && (best == nil || score > highest) {
			best, highest = m, score
		}
	}
	return best
}

package failover

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Health is the result of probing a server. A higher value is better.
type Health int

const (
	// Silent means that the server did not respond. It may be down, or healthy but unreachable.
	Silent Health = iota
	// Down means that nothing listens on the server's port.
	Down
	// Leaderless means that the server responds but knows no leader.
	Leaderless
	// HasLeader means that the server knows a leader.
	HasLeader
)

// Outage is a period in which no reachable server has a leader.
type Outage struct {
	// Since is when the outage was noticed, or zero if there is no outage.
	Since time.Time
	// Certain is the last time at which there was certainly no leader, not even an unreachable one: so many servers
	// were down or leaderless that the rest could not form a quorum. No node is declared dead within one lease of that
	// time. Certain keeps its value after the outage. Zero means never.
	Certain time.Time
	// missing are the voters that do not answer.
	missing []string
}

// Outage returns the current outage.
func (c *Conn) Outage() Outage {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.outage
}

// watch probes the servers while calls are slow or failing, and until an outage is over.
func (c *Conn) watch(ctx context.Context) {
	for {
		var again <-chan time.Time
		kick := c.kick
		if c.troubled.Load() > 0 || !c.Outage().Since.IsZero() {
			c.probeAll(ctx)
			again, kick = time.After(pause), nil
		}
		select {
		case <-again:
		case <-kick:
		case <-ctx.Done():
			return
		}
	}
}

// probeAll probes all servers at once and selects the healthiest. In a tie it keeps the current server, unless a call
// to that server has failed. Otherwise it prefers the first to respond.
func (c *Conn) probeAll(ctx context.Context) {
	c.mu.Lock()
	servers, used := maps.Clone(c.servers), c.selection
	c.mu.Unlock()
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	type answer struct {
		address string
		health  Health
	}
	answers := make(chan answer)
	for address, s := range servers {
		go func() { answers <- answer{address, s.Probe(ctx)} }()
	}
	health, best := make(map[string]Health), answer{}
	for range servers {
		a := <-answers
		if health[a.address] = a.health; a.health > best.health && a.address != used.address {
			best = a
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	better := used.failed.Swap(false) && best.health == HasLeader || best.health > max(health[used.address], Down)
	if better && c.servers[best.address] != nil {
		c.use(best.address)
	}
	if max(best.health, health[used.address]) == HasLeader || len(c.voters) < 2 {
		c.outage = Outage{Certain: c.outage.Certain}
		return
	}
	c.outage.note(began, c.voters, health)
}

// note records a round of probes that found no leader.
func (o *Outage) note(at time.Time, voters []string, health map[string]Health) {
	if o.Since.IsZero() {
		o.Since = at
	}
	o.missing = nil
	silent := 0
	for _, address := range voters {
		if health[address] == Silent {
			silent++
		}
		if health[address] < Leaderless {
			o.missing = append(o.missing, address)
		}
	}
	if silent <= len(voters)/2 {
		o.Certain = at
	}
}

// explain replaces the error of a call if the cause is that too few servers remain.
func (c *Conn) explain(err error) error {
	missing, all := c.Outage().missing, len(c.Voters())
	if len(missing) == 0 || all-len(missing) > all/2 {
		return err
	}
	return status.Error(codes.Unavailable, fmt.Sprintf("no majority of the %d servers answers (missing: %s). ", all,
		strings.Join(missing, ", "))+
		"Existing tasks, objects and actors keep working; names, keys, "+
		"lists and scheduling on more nodes need a majority: "+
		`start the servers again, or see "mobula controlplane recover"`)
}

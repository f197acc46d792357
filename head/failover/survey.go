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

// Health is how a server is; more is better.
type Health int

const (
	// Silent is a server of which nothing is known: it may be gone, or well and out of reach.
	Silent Health = iota
	// Down is one at whose port nobody listens.
	Down
	// Leaderless is one that answers, and knows no leader.
	Leaderless
	// Led is one that knows a leader.
	Led
)

// Outage is a time in which no server that the node reaches has a leader.
type Outage struct {
	// Since is when it was noticed; zero when there is none.
	Since time.Time
	// Certain is when it was last certain that there is no leader at all, not even out of reach: so many servers were down or leaderless that
	// the rest are no majority. Nobody gives a node up within a lease from then. It stays when the outage is over; zero is never.
	Certain time.Time
	// missing are the voters that do not answer.
	missing []string
}

// Outage returns the one that goes on.
func (c *Conn) Outage() Outage {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.outage
}

// watch surveys the servers while calls are troubled, and until an outage is over.
func (c *Conn) watch(ctx context.Context) {
	for {
		var again <-chan time.Time
		kick := c.kick
		if c.troubled.Load() > 0 || !c.Outage().Since.IsZero() {
			c.survey(ctx)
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

// survey asks all servers at once, and uses the best. Of equals that is the one in use, unless it has failed a call; else the first to answer.
func (c *Conn) survey(ctx context.Context) {
	c.mu.Lock()
	servers, used := maps.Clone(c.servers), c.turn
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
	better := used.failed.Swap(false) && best.health == Led || best.health > max(health[used.address], Down)
	if better && c.servers[best.address] != nil {
		c.use(best.address)
	}
	if max(best.health, health[used.address]) == Led || len(c.voters) < 2 {
		c.outage = Outage{Certain: c.outage.Certain}
		return
	}
	c.outage.note(began, c.voters, health)
}

// note takes a survey that has found no leader.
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

// explain replaces the error of a call when its cause is that too few servers are left.
func (c *Conn) explain(err error) error {
	missing, all := c.Outage().missing, len(c.Voters())
	if len(missing) == 0 || all-len(missing) > all/2 {
		return err
	}
	return status.Error(codes.Unavailable, fmt.Sprintf("no majority of the %d servers answers (missing: %s). ", all, strings.Join(missing, ", "))+
		"Tasks, objects and actors that are known go on; names, keys, lists and work for further nodes need a majority: "+
		`start the servers again, or see "mobula controlplane recover"`)
}

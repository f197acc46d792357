package head

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/head/authority"
)

const (
	// beatEvery is how often a node says that it lives; beatSoon is how often it looks whether its room has changed while it has work.
	beatEvery, beatSoon = time.Second, 50 * time.Millisecond
	// beatTimeout bounds one beat.
	beatTimeout = 2 * time.Second
	// renewRetry is the pause after a certificate could not be renewed.
	renewRetry = 10 * time.Second
)

// load is what a beat says.
type load struct {
	free   []*mobulav1.Quantity
	queued uint32
}

func (l load) same(m load) bool {
	return l.queued == m.queued && slices.EqualFunc(l.free, m.free, func(a, b *mobulav1.Quantity) bool { return a.GetName() == b.GetName() && a.GetUnits() == b.GetUnits() })
}

// near reports whether what m says of the room still holds, by and large: of each resource there is some or none as before, and the amount has changed
// by less than an eighth of all, which is what an idle node has.
func (l load) near(m, idle load) bool {
	return (l.queued > 0) == (m.queued > 0) && len(l.free) == len(m.free) && !slices.ContainsFunc(l.free, func(q *mobulav1.Quantity) bool {
		before, all := m.units(q.GetName()), idle.units(q.GetName())
		change := max(before-q.GetUnits(), q.GetUnits()-before)
		return (q.GetUnits() > 0) != (before > 0) || change > all/8
	})
}

func (l load) units(name string) int64 {
	for _, q := range l.free {
		if q.GetName() == name {
			return q.GetUnits()
		}
	}
	return 0
}

// beat tells the control plane that the node lives and what it has free, until the context ends. A member that the cluster has given up, or that has not
// reached its head for a lease, shall end: that is before the others take it for dead, and do its work again. Nobody does the work of the head.
func (c *cluster) beat(ctx context.Context) {
	p := pulse{heard: time.Now(), suspended: suspended()}
	c.lease()()
	p.now.free, p.now.queued = c.h.node.Load()
	p.idle = p.now
	renewed := time.Now()
	for {
		p.wake(suspended())
		if p.due() {
			if why := c.beatOnce(ctx, &p); ctx.Err() != nil {
				return
			} else if why != nil {
				c.lose(why)
				return
			}
		}
		if time.Now().After(c.identity.Due()) && time.Since(renewed) > min(renewRetry, time.Until(c.identity.Expires())/4) {
			renewed = time.Now()
			if err := c.renew(ctx); err != nil && ctx.Err() == nil {
				c.h.log.Warn("the certificate of the node was not renewed; trying again", "error", err, "expires", c.identity.Expires())
			}
		}
		paused := time.Now()
		select {
		case <-time.After(p.pause()):
		case <-c.h.node.Reserved():
			p.behind = true
		case <-ctx.Done():
			return
		}
		if why := c.stoodStill(paused); why != nil {
			c.lose(why)
			return
		}
		p.now.free, p.now.queued = c.h.node.Load()
	}
}

// lease prepares the next lease of the node's workers. Those of the head need none.
func (c *cluster) lease() (renew func()) {
	if c.founder != nil {
		return func() {}
	}
	return c.h.node.Lease(leaseOfWorkers)
}

// stoodStill says why a member must end when the time since a moment, at most a beat and a pause ago, is a lease: nobody has heard of it, and its workers have ended.
func (c *cluster) stoodStill(since time.Time) error {
	if d := time.Since(since); d >= lease && c.founder == nil {
		return fmt.Errorf("it stood still for %v, as a process does that is stopped (SIGSTOP, a paused container, a debugger), and others have taken over its work", d.Round(100*time.Millisecond))
	}
	return nil
}

// pulse is what the beats of a node have said and heard.
type pulse struct {
	idle, now, told load
	heard           time.Time     // when the last beat was sent that was answered
	behind          bool          // the last beat was not taken, or the next must come at once
	suspended       time.Duration // of the machine, since it was started
}

// wake takes note of how long the machine has been suspended. Clocks stood still meanwhile, so that nothing here has noticed, but the head may have given the node
// up, if it runs on another machine: the node has a margin to find out.
func (p *pulse) wake(suspended time.Duration) {
	if nap := suspended - p.suspended; nap > 0 && time.Since(p.heard)+nap >= lease {
		p.behind = true
		p.heard = earlier(p.heard, time.Now().Add(margin-lease))
	}
	p.suspended = suspended
}

// due reports whether there is something to say.
func (p *pulse) due() bool {
	return p.behind || !p.now.near(p.told, p.idle) || time.Since(p.heard) >= beatEvery
}

// pause is how long nothing needs a look: a node that has work may have room again at any time.
func (p *pulse) pause() time.Duration {
	if p.behind || !p.now.same(p.idle) {
		return beatSoon
	}
	return beatEvery
}

// beatOnce sends a beat. It returns why the node must end, or nil.
func (c *cluster) beatOnce(ctx context.Context, p *pulse) error {
	sent, renew := time.Now(), c.lease()
	if c.founder != nil {
		p.heard = sent
	}
	ctx, cancel := context.WithDeadline(ctx, earlier(sent.Add(beatTimeout), p.heard.Add(lease)))
	defer cancel()
	_, err := controlPlaneClient(c.h.client).Beat(ctx, &mobulav1.BeatRequest{Ref: c.h.refOf(), Free: p.now.free, Queued: p.now.queued})
	p.behind = err != nil
	s := status.Convert(err)
	switch s.Code() {
	case codes.OK:
		p.heard, p.told = sent, p.now
		renew()
	case codes.NotFound: // the registration of the node is under way
		p.heard = sent
		renew()
	case codes.FailedPrecondition:
		return errors.New(s.Message())
	default:
		if why := c.stoodStill(sent); why != nil {
			return why
		}
		if silent := time.Since(p.heard); silent >= lease && c.founder == nil {
			why := fmt.Sprintf("the head at %s has not answered for %v", c.h.cfg.Join.Address, silent.Round(100*time.Millisecond))
			if s.Code() != codes.DeadlineExceeded {
				why += ": " + s.Message()
			}
			return errors.New(why)
		}
	}
	return nil
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

// lose has the node end, because its cluster goes on without it.
func (c *cluster) lose(why error) {
	c.h.log.Error("the node is cut off from its cluster and ends", "error", why)
	c.h.lost.Store(true)
	if c.h.cfg.Lost != nil {
		c.h.cfg.Lost(why)
	}
}

// renew takes the next certificate.
func (c *cluster) renew(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, beatTimeout)
	defer cancel()
	request, err := authority.Request(c.identity.Key())
	if err != nil {
		return err
	}
	if c.founder != nil {
		certificate, err := c.founder.authority.Issue(request, c.h.dir.node, true, time.Now(), c.founder.lifetime)
		if err != nil {
			return err
		}
		return c.identity.Replace(certificate)
	}
	answer, err := mobulav1.NewClusterServiceClient(c.h.client).Renew(ctx, &mobulav1.RenewRequest{SigningRequest: request})
	if err != nil {
		return err
	}
	return c.identity.Replace(answer.GetCertificate())
}

package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

const (
	// beatEvery is how often a node says that it lives; beatSoon is how often it looks whether its room has changed while it has work.
	beatEvery, beatSoon = time.Second, 50 * time.Millisecond
	// beatTimeout bounds one beat.
	beatTimeout = 2 * time.Second
	// lease is how long a node goes on without its servers. The others take it for dead when it was silent for margin longer, by when its workers have
	// ended: nothing runs twice.
	lease, margin = 5 * time.Second, time.Second
	// leaseOfWorkers is how long its workers live without that, should the node be stopped or hang: a moment longer than it takes the node to end them itself.
	leaseOfWorkers = lease + margin/4
	// leaseOfSoleServer stands for none: nobody else could give its work to others. The guard's clock can tell 24 days.
	leaseOfSoleServer = 20 * 24 * time.Hour
	// outageTimeout is that of head.Config.
	outageTimeout = 5 * time.Minute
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

// ErrNextLife is in the error of a server whose node has ended, while the cluster still needs its vote: whoever runs it opens it again.
var ErrNextLife = errors.New("its server goes on, with the next life of the node")

// beat tells the control plane that the node lives and what it has free, until the context ends. A node that the cluster has given up, or that has not
// reached it for a lease, shall end: that is before the others take it for dead, and do its work again.
func (c *cluster) beat(ctx context.Context, heard func()) {
	p := pulse{heard: time.Now(), answered: time.Now(), suspended: suspended(), behind: true, bound: c.server == nil}
	c.extend(&p, p.heard)
	p.now.free, p.now.queued = c.node.Load()
	p.idle = p.now
	var why error
	for why == nil && ctx.Err() == nil {
		if p.wake(suspended()); p.due() {
			why = c.beatOnce(ctx, &p)
		}
		if p.known {
			heard()
		}
		if why == nil {
			why = c.rest(ctx, &p)
		}
	}
	if ctx.Err() != nil {
		return
	}
	if c.server != nil && len(c.control.Voters()) > 1 {
		why = fmt.Errorf("%w; %w", why, ErrNextLife)
	}
	c.lose(why)
}

// rest waits until the node's load needs a look, and takes it. It returns why the node must end, or nil.
func (c *cluster) rest(ctx context.Context, p *pulse) error {
	paused := time.Now()
	select {
	case <-time.After(p.pause()):
	case <-c.node.Reserved():
		p.behind = true
	case <-ctx.Done():
	}
	p.now.free, p.now.queued = c.node.Load()
	return p.stoodStill(paused)
}

// extend has the lease of the node, and that of its workers, count from a moment.
func (c *cluster) extend(p *pulse, from time.Time) {
	p.heard = from
	length := leaseOfSoleServer
	if p.bound {
		length = leaseOfWorkers
	}
	c.node.Lease(length - time.Since(from))()
}

// stoodStill says why a node must end when the time since a moment, at most a beat and a pause ago, is a lease: nobody has heard of it, and its workers have ended.
func (p *pulse) stoodStill(since time.Time) error {
	if d := time.Since(since); d >= lease && p.bound {
		return fmt.Errorf("it stood still for %v, as a process does that is stopped (SIGSTOP, a paused container, a debugger), and others have taken over its work", d.Round(100*time.Millisecond))
	}
	return nil
}

// pulse is what the beats of a node have said and heard.
type pulse struct {
	idle, now, told load
	heard           time.Time     // from when the lease counts
	answered        time.Time     // when the last beat was sent that was answered
	bound           bool          // by a lease: not a sole server, nor one of which the others have not heard yet
	known           bool          // to the control plane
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
	sent := time.Now()
	if !p.bound {
		p.heard = sent
	}
	ctx, cancel := context.WithDeadline(ctx, earlier(sent.Add(beatTimeout), p.heard.Add(lease)))
	defer cancel()
	answer, err := c.records.Beat(ctx, &mobulav1.BeatRequest{Ref: c.ref, Free: p.now.free, Queued: p.now.queued})
	p.behind = err != nil
	switch s := status.Convert(err); s.Code() {
	case codes.OK:
		p.told, p.known = p.now, true
		c.learn(answer.GetServers())
	case codes.NotFound: // at first the registration of the node is under way
		if p.known {
			return errors.New("the cluster does not know it any more")
		}
	case codes.FailedPrecondition:
		return errors.New(s.Message())
	default:
		return cmp.Or(p.stoodStill(sent), c.unanswered(p, s))
	}
	p.bound = c.server == nil || len(c.control.Voters()) > 1
	p.answered = sent
	c.extend(p, sent)
	return nil
}

// unanswered returns why the node must end after a beat has failed, or nil. While it is certain that there is no leader, nobody can give the node up:
// it keeps its lease, and with it all that it runs.
func (c *cluster) unanswered(p *pulse, s *status.Status) error {
	outage := c.control.Outage()
	if outage.Certain.After(p.heard) && time.Since(p.heard) < lease && time.Since(p.answered) < cmp.Or(c.cfg.OutageTimeout, outageTimeout) {
		c.extend(p, outage.Certain)
	}
	if !p.bound || time.Since(p.heard) < lease {
		return nil
	}
	who := "the control plane"
	if len(c.control.Voters()) < 2 {
		who = "the head at " + c.control.Address()
	}
	why := fmt.Sprintf("%s has not answered for %v", who, time.Since(p.answered).Round(100*time.Millisecond))
	if s.Code() != codes.DeadlineExceeded {
		cause, _, _ := strings.Cut(s.Message(), ". ") // what follows says what still works
		why += ": " + cause
	}
	return errors.New(why)
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

package replica

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/mobula-dev/mobula/controlplane/group"
	"github.com/mobula-dev/mobula/controlplane/peer"
	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Times, in election timeouts.
const (
	// steadyAfter is how long a server must have been healthy before it receives a leadership, and the minimum time
	// between two such transfers of a shard.
	steadyAfter = 6
	// rememberEvery is how often the progress of the other servers is saved.
	rememberEvery = 20
)

const (
	joining = mobulav1.ServerStatus_SERVER_STATUS_JOINING
	voting  = mobulav1.ServerStatus_SERVER_STATUS_VOTING
	leaving = mobulav1.ServerStatus_SERVER_STATUS_LEAVING
)

// reconciler does this server's part in bringing the shards in line with the layout. Each pass starts from the current
// state, so the next pass retries whatever failed.
type reconciler struct {
	*Server
	remembered time.Time
	moved      [MaxShards]time.Time // When each shard's leadership was last transferred.
	complaint  string               // The last error that was logged.
}

func newReconciler(s *Server) *reconciler { return &reconciler{Server: s, remembered: time.Now()} }

func (k *reconciler) run() {
	for {
		woken, pause := k.wake.Wait(), k.net.ElectionTimeout/2
		before := k.layout()
		err := k.reconcile(k.running)
		switch {
		case errors.Is(err, ErrDamaged):
			k.abort(err)
		case err != nil && err.Error() != k.complaint && k.running.Err() == nil:
			k.complaint = err.Error()
			k.cfg.Logger.Info("a change of the control plane's servers or shards has to wait", "error", err)
		case err == nil && k.layout() != before:
			pause = 0
		case err == nil && !converged(before):
			pause /= 10
		}
		if !k.idle(woken, pause) {
			return
		}
	}
}

// converged reports whether a layout requires no further change.
func converged(l *mobulav1.Layout) bool {
	return len(withStatus(l, voting)) == len(l.GetServers()) &&
		!slices.ContainsFunc(l.GetShards(), func(r *mobulav1.ShardRecord) bool { return !r.GetServing() })
}

// withStatus returns the ids of the servers that have one of some statuses.
func withStatus(l *mobulav1.Layout, statuses ...mobulav1.ServerStatus) (servers []string) {
	for _, r := range l.GetServers() {
		if slices.Contains(statuses, r.GetStatus()) {
			servers = append(servers, r.GetId())
		}
	}
	return servers
}

// recordOf returns the record of a server, or nil.
func recordOf(l *mobulav1.Layout, server string) *mobulav1.ServerRecord {
	if i := slices.IndexFunc(l.GetServers(),
		func(r *mobulav1.ServerRecord) bool { return r.GetId() == server }); i >= 0 {
		return l.GetServers()[i]
	}
	return nil
}

func (k *reconciler) reconcile(ctx context.Context) error {
	zero := k.zero().Stale()
	layout := zero.Layout()
	k.meet(layout)
	if slices.ContainsFunc(k.groups(), (*group.Group).Stalled) {
		return nil // All that follows would wait for the disk.
	}
	k.remember()
	for len(k.groups()) <= len(layout.GetShards()) {
		if err := k.openShard(ctx, layout.GetShards()[len(k.groups())-1].GetFounders()); err != nil {
			return err
		}
	}
	var errs []error
	for number, g := range k.groups() {
		if g.Leads() {
			errs = append(errs, k.lead(ctx, number))
		}
		if g.Leads() && number < zero.Shards() {
			// For watches and stale reads. Other calls update the mirror themselves.
			errs = append(errs, k.router.Mirror(ctx, zero, number))
		}
	}
	if k.zero().Leads() && !converged(layout) {
		errs = append(errs, k.router.Edit(ctx, k.conclude), k.router.Split(ctx))
	}
	return errors.Join(errs...)
}

// meet tells the mesh which servers exist. A server's own report of its address takes precedence over the layout, which
// may be stale.
func (k *reconciler) meet(l *mobulav1.Layout) {
	known := k.mesh.Known()
	lost := func(server string) bool {
		r := k.health.of(server)
		return k.HasLeader() && !r.answered && !r.since.IsZero() &&
			time.Since(r.since) > steadyAfter*k.net.ElectionTimeout
	}
	for _, r := range l.GetServers() {
		if known[r.GetId()].Address == "" || lost(r.GetId()) {
			k.mesh.Suggest(r.GetId(), r.GetAddress(), steadyAfter*k.net.ElectionTimeout)
		}
	}
	for server := range known {
		if k.removed(server) || (recordOf(l, server) == nil && !inAny(k.groups(), server) && lost(server)) {
			k.mesh.Forget(server)
		}
	}
}

// remember saves new addresses at once, and progress now and then.
func (k *reconciler) remember() {
	same := maps.EqualFunc(k.dir.read().Peers, k.mesh.Known(), func(a, b peer.Known) bool {
		return a.Address == b.Address
	})
	if !same || time.Since(k.remembered) > rememberEvery*k.net.ElectionTimeout {
		k.remembered = time.Now()
		k.rememberPeers()
	}
}

// inAny reports whether a server may be in one of the groups.
func inAny(groups []*group.Group, server string) bool {
	return slices.ContainsFunc(groups, func(g *group.Group) bool {
		voters, learners := g.Local().Members()
		return len(voters) == 0 || slices.Contains(voters, server) || slices.Contains(learners, server)
	})
}

// conclude updates the layout for servers that have joined or left all shards.
func (k *reconciler) conclude(l *mobulav1.Layout) error {
	groups := k.groups()
	if len(groups) <= len(l.GetShards()) {
		return nil
	}
	for _, r := range l.GetServers() {
		lacks := func(g *group.Group) bool {
			voters, _ := g.Local().Members()
			return !slices.Contains(voters, r.GetId())
		}
		if r.GetStatus() == joining && !slices.ContainsFunc(groups, lacks) {
			r.Status = voting
		}
	}
	for _, server := range withStatus(l, leaving) {
		if !inAny(groups, server) {
			markRemoved(l, server)
		}
	}
	return nil
}

// markRemoved moves a server to the layout's list of removed servers.
func markRemoved(l *mobulav1.Layout, server string) {
	l.Servers = slices.DeleteFunc(l.Servers, func(r *mobulav1.ServerRecord) bool { return r.GetId() == server })
	if !slices.Contains(l.GetRemoved(), server) {
		l.Removed = append(l.Removed[max(0, len(l.Removed)+1-state.MaxRemoved):], server)
	}
}

// step is a change of a group, and the server that it concerns.
type step struct {
	do     func(ctx context.Context, server string) error
	server string
}

// lead takes the next step for a shard that this server leads. It changes the members only after a linearizable read of
// the layout.
func (k *reconciler) lead(ctx context.Context, number int) error {
	if target := k.successor(k.layout(), number); target != "" {
		k.moved[number] = time.Now()
		return k.groups()[number].TransferLeadership(ctx, target)
	}
	if k.nextStep(k.layout(), number) == nil {
		return nil
	}
	zero, err := k.zero().Linearizable(ctx)
	if err != nil {
		return err
	}
	if next := k.nextStep(zero.Layout(), number); next != nil {
		return next.do(ctx, next.server)
	}
	return nil
}

// nextStep returns the change that brings a group's members closer to the layout, or nil. A server becomes a voter only
// when it has caught up, and is removed only if a majority of the remaining voters answers.
func (k *reconciler) nextStep(l *mobulav1.Layout, number int) *step {
	g, wanted := k.groups()[number], withStatus(l, joining, voting)
	voters, learners := g.Local().Members()
	answers := func(server string) bool { return server == k.mesh.Self() || g.KeepsUp(server) }
	for _, server := range slices.Concat(voters, learners) {
		// A server leaves shard 0 last, because shard 0 tells it to transfer the leadership of the other shards.
		stays := slices.Contains(wanted, server) || server == k.mesh.Self() ||
			(number == 0 && inAny(k.groups()[1:], server))
		if !stays && majorityWithout(voters, server, answers) {
			return &step{g.Remove, server}
		}
	}
	for _, server := range wanted {
		switch {
		case slices.Contains(voters, server):
		case !slices.Contains(learners, server):
			k.meet(l)
			k.remember() // From now on this server may need the new one in order to start.
			return &step{g.AddLearner, server}
		case g.KeepsUp(server):
			return &step{g.Promote, server}
		}
	}
	return nil
}

// majorityWithout reports whether a majority of the voters answers when one is taken out.
func majorityWithout(voters []string, out string, answers func(string) bool) bool {
	balance := 0
	for _, server := range voters {
		switch {
		case server == out:
		case answers(server):
			balance++
		default:
			balance--
		}
	}
	return balance > 0
}

// successor returns the server that should lead a shard instead of this one, if any. The shards are assigned
// round-robin to the healthy servers, starting with the leader of shard 0. Shard 0 is never moved for balance, because
// its leader holds the nodes' loads in memory.
func (k *reconciler) successor(l *mobulav1.Layout, number int) string {
	g, self, steady := k.groups()[number], k.mesh.Self(), steadyAfter*k.net.ElectionTimeout
	servers := withStatus(l, voting)
	if recordOf(l, self).GetStatus() == leaving || !k.health.fit(self) || g.Local().Full() != nil {
		return g.TransferTarget(func(server string) bool {
			return slices.Contains(servers, server) && k.health.fit(server)
		})
	}
	servers = slices.DeleteFunc(servers, func(server string) bool {
		return server != self && (!k.health.of(server).answered || !k.health.fit(server))
	})
	first := slices.Index(servers, k.zero().Leader())
	if first < 0 || !converged(l) || time.Since(k.moved[number]) < steady {
		return ""
	}
	due := servers[(first+number)%len(servers)]
	return g.TransferTarget(func(server string) bool {
		return server == due && time.Since(k.health.of(server).since) >= steady
	})
}

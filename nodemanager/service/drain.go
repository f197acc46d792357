package service

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/life"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A node that is drained takes no new work, and leaves its cluster when it has nothing any more that somebody needs. Its tasks end there. Other nodes fetch the
// values that lie there and that they need. When it has nothing else, they stop calling the actors there that can be made again elsewhere, and do that
// when it has left.

const (
	// drainLook is how often the node looks at what it still has, and drainTell how often it tells the others.
	drainLook, drainTell = 100 * time.Millisecond, time.Second
	// drainHush is how long other calls of actors wait for the last ones to end; after that they are let through for drainOpen.
	drainHush, drainOpen = 3 * time.Second, 10 * time.Second
	// drainFetches is how many values a node fetches at a time from one that is drained.
	drainFetches = 64
	// heldActors is how many actors are named that keep a node from leaving.
	heldActors = 5
)

// leaving is what a node that is drained has found when it looked last.
type leaving struct {
	looked chan struct{} // closed after the first look
	held   []string      // what keeps it from leaving, for people
	told   int64         // when it told the others last
	last   bool          // no more calls are sent to actors that can be made again elsewhere: nothing else is left
	turn   int64         // when that changes, while there are such calls
}

// Drain implements mobulav1.NodeServiceServer.
func (s *State) Drain(ctx context.Context, r *mobulav1.DrainRequest) (*mobulav1.DrainResponse, error) {
	n, err := s.attached()
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(checkText("reason", r.GetReason()), checkID("node", r.GetNodeId(), len(id.Node{}))); err != nil {
		return nil, err
	}
	switch {
	case !bytes.Equal(r.GetNodeId(), n.id[:]):
		return askOne(ctx, n, r.GetNodeId(), func(ctx context.Context, x *peerNode) (*mobulav1.DrainResponse, error) { return x.Drain(ctx, r) })
	case s.cfg.MayLeave == nil:
		return nil, status.Error(codes.FailedPrecondition, "this node keeps what its cluster knows, and cannot leave it: \"mobula down\" ends both")
	case s.cfg.Shutdown == nil:
		return nil, status.Error(codes.FailedPrecondition, "this node belongs to the driver that started it, and ends with it")
	}
	if err := s.cfg.MayLeave(ctx); err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	if r.GetForce() {
		s.cfg.Shutdown(cmp.Or(r.GetReason(), "it is drained by force"))
		return new(mobulav1.DrainResponse), nil
	}
	return n.drain(ctx, cmp.Or(r.GetReason(), "it is drained"))
}

// drain begins to drain the node, if nobody has, and returns what it still has.
func (n *Node) drain(ctx context.Context, reason string) (*mobulav1.DrainResponse, error) {
	recorded := make(chan error, 1)
	n.locked(func() {
		if n.draining != "" {
			recorded <- nil
			return
		}
		n.record(&mobulav1.Command{Kind: &mobulav1.Command_DrainNode{DrainNode: &mobulav1.DrainNode{Ref: n.nodeRef(), Reason: reason}}},
			func(result *mobulav1.CommandResult, failed *mobulav1.ErrorValue) {
				switch {
				case n.draining != "": // the effect has overtaken this answer, and an idle node may be ending already
					recorded <- nil
				case failed != nil:
					recorded <- status.Error(codes.Unavailable, failed.GetMessage())
				case result.GetCode() != mobulav1.ResultCode_RESULT_CODE_OK:
					recorded <- status.Error(codes.FailedPrecondition, result.GetMessage())
				default:
					n.beginDrain(reason)
					recorded <- nil
				}
			})
	})
	select {
	case err := <-recorded:
		if err != nil {
			return nil, err
		}
	case <-ctx.Done():
		return nil, status.FromContextError(ctx.Err()).Err()
	}
	select {
	case <-n.leaving.looked:
	case <-ctx.Done():
		return nil, status.FromContextError(ctx.Err()).Err()
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return &mobulav1.DrainResponse{Held: slices.Clone(n.leaving.held)}, nil
}

// beginDrain has the node take no new work, and leave when it can.
func (n *Node) beginDrain(reason string) {
	if n.draining != "" {
		return
	}
	n.draining = cmp.Or(reason, "it is drained")
	n.leaving.looked = make(chan struct{})
	n.log.Info("the node is drained: it takes no new work, and ends when it has nothing that somebody needs", "reason", n.draining)
	n.aside(n.leaveWhenIdle)
}

// leaveWhenIdle looks at what the node has until that is nothing, and ends it.
func (n *Node) leaveWhenIdle() {
	tick := time.NewTicker(drainLook)
	defer tick.Stop()
	for first := true; ; first = false {
		values, size, err := n.neededElsewhere()
		if err != nil {
			return // the node closes
		}
		idle := false
		n.locked(func() { idle = n.mayLeave(values, size) })
		if first {
			close(n.leaving.looked)
		}
		if s := n.state.Load(); idle && s != nil && s.cfg.Shutdown != nil {
			n.log.Info("the node has nothing left that somebody needs, and leaves")
			s.cfg.Shutdown("it was drained: " + n.draining)
			return
		}
		select {
		case <-tick.C:
		case <-n.ctx.Done():
			return
		}
	}
}

// neededElsewhere counts the values that lie in this node's store and that other nodes hold.
func (n *Node) neededElsewhere() (count int, size uint64, err error) {
	err = scan(n.ctx, n, n.dir.All(), scanPiece, func(o *ownership.Object) {
		v := o.Value()
		if v == nil || !v.Stored || n.abroad[o.ID] != nil {
			return
		}
		holders, _ := o.Holders()
		if slices.ContainsFunc(holders, func(s ownership.Session) bool { h := n.sessions[s]; return h != nil && h.link != nil }) {
			count, size = count+1, size+v.Size
		}
	}, nil)
	return count, size, err
}

// mayLeave reports whether nothing keeps the node from leaving, takes note of what does, and tells the other nodes how far it is.
func (n *Node) mayLeave(values int, size uint64) bool {
	held, calls := n.remains(values, size)
	was := n.leaving.last
	switch {
	case len(held) > 0:
		n.leaving.last = false
	case calls == 0:
		n.leaving.last = true
	case n.now < n.leaving.turn:
	case was: // calls that go on for long do not stop the others for as long
		n.leaving.last, n.leaving.turn = false, n.now+int64(drainOpen)
	default:
		n.leaving.last, n.leaving.turn = true, n.now+int64(drainHush)
	}
	if was != n.leaving.last || n.leaving.told == 0 || n.now-n.leaving.told >= int64(drainTell) {
		n.leaving.told = n.now
		n.tellDraining()
	}
	if calls > 0 {
		held = append(held, several(calls, "call of an actor", "calls of actors"))
	}
	n.leaving.held = held
	quiet := true
	for _, s := range n.sessions {
		quiet = quiet && (s.link == nil || s.link.quiet && s.withheld == nil)
	}
	return n.leaving.last && quiet && len(held) == 0
}

// remains says, for people, what the node has that keeps it from leaving, and how many calls there are beside that of actors that can be made again elsewhere.
func (n *Node) remains(values int, size uint64) (held []string, calls int) {
	tasks, programs := 0, 0
	for _, j := range n.jobs {
		tasks += j.tasks
	}
	var actors []string
	for _, a := range n.actors {
		switch {
		case a.Foreign() || a.State() == life.Dead || a.alias != nil:
		case a.creation.from.link != nil && a.creation.from.link.session != nil && a.Movable():
			calls += a.Waiting() + len(a.Flying())
		default:
			actors = append(actors, "actor "+a.String()+", which cannot be made again elsewhere")
		}
	}
	for _, s := range n.sessions {
		if s.link == nil && s.worker == nil {
			programs++
		}
	}
	if tasks > calls {
		held = append(held, several(tasks-calls, "task", "tasks"))
	}
	if programs > 0 {
		held = append(held, several(programs, "program that is connected to it", "programs that are connected to it"))
	}
	if values > 0 {
		held = append(held, fmt.Sprintf("%s, %d bytes", several(values, "value that another node needs", "values that other nodes need"), size))
	}
	slices.Sort(actors)
	if more := len(actors) - heldActors; more > 0 {
		actors = append(actors[:heldActors], several(more, "more actor", "more actors"))
	}
	return append(held, actors...), calls
}

func several(count int, one, many string) string {
	if count == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", count, many)
}

// tellDraining tells the other nodes how far this one is.
func (n *Node) tellDraining() {
	m := &mobulav1.Vacancy{Draining: mobulav1.Draining_DRAINING_BEGUN}
	if n.leaving.last {
		m.Draining = mobulav1.Draining_DRAINING_LAST
	}
	for _, s := range n.sessions {
		if s.link != nil {
			s.link.quiet = s.link.quiet && n.leaving.last
			n.send(s, mobulav1.FrameKind_FRAME_KIND_VACANCY, m)
		}
	}
}

// onDraining hears from another node that it is about to leave.
func (n *Node) onDraining(l *link, how mobulav1.Draining) {
	if how == mobulav1.Draining_DRAINING_QUIET {
		l.quiet = true
		return
	}
	last := how == mobulav1.Draining_DRAINING_LAST
	l.draining = true
	n.life.Drained(&l.Executor, last, n.now)
	n.carry()
	if last && len(l.backlog) == 0 { // else it says so again
		n.send(l.session, mobulav1.FrameKind_FRAME_KIND_VACANCY, &mobulav1.Vacancy{Draining: mobulav1.Draining_DRAINING_QUIET})
	}
	n.fetchAll(l)
}

// fetchAll brings the values here that are needed and lie at another node, some at a time.
func (n *Node) fetchAll(l *link) {
	fetching := 0
	for _, oid := range slices.SortedFunc(maps.Keys(n.abroad), func(a, b id.Object) int { return bytes.Compare(a[:], b[:]) }) {
		x, o := n.abroad[oid], n.dir.Lookup(oid)
		switch {
		case x == nil || x.link != l || o == nil || fetching >= drainFetches:
		case o.Value() == nil:
			n.want(o)
		case o.Value().Stored:
			fetching++
			if !x.fetching {
				n.bringFirst(o, func() {})
			}
		}
	}
}

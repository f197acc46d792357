package simulator

import (
	"cmp"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// saveCheckpoint makes a put the checkpoint of the actor that runs the script.
func (s *script) saveCheckpoint(x *work) {
	in, oid := s.incarnation, x.id.Object(0)
	s.process.send(mobulav1.FrameKind_FRAME_KIND_CHECKPOINT, &mobulav1.Checkpoint{ActorId: in.id[:], ObjectId: oid[:]})
	if !in.isReplacement() {
		in.actor.checkpoints = append(in.actor.checkpoints, x)
	}
}

// restoreCheckpoint reads the checkpoint that a constructor has got, if any, and checks that it is recent enough.
func (s *script) restoreCheckpoint() {
	h, actor, restored := s.history, s.work, -1
	if s.incarnation.isReplacement() {
		return
	}
	if actor.op.Durable {
		s.restoreDurably()
		return
	}
	if data, ok := s.readCheckpoint(); !ok {
		return
	} else if data != nil {
		origin := decodeContents(data).origin
		restored = slices.IndexFunc(actor.checkpoints, func(x *work) bool { return x.number == origin })
		if restored < 0 {
			h.report(staleCheckpoint, actor, "%v gets %x, which it has not saved", s.run, data)
			return
		}
	}
	if newer := filter(actor.checkpoints[restored+1:], func(x *work) bool { return mustBeKept(h, x) }); len(newer) > 0 {
		h.report(staleCheckpoint, actor, "%v starts without its checkpoint %v", s.run, newer[0])
	}
}

// readCheckpoint returns the bytes of the checkpoint that a constructor has got, or nil if it has got none. It returns
// false if the constructor is stopped meanwhile. A checkpoint from the control plane has a new id.
func (s *script) readCheckpoint() (data []byte, ok bool) {
	p, arg := s.process, s.attempt.GetCheckpoint()
	if arg == nil {
		return nil, true
	}
	s.history.counts["restored checkpoint"]++
	value := arg.GetValue()
	if oid := id.Object(arg.GetObjectId()); len(value) == 0 {
		p.hold(oid)
		defer p.release(oid)
		o := p.objects[oid]
		o.expected = true
		p.send(mobulav1.FrameKind_FRAME_KIND_GET, &mobulav1.Get{ObjectIds: oid[:]})
		if s.block(func() bool { return o.value != nil }); s.cancelled {
			return nil, false
		}
		value = o.value
	}
	v := decode[mobulav1.Value](value)
	if v.GetBlock() == nil {
		return v.GetMeta(), true
	}
	return p.query(&mobulav1.Query{Kind: &mobulav1.Query_CopyBlock{CopyBlock: v.GetBlock()}}).GetBlockData(), true
}

// mustBeKept reports whether a checkpoint has had time to reach the actor's owner and the control plane.
func mustBeKept(h *history, x *work) bool {
	in, until := x.parent.incarnation, x.at+commitTime
	return cmp.Or(in.ended, h.clock.Now()) > until && !slices.ContainsFunc(h.nodes, func(n *node) bool {
		return n.isLost() && n.lost < until || h.disturbed(n, x.at-2*commitTime, until)
	}) && !slices.ContainsFunc(h.partitions, func(p *partition) bool { return p.from < until })
}

// isServer reports whether a machine keeps the files of all large checkpoints.
func (m *machine) isServer() bool { return int(m.number) <= m.world.scenario.Servers }

// hasLostCheckpoint reports whether an actor may have lost all copies of a large checkpoint. Those are on its node and
// on a majority of the servers, or on one other node if no node is a server.
func hasLostCheckpoint(h *history, x *work) bool {
	large := x.op.LargeState || slices.ContainsFunc(x.checkpoints, func(saved *work) bool { return saved.op.Stored })
	if !large {
		return false
	}
	if servers := h.nodes[0].machine.world.scenario.Servers; servers > 0 {
		return slices.ContainsFunc(h.hosts(x), (*node).isLost) &&
			count(h.nodes, func(n *node) bool { return n.isLost() && n.machine.isServer() }) > servers/2
	}
	// A drained host leaves one copy, until the actor has restarted.
	return slices.ContainsFunc(h.hosts(x), (*node).isDown) && count(h.nodes, (*node).isDown) > 1 &&
		slices.ContainsFunc(h.nodes, (*node).isLost)
}

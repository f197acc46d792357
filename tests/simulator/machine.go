package simulator

import (
	"bytes"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/tests/framework/memdisk"
	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// machine runs the epochs of one node, one after another.
type machine struct {
	sendsUntil, receivesUntil time.Duration // until when its link is busy with values

	world   *world
	number  scenario.Node
	node    *node // the latest epoch
	off     bool
	booting bool // the next epoch will start

	joinedLate bool
	disk       memdisk.Disk // It outlasts the epochs.
}

func (m *machine) id() id.Node { return nodeID(m.number) }

func nodeID(number scenario.Node) id.Node {
	return id.Node(bytes.Repeat([]byte{0x11 * byte(number)}, len(id.Node{})))
}

func (m *machine) isPaused() bool { return m.node.thaw != nil }

// isChanging reports whether the node is about to start, to stop or to be declared dead.
func (m *machine) isChanging() bool {
	n := m.node
	if n.exited != 0 {
		return m.booting || n.declaredDead == 0 && m.world.servers.Stale().Alive(n.ref)
	}
	return !n.heard || n.isDown() || n.stopping
}

// boot starts the next epoch as soon as the machine can join the cluster.
func (m *machine) boot() {
	w := m.world
	if m.booting = true; m.off {
		m.off = false
		w.wiring.changed()
	}
	if w.servers.outages > 0 || !w.wiring.connects(m, nil) {
		w.clock.After(time.Second/2, m.boot)
		return
	}
	m.booting = false
	m.node = startNode(m)
}

// kill kills the node's process and its workers. Without power, the machine also falls silent.
func (m *machine) kill(losesPower bool) {
	n, w := m.node, m.world
	if n.exited != 0 {
		return
	}
	n.lostPower, m.off = losesPower, losesPower
	n.markLost()
	n.exit()
	w.wiring.changed()
	if !losesPower {
		w.clock.After(time.Duration(1+w.wiring.rand.IntN(30))*time.Millisecond, func() { w.servers.reportExit(n) })
	}
}

package forward_test

import (
	"bytes"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

// unansweredGroup is a group with one bundle on each of two nodes. The first node manages it. The second node has
// reserved its bundle, but its answer is not committed until release is called.
type unansweredGroup struct {
	manager, host *nodetest.World
	d             *nodetest.Peer
	id            []byte
	release       func()
}

func openUnansweredGroup(t *testing.T) *unansweredGroup {
	t.Helper()
	g := new(unansweredGroup)
	g.manager, g.host = nodetest.OpenTwo(t)
	g.d, g.release = g.manager.Driver(), g.host.Control.HoldCommands()
	t.Cleanup(g.release)
	var e *mobulav1.ErrorValue
	if g.id, e = g.d.Group(1, strictSpread, 1, 1); e != nil {
		t.Fatal(e)
	}
	synctest.Wait()
	return g
}

// updates returns the versions of the record that the manager has written.
func (g *unansweredGroup) updates() (all []*mobulav1.GroupRecord) {
	for _, c := range g.manager.Control.Sent(func(c *mobulav1.Command) bool { return c.GetUpdateGroup() != nil }) {
		all = append(all, c.GetUpdateGroup())
	}
	return all
}

// requests returns how many different requests the manager has recorded for the second node.
func (g *unansweredGroup) requests() int {
	seen := make(map[uint64]bool)
	for _, r := range g.updates() {
		for _, h := range r.GetHosts() {
			if g.isHost(h) {
				seen[h.GetSince()] = true
			}
		}
	}
	return len(seen)
}

func (g *unansweredGroup) isHost(h *mobulav1.GroupHost) bool {
	return bytes.Equal(h.GetNode().GetNodeId(), g.host.N.ID[:])
}

// rewrite stores the latest version of the record again, with the hosts that pass a test.
func (g *unansweredGroup) rewrite(keep func(*mobulav1.GroupHost) bool) {
	all := g.updates()
	r := all[len(all)-1]
	hosts := slices.DeleteFunc(slices.Clone(r.GetHosts()), func(h *mobulav1.GroupHost) bool { return !keep(h) })
	g.manager.Control.Groups.Apply(&mobulav1.Command{Kind: &mobulav1.Command_UpdateGroup{
		UpdateGroup: &mobulav1.GroupRecord{GroupId: g.id, Update: r.GetUpdate(), Hosts: hosts},
	}})
	synctest.Wait()
}

// If the host freed its bundle to reserve it again, other work could take resources that the host has promised.
func TestAHostKeepsItsReservationWhileTheRecordRepeatsTheRequest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := openUnansweredGroup(t)
		g.rewrite(func(*mobulav1.GroupHost) bool { return true })
		g.release()
		answers := g.host.Control.Sent(func(c *mobulav1.Command) bool { return c.GetAnswerGroup() != nil })
		if len(answers) != 1 || answers[0].GetAnswerGroup().GetRefusal() != "" {
			t.Errorf("the answers to one request are %v", answers)
		}
	})
}

// The control plane may choose a node until the first heartbeat after its drain has begun.
func TestADrainingHostRefusesNewBundles(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		manager, host := nodetest.OpenTwo(t)
		host.Driver() // Its job keeps the node in the cluster.
		host.Locked(func(n *nodetest.Node) { n.Drainer.Begin("a test") })
		if _, e := manager.Driver().Group(1, strictSpread, 1, 1); e != nil {
			t.Fatal(e)
		}
		synctest.Wait()
		answers := host.Control.Sent(func(c *mobulav1.Command) bool { return c.GetAnswerGroup() != nil })
		if len(answers) == 0 || answers[0].GetAnswerGroup().GetRefusal() != "it is being drained" {
			t.Errorf("the answers of the draining node are %v", answers)
		}
	})
}

func TestAGroupIsPlacedAgainIfAHostDoesNotAnswer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := openUnansweredGroup(t)
		time.Sleep(10 * time.Second)
		if got := g.requests(); got < 2 {
			t.Errorf("the manager still waits, after %d requests", got)
		}
	})
}

func TestAnAttemptIsGivenUpAtOnceIfAHostIsLostBeforeItAnswers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := openUnansweredGroup(t)
		if got := g.d.FreeCPUs(); got != 0 {
			t.Fatalf("the manager has not reserved its own bundle, and has %d units free", got)
		}
		g.manager.Knows()
		g.rewrite(func(h *mobulav1.GroupHost) bool { return !g.isHost(h) })
		if got := g.d.FreeCPUs(); got != kernel.Unit {
			t.Errorf("the manager keeps the bundle of the failed attempt, and has %d units free", got)
		}
	})
}

func TestAGroupThatFitsOnItsCreatorsNodeStaysThere(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, _ := nodetest.OpenTwo(t, func(here, _ *kernel.Config) { here.Resources.CPUs = 2 * kernel.Unit })
		d := here.Driver()
		if _, e := d.Group(1, nil, 1, 1); e != nil { // The fake control plane would use both nodes.
			t.Fatal(e)
		}
		synctest.Wait()
		if got := d.FreeCPUs(); got != 0 {
			t.Errorf("the creator's node has %d units free", got)
		}
	})
}

package service

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

var onFarNode = options(func(o *mobulav1.Options) { o.NumCpus, o.Resources = new(int64), map[string]int64{"far": unit} })

var alwaysRestarts = options(func(o *mobulav1.Options) { o.MaxRestarts = new(int32(-1)) })

// sent returns the commands that the control plane has received and that satisfy a condition.
func (c *control) sent(wanted func(*mobulav1.Command) bool) []*mobulav1.Command {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(c.commands), func(m *mobulav1.Command) bool { return !wanted(m) })
}

func TestAnActorRestartsOnlyAfterTheNodeThatWasCutOffHasStoppedIt(t *testing.T) {
	t.Parallel()
	here, there := openTwo(t, func(here, there *Config) {
		here.HeartbeatInterval, there.HeartbeatInterval = time.Hour, time.Hour
		there.Resources.Custom = map[string]int64{"far": 2 * unit}
	})
	d, _ := here.pythonDriver()
	actor := d.submit(d.template(anActor, detachedActor, onFarNode, alwaysRestarts))
	old := there.pythonWorker()
	old.done(old.executes(actor), "made")
	d.result(actor, 0)

	here.cut()
	var request *mobulav1.PutKey
	wait.UntilMet(t, func() string {
		for _, c := range here.control.sent(func(c *mobulav1.Command) bool { return c.GetPutKey().GetNamespace() == keyspace.Fences }) {
			request = c.GetPutKey()
			return ""
		}
		return "the owner has not fenced the link"
	})
	wait.UntilMet(t, func() (unmet string) { // The constructor also waits until the node has looked for a recorded kill.
		here.locked(func(n *Node) {
			if a := n.actors.get(actor.id); a.State() != lifecycle.Restarting || a.CreationTask().Missing() != 1 {
				unmet = fmt.Sprintf("before the confirmation, the actor is %v and its constructor waits for %d things", a.State(), a.CreationTask().Missing())
			}
		})
		return unmet
	})
	there.n.fencer.onRequest(request.GetKey(), id.Job(request.GetValue())) // The two fake control planes share no keys.
	there.locked(func(n *Node) {
		if n.workers.get(old.process.Worker()) != nil || len(n.actors.dead) > 0 {
			t.Error("after the confirmation, the old incarnation still has its process or is listed")
		}
	})
	here.control.mu.Lock()
	delete(here.control.keys, keyspace.Fences+"\x00"+request.GetKey())
	here.control.mu.Unlock()

	wait.UntilMet(t, func() (unmet string) { // The job uses the same node again.
		there.locked(func(n *Node) {
			if a := n.actors.get(actor.id); a == nil || a.State() != lifecycle.Creating || a.Incarnation() != 2 {
				unmet = "the second incarnation has not reached the node"
			}
		})
		return unmet
	})
	if deaths := there.control.sent(func(c *mobulav1.Command) bool { return c.GetMarkActorDead() != nil }); len(deaths) > 0 {
		t.Errorf("the node that was cut off has recorded %v", deaths)
	}
}

// cutWithFullKeys breaks the link to a node that runs an actor, while the key-value table is full.
func cutWithFullKeys(t *testing.T, reserveFull bool) (here *world, d *peer) {
	t.Helper()
	here, there := openTwo(t, onlyThere, func(here, there *Config) { here.HeartbeatInterval, there.HeartbeatInterval = time.Hour, time.Hour })
	d = here.driver()
	actor := d.submit(d.template(anActor, onFarNode, alwaysRestarts))
	there.worker().resumes(actor)
	d.result(actor, 0)
	here.control.locked(func() { here.control.full, here.control.reserveFull = true, reserveFull })
	here.cut()
	return here, d
}

// awaitFence waits until the control plane has the key of a fence.
func (w *world) awaitFence() {
	w.t.Helper()
	wait.UntilMet(w.t, func() string {
		if keys, err := keysOf(w.t.Context(), w.n.shared, keyspace.Fences, false); len(keys) == 0 {
			return fmt.Sprintf("there is no fence (error: %v)", err)
		}
		return ""
	})
}

func TestAFenceIsWrittenAlthoughProgramsHaveFilledTheKeys(t *testing.T) {
	t.Parallel()
	here, d := cutWithFullKeys(t, false)
	here.awaitFence()
	d.silence()
}

func TestAFenceThatHasNoRoomInTheReserveWarnsAndWaits(t *testing.T) {
	t.Parallel()
	here, d := cutWithFullKeys(t, true)
	if text := d.warning(); !strings.Contains(text, "key-value table is full") {
		t.Errorf("the warning is %q", text)
	}
	here.control.locked(func() { here.control.reserveFull = false })
	here.awaitFence()
}

func TestANodeThatDeclinesALaterIncarnationDoesNotEndTheActor(t *testing.T) {
	t.Parallel()
	owner := &link{session: new(session)}
	creation := &task{tmpl: &template{kind: mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR}, from: &session{link: owner}}
	creation.Init(new(lifecycle.Spec))
	creation.SetAttempt(2)
	encoded := bareNode().tasks.encodeError(creation, &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE, CallSite: "here"})
	if e := errorvalue.Decode(encoded); !declines(e) {
		t.Errorf("the owner takes %v for a failure of the constructor", e)
	}
}

func TestAnAliasReachesAnActorOnAnotherNode(t *testing.T) {
	t.Parallel()
	here, there := openBoth(t)
	d := here.driver()
	class := d.template(anActor, onFarNode, options(func(o *mobulav1.Options) { o.GetIfExists = true }), options(func(o *mobulav1.Options) { o.Name = "one" }))
	first := d.submit(class)
	host := there.worker()
	host.done(host.executes(first), "made")
	d.result(first, 0)
	alias := d.submit(class)
	d.result(alias, 0)
	called := d.submit(d.template(aMethod), on(alias))
	host.done(host.executes(called), "called")
	if got := d.result(called, 0); got != "called" {
		t.Errorf("the call gives %q", got)
	}
}

// The record of a final death would free the actor's name, although the actor runs again on another node.
func TestAClosingNodeLeavesTheRestartOfAnActorToItsOwner(t *testing.T) {
	t.Parallel()
	here, there := openTwo(t, onlyThere)
	d := here.driver()
	created := d.submit(d.template(anActor, options(farActor), restarts(1)))
	far := there.worker()
	far.done(far.executes(created), "made")
	d.result(created, 0)

	var a *actor
	there.locked(func(n *Node) { a, n.loop.closed = n.actors.byID[created.id], true }) // Close would stop the recorder before it has sent much.
	defer there.locked(func(n *Node) { n.loop.closed = false })
	there.cut()
	wait.UntilMet(t, func() (why string) {
		there.locked(func(*Node) {
			if a.State() != lifecycle.Dead {
				why = "the actor has not stopped"
			}
		})
		return why
	})
	if err := there.n.recorder.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	if deaths := there.control.sent(func(c *mobulav1.Command) bool { return c.GetMarkActorDead().GetNoRestart() }); len(deaths) > 0 {
		t.Errorf("the closing node has recorded %v", deaths)
	}
}

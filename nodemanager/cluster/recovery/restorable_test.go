package recovery_test

import (
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/cluster/recovery"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

func restorableActor(m *mobulav1.Template) {
	nodetest.DetachedActor(m)
	alwaysRestarts(m)
	m.Options.Name = ""
}

func persistent(c *kernel.Config) { c.Persistent = true }

func warnedOf(p *nodetest.Peer, reason string) {
	p.T.Helper()
	if text := p.Warning(); !strings.Contains(text, "despite max_restarts") || !strings.Contains(text, reason) {
		p.T.Errorf("the warning is %q", text)
	}
}

func TestTheCreatorOfARestorableActorWithATooLargeArgumentIsWarnedAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d, _ := nodetest.Open(t, persistent).PythonDriver()
		large := nodetest.Refs(d.Put(d.Write(make([]byte, recovery.StoredSnapshotMax+1))))
		d.Submit(d.Template(nodetest.AnActor, nodetest.InPython, alwaysRestarts), large)
		d.Silence() // This actor is not meant to outlive its node.
		class := d.Template(nodetest.AnActor, restorableActor)
		d.Submit(class, large)
		warnedOf(d, "more than 32 MiB")
		d.Submit(class, large)
		d.Silence()
	})
}

func TestADetachedActorKeepsItsSpecWhenItSavesACheckpoint(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, persistent)
		d, wk := w.PythonDriver()
		actor := d.Submit(d.Template(nodetest.AnActor, restorableActor))
		wk.Resumes(actor)
		d.Result(actor, 0)
		wk.Saves(actor, "one")
		d.Silence()
		deleted := w.Control.Sent(func(c *mobulav1.Command) bool { return c.GetDeleteKey() != nil })
		if len(deleted) > 0 {
			t.Errorf("the node has sent %v", deleted)
		}
		w.Control.Locked(func() {
			saved := w.Control.Checkpoints[string(actor.ID[:])]
			if nodetest.Text(saved.GetState().GetValue()) != "one" {
				t.Errorf("the record is %v", saved)
			}
		})
	})
}

func TestTheCreatorOfARestorableActorIsWarnedIfItsSpecHasNoRoom(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, persistent)
		w.Control.Locked(func() { w.Control.Full = true })
		d, wk := w.PythonDriver()
		actor := d.Submit(d.Template(nodetest.AnActor, restorableActor))
		constructor := wk.Executes(actor)
		warnedOf(d, "table is full") // The spec is written before the constructor returns.
		wk.Done(constructor, "made")
		d.Result(actor, 0)
	})
}

func TestTheSpecOfARestorableActorIsDeletedWhenItsConstructorFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, persistent)
		d, wk := w.PythonDriver()
		actor := d.Submit(d.Template(nodetest.AnActor, restorableActor))
		wk.Failed(wk.Executes(actor))
		d.Outcome(actor)
		synctest.Wait()
		if len(w.Control.Sent(func(c *mobulav1.Command) bool {
			return c.GetDeleteKey().GetKey() == actor.ID.String()
		})) == 0 {
			t.Error("the spec of the dead actor stays stored")
		}
	})
}

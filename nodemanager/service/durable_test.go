package service

import (
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

func durableActor(m *mobulav1.Template) {
	detachedActor(m)
	alwaysRestarts(m)
	m.Options.Name = ""
}

func persistent(c *Config) { c.Persistent = true }

func (p *peer) warnedOf(reason string) {
	p.t.Helper()
	if text := p.warning(); !strings.Contains(text, "despite max_restarts") || !strings.Contains(text, reason) {
		p.t.Errorf("the warning is %q", text)
	}
}

func TestTheCreatorOfADurableActorWithALargeArgumentIsWarnedAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d, _ := open(t, persistent).pythonDriver()
		large := refs(d.put(stored(d.room(1<<20), 0)))
		d.submit(d.template(anActor, inPython, alwaysRestarts), large)
		d.silence() // This actor is not meant to outlive its node.
		class := d.template(anActor, durableActor)
		d.submit(class, large)
		d.warnedOf("100 KiB")
		d.submit(class, large)
		d.silence()
	})
}

func TestTheCreatorOfADurableActorIsWarnedAtItsFirstCheckpoint(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, persistent)
		d, wk := w.pythonDriver()
		actor := d.submit(d.template(anActor, durableActor))
		wk.resumes(actor)
		d.result(actor, 0)
		wk.saves(actor, "one")
		d.warnedOf("checkpoints")
		wk.saves(actor, "two")
		d.silence()
	})
}

func TestTheCreatorOfADurableActorIsWarnedIfItsSpecHasNoRoom(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, persistent)
		w.control.locked(func() { w.control.full = true })
		d, wk := w.pythonDriver()
		actor := d.submit(d.template(anActor, durableActor))
		constructor := wk.executes(actor)
		d.warnedOf("table is full") // The spec is written before the constructor returns.
		wk.done(constructor, "made")
		d.result(actor, 0)
	})
}

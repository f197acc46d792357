package service

import (
	"strings"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
)

func TestALostResultBeyondTheBudgetOfLineageSaysSo(t *testing.T) {
	t.Parallel()
	here, there := openTwo(t, onlyThere)
	d := here.driver()
	here.locked(func(n *Node) {
		for _, j := range n.jobs {
			j.lineage = int(j.MaxBytes / lineageShare)
		}
	})
	c := d.submit(d.template(aFunction, options(farActor)))
	far := there.worker()
	e := far.executes(c)
	far.send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{stored(far.room(1<<20), 0)}})
	d.result(c, 0)
	there.cut()
	here.alone()
	d.get(c.object(0))
	if e := errorvalue.Decode(expect[*mobulav1.Result](d).GetValue()); !strings.Contains(e.GetMessage(), noLineage) {
		t.Errorf("%v", e)
	}
}

func TestLostItemsWaitForTheNextRunOfTheirStream(t *testing.T) {
	t.Parallel()
	here, there := openTwo(t, onlyThere)
	d := here.driver()
	c := d.submit(d.template(aFunction, options(farActor), func(m *mobulav1.Template) { m.Options.Streaming = true }))
	far := there.worker()
	e := far.executes(c)
	g := far.room(1 << 20)
	far.send(&mobulav1.Yield{Handle: e.GetHandle(), Index: 1, Value: stored(g, 0)})
	far.send(&mobulav1.Yield{Handle: e.GetHandle(), Index: 2, Value: stored(g, 4096)})
	d.result(c, 1)
	d.result(c, 2)
	there.cut()
	far = there.worker()
	e = far.executes(c)
	d.get(c.object(1))
	far.yield(e, 1, "again")
	if got := d.answer(c.object(1)); got != "again" {
		t.Errorf("the item that has come again is %q", got)
	}
	far.done(e, "1")
	d.result(c, 0)
	d.get(c.object(2))
	if got := d.answer(c.object(2)); got != "ERROR_KIND_OBJECT_LOST" {
		t.Errorf("the item that has not is %q", got)
	}
	d.goodbye()
	here.quiescent()
	there.quiescent()
}

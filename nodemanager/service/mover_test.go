package service

import (
	"bytes"
	"slices"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

func TestAnObjectIsLentBeforeTheHoldOfAMovingDriverArrives(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d, stranger := w.driver(func(h *mobulav1.Hello) { h.Reconnects = true }), w.driver()
		inner, foreign := d.put(emptyValue().Encoded), stranger.put(emptyValue().Encoded)
		outer := d.put(appendTo(emptyValue().Encoded, &mobulav1.Value{Refs: inner[:]}))
		d.release(inner)
		d.get(outer)
		expect[*mobulav1.Result](d)
		w.awaitObjects(3)
		w.locked(func(n *Node) {
			j := jobOf(n.dir.Lookup(outer))
			j.driver.reconnection.move = driverMove{told: mobulav1.Notice_DRAIN_MOVE, left: true}
			newNode := n.loop.internalSession(j)
			defer n.dir.SessionGone(newNode.id)
			for oid, want := range map[id.Object]bool{inner: true, foreign: false} {
				var r mobulav1.Reply
				n.mover.onAdopt(newNode, slices.Concat(oid[:], j.id[:], []byte{askToLend}), &r)
				if lent := bytes.Equal(r.GetObjectIds(), oid[:]); lent != want {
					t.Errorf("object %v is lent: %v, want %v", oid, lent, want)
				}
			}
		})
	})
}

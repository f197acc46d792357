package service

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/mobula-dev/mobula/internal/id"
)

func TestANodeThatIsDeclaredDeadIsLostEvenIfItsConnectionStaysOpen(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openTwo(t)
		d := here.driver()
		f := d.template(aFunction)
		first := d.submit(f)
		near := here.worker()
		running := near.executes(first)
		second := d.submit(f)
		there.worker().executes(second) // The worker never answers.
		here.knows()
		here.control.deaths <- id.Node{2}
		here.alone()
		near.done(running, "first")
		if e := near.executes(second); e.GetAttempt() != 2 {
			t.Errorf("the task runs again as attempt %d", e.GetAttempt())
		}
	})
}

func TestAnUnreachablePeerIsLoggedOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		w := open(t, func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
		one, other := newLink(id.Node{2}, new(job)), newLink(id.Node{3}, new(job))
		w.locked(func(n *Node) {
			for _, port := range []string{"1", "2", "3"} {
				n.peers.noteReachability(one, errors.New("connection refused from port "+port))
				n.peers.noteReachability(other, errors.New("timeout"))
			}
			if got := strings.Count(log.String(), "a peer is unavailable"); got != 2 {
				t.Errorf("two unavailable peers are logged %d times", got)
			}
			n.peers.noteReachability(one, nil)
			n.peers.noteReachability(one, nil)
			if got := strings.Count(log.String(), "a peer is available again"); got != 1 {
				t.Errorf("the recovery of a peer is logged %d times", got)
			}
			n.peers.noteReachability(one, errors.New("timeout"))
			if got := strings.Count(log.String(), "a peer is unavailable"); got != 3 {
				t.Errorf("the second failure of the peer is not logged: %s", log.String())
			}
		})
	})
}

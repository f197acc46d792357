package service

import (
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func forCalls(h *mobulav1.Hello) { h.ForCalls = true }

// welcomed waits for the Welcome of a link.
func welcomed(p *peer) *peer {
	p.t.Helper()
	p.welcome = expect[*mobulav1.Welcome](p)
	return p
}

// awaitLinks waits until a job has that many links on the node. A job that is not there has none.
func (w *world) awaitLinks(job id.Job, want int) {
	w.t.Helper()
	wait.UntilMet(w.t, func() (why string) {
		w.locked(func(n *Node) {
			if j := n.jobs.get(job); j == nil && want > 0 || j != nil && (len(j.links) != want || want == 0) {
				why = "the job has another number of links"
			}
		})
		return why
	})
}

// openDialing returns a node whose connections the test accepts.
func openDialing(t *testing.T) (*world, dialRecorder) {
	t.Helper()
	network := dialRecorder{t, make(chan net.Conn)}
	return open(t, func(c *Config) { c.Network = network }), network
}

func TestALinkWaitsForItsPredecessorAndNotForOtherJobs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, network := openDialing(t)
		w.control.locked(func() { w.control.jobs = newJobRecords() })
		other, job := w.playNode(id.Node{9}, 1), id.Job{9}
		first := welcomed(other.link(job, forCalls, func(h *mobulav1.Hello) { h.SendsExecutable = true }))
		first.template(aFunction)
		copying := <-network.accepted // The reader of the first link now waits for the program.
		first.hangUp()

		second := other.link(job)
		welcomed(other.link(id.Job{8})).silence()
		w.awaitLinks(job, 1)

		go func() {
			for nc := io.Closer(copying); t.Context().Err() == nil; {
				_ = nc.Close() // The copy fails.
				select {
				case nc = <-network.accepted:
				case nc = <-other.accepted: // The node's new link to the driver may use the peer's connection.
				case <-t.Context().Done():
				}
			}
		}()
		welcomed(second).silence()
		w.awaitLinks(job, 1)
	})
}

func TestALinkOpensAlthoughAnIdleConnectionWasBroken(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, network := openDialing(t)
		job := id.Job(w.driver().welcome.GetJobId())
		var l *link
		w.locked(func(n *Node) { l = n.peers.connect(n.jobs.get(job), id.Node{2}, "", 0) })
		broken := <-network.accepted
		expect[*mobulav1.Hello](w.playNode(id.Node{2}, 1).accept(broken))
		if err := broken.Close(); err != nil {
			t.Fatal(err)
		}
		select {
		case <-l.opened:
			t.Fatalf("the link is given up: %v", l.refused)
		case nc := <-network.accepted:
			p := w.playNode(id.Node{2}, 1).accept(nc)
			expect[*mobulav1.Hello](p)
			p.send(new(mobulav1.Welcome))
			p.silence()
		case <-time.After(waitTimeout):
			t.Fatal("the node does not connect again")
		}
	})
}

func TestTheEndOfALinkForCallsClosesNoOtherLink(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*mobulav1.Hello){
		"for calls": forCalls, "for other work": func(*mobulav1.Hello) {},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w, _ := openDialing(t)
				job := id.Job{9}
				first := welcomed(w.playNode(id.Node{9}, 1).link(job, forCalls))
				second := welcomed(w.playNode(id.Node{8}, 1).link(job, change,
					func(h *mobulav1.Hello) { h.DriverNodeId = nil }))
				first.hangUp()
				w.awaitLinks(job, 1)
				second.silence()
				w.locked(func(n *Node) { n.jobs.get(job).learnDriverNode(driverNode{}) })
				second.hangUp()
				w.awaitLinks(job, 0)
			})
		})
	}
}

func TestALinkForCallsCopiesTheProgramOnlyWhenATaskFollows(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openBoth(t)
		network, _ := here.n.cfg.Network.(port)
		d := here.driverOf("the program")
		var j *job
		here.locked(func(n *Node) { j = n.jobs.get(id.Job(d.welcome.GetJobId())) })
		if _, err := here.n.peers.linkForCalls(t.Context(), j, there.n.id, new(string)); err != nil ||
			network.fetches.Load() > 0 {
			t.Fatalf("the link has the error %v after %d transfers", err, network.fetches.Load())
		}

		c := d.submit(d.template(aFunction, only("far")))
		w := there.worker()
		if got, err := io.ReadAll(io.NewSectionReader(w.process.spec.Executable, 0, 1<<20)); err != nil ||
			string(got) != "the program" {
			t.Errorf("the worker is started from %q, %v", got, err)
		}
		w.done(w.executes(c), "done")
		d.result(c, 0)
		there.awaitLinks(j.id, 1)
		d.goodbye()
		there.quiescent()
		here.quiescent()
	})
}

func TestOnlyTheTasksFailIfAProgramThatIsCopiedLateCannotBeStored(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openBoth(t)
		d := here.driverOf("the program")
		var j *job
		here.locked(func(n *Node) {
			j = n.jobs.get(id.Job(d.welcome.GetJobId()))
			j.code.digest = func() []byte { return make([]byte, 32) } // The file seems to have changed.
		})
		l, err := here.n.peers.linkForCalls(t.Context(), j, there.n.id, new(string))
		if err != nil {
			t.Fatal(err)
		}

		e := d.failure(d.submit(d.template(aFunction, only("far"))), mobulav1.ErrorKind_ERROR_KIND_WORKER_START)
		if !strings.Contains(e.GetMessage(), "cannot store it") {
			t.Errorf("the error is %q", e.GetMessage())
		}
		here.locked(func(*Node) {
			if l.session == nil {
				t.Error("the link for calls has closed")
			}
		})
	})
}

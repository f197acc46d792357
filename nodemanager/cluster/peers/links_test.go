package peers_test

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func forCalls(h *mobulav1.Hello) { h.ForCalls = true }

// welcomed waits for the Welcome of a link.
func welcomed(p *nodetest.Peer) *nodetest.Peer {
	p.T.Helper()
	p.Welcome = nodetest.Expect[*mobulav1.Welcome](p)
	return p
}

// awaitLinks waits until a job has that many links on the node. A job that is not there has none.
func awaitLinks(w *nodetest.World, job id.Job, want int) {
	w.T.Helper()
	wait.UntilMet(w.T, func() (why string) {
		w.Locked(func(n *nodetest.Node) {
			if j := n.Jobs.Get(job); j == nil && want > 0 || j != nil && (len(j.Links) != want || want == 0) {
				why = "the job has another number of links"
			}
		})
		return why
	})
}

// openDialing returns a node whose connections the test accepts.
func openDialing(t *testing.T) (*nodetest.World, nodetest.DialRecorder) {
	t.Helper()
	network := nodetest.DialRecorder{T: t, Accepted: make(chan net.Conn)}
	return nodetest.Open(t, func(c *kernel.Config) { c.Network = network }), network
}

func TestALinkWaitsForItsPredecessorAndNotForOtherJobs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, network := openDialing(t)
		w.Control.Locked(func() { w.Control.Jobs = nodetest.NewJobRecords() })
		other, job := w.PlayNode(id.Node{9}, 1), id.Job{9}
		first := welcomed(other.Link(job, forCalls, func(h *mobulav1.Hello) { h.SendsExecutable = true }))
		first.Template(nodetest.AFunction)
		copying := <-network.Accepted // The reader of the first link now waits for the program.
		first.HangUp()

		second := other.Link(job)
		welcomed(other.Link(id.Job{8})).Silence()
		awaitLinks(w, job, 1)

		go func() {
			for nc := io.Closer(copying); t.Context().Err() == nil; {
				_ = nc.Close() // The copy fails.
				select {
				case nc = <-network.Accepted:
				case nc = <-other.Accepted: // The node's new link to the driver may use the peer's connection.
				case <-t.Context().Done():
				}
			}
		}()
		welcomed(second).Silence()
		awaitLinks(w, job, 1)
	})
}

func TestALinkOpensAlthoughAnIdleConnectionWasBroken(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, network := openDialing(t)
		job := id.Job(w.Driver().Welcome.GetJobId())
		var l *kernel.Link
		w.Locked(func(n *nodetest.Node) { l = n.Peers.Connect(n.Jobs.Get(job), id.Node{2}, "") })
		broken := <-network.Accepted
		nodetest.Expect[*mobulav1.Hello](w.PlayNode(id.Node{2}, 1).Accept(broken))
		if err := broken.Close(); err != nil {
			t.Fatal(err)
		}
		select {
		case <-peers.Opened(l):
			t.Fatalf("the link is given up: %v", peers.RefusalOf(l))
		case nc := <-network.Accepted:
			p := w.PlayNode(id.Node{2}, 1).Accept(nc)
			nodetest.Expect[*mobulav1.Hello](p)
			p.Send(new(mobulav1.Welcome))
			p.Silence()
		case <-time.After(nodetest.WaitTimeout):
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
				first := welcomed(w.PlayNode(id.Node{9}, 1).Link(job, forCalls))
				second := welcomed(w.PlayNode(id.Node{8}, 1).Link(job, change,
					func(h *mobulav1.Hello) { h.DriverNodeId = nil }))
				first.HangUp()
				awaitLinks(w, job, 1)
				second.Silence()
				w.Locked(func(n *nodetest.Node) { n.Jobs.Get(job).LearnDriverNode(kernel.DriverNode{}) })
				second.HangUp()
				awaitLinks(w, job, 0)
			})
		})
	}
}

func TestALinkForCallsCopiesTheProgramOnlyWhenATaskFollows(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenBoth(t)
		network, _ := here.N.Config.Network.(nodetest.Port)
		d := here.DriverOf("the program")
		var j *kernel.Job
		here.Locked(func(n *nodetest.Node) { j = n.Jobs.Get(id.Job(d.Welcome.GetJobId())) })
		if _, err := here.N.Peers.LinkForCalls(t.Context(), j, there.N.ID, new(string)); err != nil ||
			network.Fetches.Load() > 0 {
			t.Fatalf("the link has the error %v after %d transfers", err, network.Fetches.Load())
		}

		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Only("far")))
		w := there.Worker()
		if got, err := io.ReadAll(io.NewSectionReader(w.Process.Spec.Executable, 0, 1<<20)); err != nil ||
			string(got) != "the program" {
			t.Errorf("the worker is started from %q, %v", got, err)
		}
		w.Done(w.Executes(c), "done")
		d.Result(c, 0)
		awaitLinks(there, j.ID, 1)
		d.Goodbye()
		there.Quiescent()
		here.Quiescent()
	})
}

func TestOnlyTheTasksFailIfAProgramThatIsCopiedLateCannotBeStored(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenBoth(t)
		d := here.DriverOf("the program")
		var j *kernel.Job
		here.Locked(func(n *nodetest.Node) {
			j = n.Jobs.Get(id.Job(d.Welcome.GetJobId()))
			j.Code.Digest = func() []byte { return make([]byte, 32) } // The file seems to have changed.
		})
		l, err := here.N.Peers.LinkForCalls(t.Context(), j, there.N.ID, new(string))
		if err != nil {
			t.Fatal(err)
		}

		e := d.Failure(d.Submit(d.Template(nodetest.AFunction, nodetest.Only("far"))),
			mobulav1.ErrorKind_ERROR_KIND_WORKER_START)
		if !strings.Contains(e.GetMessage(), "cannot store it") {
			t.Errorf("the error is %q", e.GetMessage())
		}
		here.Locked(func(*nodetest.Node) {
			if l.Session == nil {
				t.Error("the link for calls has closed")
			}
		})
	})
}

func TestAProgramThatCouldNotBeStoredIsCopiedAgainForLaterTasks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenBoth(t)
		d := here.DriverOf("the program")
		var j *kernel.Job
		here.Locked(func(n *nodetest.Node) { j = n.Jobs.Get(id.Job(d.Welcome.GetJobId())) })
		if _, err := here.N.Peers.LinkForCalls(t.Context(), j, there.N.ID, new(string)); err != nil {
			t.Fatal(err)
		}
		var hash []byte
		there.Locked(func(n *nodetest.Node) {
			absent := n.Jobs.Get(j.ID).Code.Absent
			hash, absent.Hash = absent.Hash, make([]byte, 32) // No copy has that hash, so none is stored.
		})
		f := d.Template(nodetest.AFunction, nodetest.Only("far"))
		for range 2 {
			d.Failure(d.Submit(f), mobulav1.ErrorKind_ERROR_KIND_WORKER_START)
		}

		there.Locked(func(n *nodetest.Node) { n.Jobs.Get(j.ID).Code.Absent.Hash = hash })
		c := d.Submit(f)
		d.ExpectCallRuns(c, there.Worker())
	})
}

func TestAnUnreachablePeerIsLoggedOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		w := nodetest.OpenWithCluster(t, func(c *kernel.Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
		one, other := peers.NewLink(id.Node{2}, new(kernel.Job)), peers.NewLink(id.Node{3}, new(kernel.Job))
		w.Locked(func(n *nodetest.Node) {
			for _, port := range []string{"1", "2", "3"} {
				n.Peers.NoteReachability(one, errors.New("connection refused from port "+port))
				n.Peers.NoteReachability(other, errors.New("timeout"))
			}
			if got := strings.Count(log.String(), "a peer is unavailable"); got != 2 {
				t.Errorf("two unavailable peers are logged %d times", got)
			}
			n.Peers.NoteReachability(one, nil)
			n.Peers.NoteReachability(one, nil)
			if got := strings.Count(log.String(), "a peer is available again"); got != 1 {
				t.Errorf("the recovery of a peer is logged %d times", got)
			}
			n.Peers.NoteReachability(one, errors.New("timeout"))
			if got := strings.Count(log.String(), "a peer is unavailable"); got != 3 {
				t.Errorf("the second failure of the peer is not logged: %s", log.String())
			}
		})
	})
}

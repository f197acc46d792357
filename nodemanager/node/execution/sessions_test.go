package execution_test

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

func TestTheOwnerNeedsNoSecretAndTakesTheNodeWithIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		gone := make(chan struct{})
		w := nodetest.Open(t, func(c *kernel.Config) { c.OwnerGone = func() { close(gone) } })
		p := w.Connect(w.N.ServeOwner)
		h := nodetest.Hello()
		h.Secret, h.OwnsNode = nil, true
		p.Send(h)
		nodetest.Expect[*mobulav1.Welcome](p)
		p.HangUp()
		p.Wait(gone, "the node is not told that its owner has gone")
	})
}

func TestADriverThatIsNotTheOwnerDoesNotTakeTheNodeWithIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, func(c *kernel.Config) { c.OwnerGone = func() { t.Error("the node ends") } })
		w.Driver(func(h *mobulav1.Hello) { h.OwnsNode = true }).Goodbye()
		w.Quiescent()
	})
}

func TestDriversAreAcceptedOnASocket(t *testing.T) {
	t.Parallel()
	w := nodetest.Open(t)
	dir, err := os.MkdirTemp("", "node") //nolint:usetesting // a socket's path must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	l, err := net.Listen("unix", filepath.Join(dir, "s"))
	if err != nil {
		t.Fatal(err)
	}
	accepted := make(chan error, 1)
	go func() { accepted <- w.N.Accept(l) }()
	nc, err := net.Dial("unix", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	p := w.Over(nc)
	p.Send(nodetest.Hello())
	nodetest.Expect[*mobulav1.Welcome](p)
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if err := <-accepted; err != nil {
		t.Error(err)
	}
}

func TestANodeThatClosesSaysGoodbye(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		d.Submit(d.Template(nodetest.AFunction))
		wk := w.Worker()
		wk.Execute()
		if err := w.N.Close(); err != nil {
			t.Error(err)
		}
		if g := nodetest.Expect[*mobulav1.Goodbye](d); g.GetReason() == "" {
			t.Error("without a reason")
		}
		if _, _, err := wk.Next(); err == nil {
			t.Error("the worker's session goes on")
		}
		if err := w.N.Close(); err != nil {
			t.Errorf("closed twice: %v", err)
		}
	})
}

func TestFramesThatBreakTheRulesEndTheSession(t *testing.T) {
	t.Parallel()
	bad := map[string]func(d *nodetest.Peer){
		"template 0":            func(d *nodetest.Peer) { d.Send(&mobulav1.Template{}) },
		"template out of turn":  func(d *nodetest.Peer) { d.Send(&mobulav1.Template{Id: 2}) },
		"too many results":      func(d *nodetest.Peer) { d.Send(&mobulav1.Template{Id: 1, NumReturns: kernel.ReturnsMax + 1}) },
		"call site out of turn": func(d *nodetest.Peer) { d.Send(&mobulav1.CallSite{Id: 2}) },
		"long call site": func(d *nodetest.Peer) {
			d.Send(&mobulav1.CallSite{Id: 1, Location: strings.Repeat("x", 4097)})
		},
		"unknown template": func(d *nodetest.Peer) { d.Submit(1) },
		"template none":    func(d *nodetest.Peer) { d.Submit(0) },
		"sequence out of turn": func(d *nodetest.Peer) {
			d.Submit(d.Template(nodetest.AFunction), func(m *mobulav1.Submit) { m.Sequence = 2 })
		},
		"short task id": func(d *nodetest.Peer) {
			d.Send(&mobulav1.Submit{Sequence: 1, Template: d.Template(nodetest.AFunction), TaskId: make([]byte, 15)})
		},
		"long task name": func(d *nodetest.Peer) {
			d.Submit(d.Template(nodetest.AFunction), func(m *mobulav1.Submit) { m.Name = strings.Repeat("x", 257) })
		},
		"task name not in UTF-8": func(d *nodetest.Peer) {
			d.Submit(d.Template(nodetest.AFunction), func(m *mobulav1.Submit) { m.Name = "\xff" })
		},
		"short object id in put": func(d *nodetest.Peer) {
			d.Send(&mobulav1.Put{ObjectId: make([]byte, 19), Value: nodetest.Value("x")})
		},
		"half an id in hold":    func(d *nodetest.Peer) { d.Send(&mobulav1.Hold{ObjectIds: make([]byte, 30)}) },
		"half an id in release": func(d *nodetest.Peer) { d.Send(&mobulav1.Release{ObjectIds: make([]byte, 30)}) },
		"half an id in get":     func(d *nodetest.Peer) { d.Send(&mobulav1.Get{ObjectIds: make([]byte, 30)}) },
		"half an id in cancel":  func(d *nodetest.Peer) { d.Send(&mobulav1.Cancel{ObjectId: make([]byte, 19)}) },
		"half an id in kill":    func(d *nodetest.Peer) { d.Send(&mobulav1.KillActor{ActorId: make([]byte, 15)}) },
		"unknown frame": func(d *nodetest.Peer) {
			if err := d.Conn.Send(mobulav1.FrameKind(99), &mobulav1.Goodbye{}); err != nil {
				d.T.Fatal(err)
			}
			d.Send()
		},
		"garbage": func(d *nodetest.Peer) {
			if _, err := d.Conn.NetConn().Write([]byte{2, 0, 0, 0, 10, 0, 0, 0, 0xff, 0xff}); err != nil {
				d.T.Fatal(err)
			}
		},
	}
	for name, f := range bad {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := nodetest.Open(t)
				d, other := w.Driver(), w.Driver()
				d.Put(nodetest.Value("goes with it"))
				f(d)
				d.CutOff()
				other.Silence() // others are not affected
				other.Goodbye()
				w.Quiescent()
			})
		})
	}
}

func TestASpecThatCannotRunIsAnErrorNotAViolation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		f, m := d.Template(nodetest.AFunction), d.Template(nodetest.AMethod)
		invalid := mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT
		d.Failure(d.Submit(f, func(s *mobulav1.Submit) { s.Args = []byte{0xff} }), invalid)
		d.Failure(d.Submit(f, func(s *mobulav1.Submit) { s.RefArgs = []*mobulav1.RefArg{{ObjectId: []byte{1}}} }),
			invalid)
		d.Failure(d.Submit(f, func(s *mobulav1.Submit) {
			s.Args = nodetest.Encode(
				&mobulav1.Value{Format: mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK, Refs: []byte{1}},
			)
		}), invalid)
		d.Failure(d.Submit(m), invalid)
		unknown := id.Task{9}
		d.Failure(d.Submit(m, func(s *mobulav1.Submit) { s.ActorId = unknown[:] }), nodetest.Died)
		d.Goodbye()
		w.Quiescent()
	})
}

func TestThePlaceOfASubmissionIsInItsError(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		d.Send(&mobulav1.CallSite{Id: 1, Location: "main.go:7"})
		c := d.Submit(d.Template(nodetest.AFunction), func(m *mobulav1.Submit) { m.CallSite = 1 })
		wk := w.Worker()
		wk.Failed(wk.Executes(c))
		e := d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED)
		if e.GetCallSite() != "main.go:7" || e.GetNode() != w.N.ID.String() || e.GetFunction() != "f" {
			t.Errorf("%v", e)
		}
	})
}

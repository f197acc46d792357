package execution_test

import (
	"net"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestARefusedClientIsToldWhy(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change func(*mobulav1.Hello)
		want   mobulav1.ErrorKind
	}{
		"another version": {
			func(h *mobulav1.Hello) { h.ProtocolVersion++ }, mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT,
		},
		"wrong secret": {
			func(h *mobulav1.Hello) { h.Secret = []byte("guess") }, mobulav1.ErrorKind_ERROR_KIND_PERMISSION_DENIED,
		},
		"no secret": {
			func(h *mobulav1.Hello) { h.Secret = nil }, mobulav1.ErrorKind_ERROR_KIND_PERMISSION_DENIED,
		},
		"worker": {
			func(h *mobulav1.Hello) { h.Role = mobulav1.Role_ROLE_WORKER },
			mobulav1.ErrorKind_ERROR_KIND_PERMISSION_DENIED,
		},
		"no role": {func(h *mobulav1.Hello) { h.Role = 0 }, mobulav1.ErrorKind_ERROR_KIND_PERMISSION_DENIED},
		"long namespace": {
			func(h *mobulav1.Hello) { h.Namespace = strings.Repeat("x", 257) },
			mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := nodetest.Open(t)
				p := w.Connect(w.N.ServeDriver)
				h := nodetest.Hello()
				c.change(h)
				p.Send(h)
				if r := nodetest.Expect[*mobulav1.Refused](p); r.GetError().GetKind() != c.want ||
					r.GetError().GetMessage() == "" {
					t.Errorf("%v", r)
				}
				p.CutOff()
				w.Quiescent()
			})
		})
	}
}

func TestANodeWithoutASecretLetsNobodyIn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, func(c *kernel.Config) { c.Secret = nil })
		p := w.Connect(w.N.ServeDriver)
		h := nodetest.Hello()
		h.Secret = nil
		p.Send(h)
		nodetest.Expect[*mobulav1.Refused](p)
	})
}

func TestAFirstFrameThatIsNoHelloEndsTheConnection(t *testing.T) {
	t.Parallel()
	for name, bytes := range map[string][]byte{
		"submit":   {0, 0, 0, 0, 10, 0, 0, 0},
		"huge":     {0xff, 0xff, 0xff, 0xff, 1, 0, 0, 0},
		"reserved": {0, 0, 0, 0, 1, 0, 1, 0},
		"garbage":  {4, 0, 0, 0, 1, 0, 0, 0, 0xff, 0xff, 0xff, 0xff},
		"half":     {4, 0, 0, 0, 1, 0, 0, 0, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := nodetest.Open(t)
				p := w.Connect(w.N.ServeDriver)
				if _, err := p.Conn.NetConn().Write(bytes); err != nil {
					t.Fatal(err)
				}
				if uc, ok := p.Conn.NetConn().(interface{ CloseWrite() error }); ok && uc.CloseWrite() != nil {
					t.Fatal("close")
				}
				p.Wait(p.Served, "the node waits for more")
				w.Quiescent()
			})
		})
	}
}

func TestStaleStubsAreNamed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, func(c *kernel.Config) { c.Scheduler.StartBackoffNs = 1 })
		d := w.Driver()
		c := d.Submit(d.Template(nodetest.AFunction))
		for range 3 {
			x := w.Process()
			p := x.Peer(w)
			h := x.Hello()
			h.Functions = []*mobulav1.FunctionInfo{{Name: "f", Fingerprint: 1}, {Name: "A", Fingerprint: 8}}
			p.Send(h)
			r := nodetest.Expect[*mobulav1.Refused](p)
			if r.GetError().GetKind() != mobulav1.ErrorKind_ERROR_KIND_STALE_STUBS ||
				!strings.Contains(r.GetError().GetMessage(), "f (signature changed)") ||
				!strings.Contains(r.GetError().GetMessage(), "A.m (missing)") {
				t.Errorf("%v", r)
			}
		}
		if e := d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_STALE_STUBS); !strings.Contains(e.GetMessage(),
			"A.m (missing)") {
			t.Errorf("%v", e)
		}
		d.Goodbye()
		w.Quiescent()
	})
}

func TestAWorkerNeedsTheSecretOfItsProcess(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		c := d.Submit(d.Template(nodetest.AFunction))
		x := w.Process()
		p := x.Peer(w)
		h := x.Hello()
		h.Secret = nodetest.Secret
		p.Send(h)
		r := nodetest.Expect[*mobulav1.Refused](p)
		if r.GetError().GetKind() != mobulav1.ErrorKind_ERROR_KIND_PERMISSION_DENIED {
			t.Errorf("%v", r)
		}
		wk := w.Worker()
		wk.Done(wk.Executes(c), "by another")
		d.Result(c, 0)
	})
}

func TestANodeThatDrainsTakesNoNewDrivers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		w.Control.Effects <- &mobulav1.Effect{
			Id: 1, Kind: &mobulav1.Effect_Drain{Drain: &mobulav1.DrainEffect{Reason: "maintenance"}},
		}
		wait.UntilMet(t, func() string {
			w.N.Loop.Lock()
			defer w.N.Loop.Unlock()
			if w.N.Jobs.AcceptsJobs() {
				return "the node does not drain"
			}
			return ""
		})
		p := w.Connect(w.N.ServeDriver)
		p.Send(nodetest.Hello())
		r := nodetest.Expect[*mobulav1.Refused](p)
		if r.GetError().GetKind() != mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE ||
			!strings.Contains(r.GetError().GetMessage(), "maintenance") {
			t.Errorf("%v", r)
		}
		d.Silence() // those that are there go on
	})
}

// A program in a pid namespace of its own, such as a container, knows itself by another number than the node's kernel.
func TestADriverMayHaveAnotherPIDThanTheNodeSees(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver(func(h *mobulav1.Hello) { h.Pid = 7 })
		d.Silence()
		path := filepath.Join(t.TempDir(), "s")
		l, err := net.Listen("unix", path)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close() //nolint:errcheck // it ends with the test
		dialled, err := net.Dial("unix", path)
		if err != nil {
			t.Fatal(err)
		}
		defer dialled.Close() //nolint:errcheck // nothing was written
		accepted, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer accepted.Close() //nolint:errcheck // nothing was written
		if err := execution.SamePeer(accepted); err != nil {
			t.Error(err)
		}
	})
}

package nodetest

import (
	"errors"
	"net"
	"os"
	"path/filepath"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// Functions are what every driver's stubs call and every worker serves.
var Functions = []*mobulav1.FunctionInfo{
	{Name: "f", Fingerprint: 7}, {Name: "A", Fingerprint: 8}, {Name: "A.m", Fingerprint: 9},
}

// Hello returns the Hello of a driver in Go.
func Hello() *mobulav1.Hello {
	return &mobulav1.Hello{
		ProtocolVersion:   wire.ProtocolVersion,
		Role:              mobulav1.Role_ROLE_DRIVER,
		Secret:            Secret,
		Language:          mobulav1.Language_LANGUAGE_GO,
		Program:           "/bin/prog",
		Functions:         Functions,
		ResultCreditBytes: 64 << 20,
		Namespace:         "tests",
	}
}

// InShop puts a driver into the namespace "shop".
func InShop(h *mobulav1.Hello) { h.Namespace = "shop" }

// InPythonHello makes a Hello that of a driver in Python.
func InPythonHello(h *mobulav1.Hello) {
	h.Language, h.Functions, h.WorkerArgs, h.WorkingDir = mobulav1.Language_LANGUAGE_PYTHON, nil,
		[]string{"/bin/python", "-X", "dev"}, "/tmp"
}

// Connect begins a connection that the node serves in the given role.
func (w *World) Connect(serve func(net.Conn) error) *Peer {
	near, far := socketpair(w.T)
	p := w.Over(far)
	p.Served = make(chan struct{})
	go func() {
		defer close(p.Served)
		if err := serve(near); err != nil {
			var refused *kernel.RefusalError
			var broken *wire.ProtocolError
			if !errors.As(err, &refused) && !errors.As(err, &broken) && w.N.Ctx.Err() == nil {
				w.T.Logf("session: %v", err)
			}
		}
	}()
	return p
}

// Over is the client's end of a connection that the node has accepted.
func (w *World) Over(nc net.Conn) *Peer {
	p := &Peer{T: w.T, w: w, Conn: wire.NewConn(nc, 0), Known: make(map[uint32]*mobulav1.Template)}
	w.T.Cleanup(p.HangUp)
	return p
}

// Driver opens a driver's session.
func (w *World) Driver(change ...func(*mobulav1.Hello)) *Peer {
	w.T.Helper()
	p := w.Connect(w.N.ServeDriver)
	h := Hello()
	for _, c := range change {
		c(h)
	}
	p.Send(h)
	p.Welcome = Expect[*mobulav1.Welcome](p)
	return p
}

// DriverOf opens the session of a driver whose workers are started from an executable with that content.
func (w *World) DriverOf(content string) *Peer {
	w.T.Helper()
	name := filepath.Join(w.T.TempDir(), "program")
	if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
		w.T.Fatal(err)
	}
	f, err := os.Open(name)
	if err != nil {
		w.T.Fatal(err)
	}
	p := w.Connect(w.N.ServeDriver)
	h := Hello()
	h.HasExecutable = true
	if err := p.Conn.SendFile(mobulav1.FrameKind_FRAME_KIND_HELLO, h, f); err != nil {
		w.T.Fatal(err)
	}
	if err := p.Conn.Flush(); err != nil {
		w.T.Fatal(err)
	}
	p.Welcome = Expect[*mobulav1.Welcome](p)
	return p
}

// PythonDriver opens the session of a Python driver, and of the worker that is started for it.
func (w *World) PythonDriver() (d, wk *Peer) {
	w.T.Helper()
	d = w.Driver(InPythonHello)
	return d, w.PythonWorker()
}

// Worker opens the session of the next process that the node starts.
func (w *World) Worker() *Peer {
	w.T.Helper()
	x := w.Process()
	p := x.Peer(w)
	p.Send(x.Hello())
	p.Welcome = Expect[*mobulav1.Welcome](p)
	return p
}

// PythonWorker opens the session of the next process, as a worker in Python.
func (w *World) PythonWorker() *Peer {
	w.T.Helper()
	return w.WorkerIn(mobulav1.Language_LANGUAGE_PYTHON)
}

// WorkerIn makes the next process take over as a worker of a language whose functions are called by name.
func (w *World) WorkerIn(language mobulav1.Language) *Peer {
	w.T.Helper()
	x := w.Process()
	p := x.Peer(w)
	h := x.Hello()
	h.Language, h.Functions = language, nil
	p.Send(h)
	p.Welcome = Expect[*mobulav1.Welcome](p)
	return p
}

// ReportingWorker connects a worker that reports when its functions start.
func (w *World) ReportingWorker() *Peer {
	x := w.Process()
	wk, h := x.Peer(w), x.Hello()
	h.ReportsStarts = true
	wk.Send(h)
	Expect[*mobulav1.Welcome](wk)
	return wk
}

// Peer lets the process take over and returns its end of the session, before Hello.
func (x *Proc) Peer(w *World) *Peer {
	x.TakeOver()
	p := w.Over(x.far)
	p.Process = x
	return p
}

// Hello returns the Hello that the process sends as a worker in Go.
func (x *Proc) Hello() *mobulav1.Hello {
	return &mobulav1.Hello{
		ProtocolVersion:   wire.ProtocolVersion,
		Role:              mobulav1.Role_ROLE_WORKER,
		Secret:            x.secret[:],
		Language:          mobulav1.Language_LANGUAGE_GO,
		Functions:         Functions,
		ResultCreditBytes: 64 << 20,
		WorkerId:          x.Spec.Worker[:],
	}
}

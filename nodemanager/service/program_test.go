package service

import (
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// driverOf opens the session of a driver whose workers are started from an executable with that content.
func (w *world) driverOf(content string) *peer {
	w.t.Helper()
	name := filepath.Join(w.t.TempDir(), "program")
	if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
		w.t.Fatal(err)
	}
	f, err := os.Open(name)
	if err != nil {
		w.t.Fatal(err)
	}
	p := w.connect(func(nc net.Conn) error { return w.n.sessions.receive(nc, new(session)) })
	h := hello()
	h.HasExecutable = true
	if err := p.conn.SendFile(mobulav1.FrameKind_FRAME_KIND_HELLO, h, f); err != nil {
		w.t.Fatal(err)
	}
	if err := p.conn.Flush(); err != nil {
		w.t.Fatal(err)
	}
	p.welcome = expect[*mobulav1.Welcome](p)
	return p
}

func TestAProgramIsSentToANodeOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openBoth(t)
		e, ok := here.n.cfg.Network.(port)
		if !ok {
			t.Fatalf("the network is a %T", here.n.cfg.Network)
		}
		for i, run := range []struct {
			content string
			fetched bool
		}{
			{"ten bytes.", true},
			{"ten bytes.", false},
			{"ten others", true},
			{"ten bytes.", false},
		} {
			before := e.fetches.Load()
			d := here.driverOf(run.content)
			c := d.submit(d.template(aFunction, only("far")))
			w := there.worker()
			started := w.process.spec.Executable
			if got, err := io.ReadAll(io.NewSectionReader(started, 0, 1<<20)); err != nil ||
				string(got) != run.content {
				t.Errorf("job %d: the worker is started from %q, %v", i, got, err)
			}
			if fetched := e.fetches.Load() > before; fetched != run.fetched {
				t.Errorf("job %d: fetched %v, want %v", i, fetched, run.fetched)
			}
			w.done(w.executes(c), "done")
			d.result(c, 0)
			d.goodbye()
			there.quiescent()
		}
		here.quiescent()
	})
}

package nodetest

import (
	"strings"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// Watchful makes a node look for waits at its limits once a second.
var Watchful = WithLimits(func(l *kernel.Limits) { l.WaitCheck = time.Second })

// Look lets the virtual time pass in which a Watchful node looks for waits that many times.
func (w *World) Look(times int) {
	w.T.Helper()
	if !inVirtualTime() || w.N.Limits.WaitCheck >= WaitTimeout {
		w.T.Fatal("Look needs virtual time, and a node that is Watchful")
	}
	time.Sleep(time.Duration(times) * w.N.Limits.WaitCheck)
	settle()
}

// Warning reads a warning for the person at the driver, which must come next.
func (p *Peer) Warning() string {
	p.T.Helper()
	n := Expect[*mobulav1.Notice](p)
	if n.GetKind() != mobulav1.Notice_KIND_WARNING {
		p.T.Fatalf("a notice that is no warning: %v", n)
	}
	return strings.Join(n.GetLines(), " ")
}

// WarnedOfLimit checks that the next frame is a warning that names a limit.
func (p *Peer) WarnedOfLimit(limit string) {
	p.T.Helper()
	if got := p.Warning(); !strings.Contains(got, limit) {
		p.T.Errorf("the warning is %q, want %q in it", got, limit)
	}
}

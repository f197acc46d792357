//go:build !portable

package transport

import (
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mobula-dev/mobula/internal/tlsbatch"

	"github.com/mobula-dev/mobula/internal/id"
)

// TestVanishedMachinesAreNoticed looks at what the system was asked for: a machine cannot vanish here.
func TestVanishedMachinesAreNoticed(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	p, address := serve(t, c.identity(id.Node{0xaa}, false, time.Hour), echo)
	nc, err := c.identity(id.Node{0xbb}, false, time.Hour).Dial(t.Context(), id.Node{0xaa}, address, echo)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close() //nolint:errcheck // nothing was written
	if _, err := greeting(nc); err != nil {
		t.Fatal(err)
	}
	ends := []net.Conn{nc}
	p.mu.Lock()
	for open := range p.open {
		ends = append(ends, open)
	}
	p.mu.Unlock()
	if len(ends) != 2 {
		t.Fatalf("%d ends", len(ends))
	}
	for _, end := range ends {
		q := tlsbatch.Of(end)
		if q == nil {
			t.Fatalf("%T", end)
		}
		raw, err := q.Conn.(*net.TCPConn).SyscallConn() //nolint:errcheck,forcetypeassert // it is what tune takes
		if err != nil {
			t.Fatal(err)
		}
		if err := TuneForValues(end); err != nil {
			t.Fatal(err)
		}
		var silent, idle, unsent int
		err = raw.Control(func(fd uintptr) {
			silent, _ = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT) // 0 is wrong too
			idle, _ = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_KEEPIDLE)
			unsent, _ = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT)
		})
		if unsent != unsentMax {
			t.Errorf("%T buffers %d unsent bytes", end, unsent)
		}
		if err != nil || silent != 5000 || idle != 2 {
			t.Errorf("%T waits %d ms for receipts and %d s before probes, %v", end, silent, idle, err)
		}
	}
}

func TestOnlyAConnectionWithAShortRoundTripAvoidsBBR(t *testing.T) {
	t.Parallel()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close() //nolint:errcheck // nothing was written
	address, _ := l.Addr().(*net.TCPAddr)
	tcp, err := net.DialTCP("tcp", nil, address)
	if err != nil {
		t.Fatal(err)
	}
	defer tcp.Close() //nolint:errcheck // nothing was written
	algorithm := func() (name string) {
		if err := control(tcp, func(fd int) (err error) {
			name, err = unix.GetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION)
			return err
		}); err != nil {
			t.Fatal(err)
		}
		return name
	}
	// A system without BBR refuses it. The connection must then keep what it has.
	_ = control(
		tcp,
		func(fd int) error { return unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, "bbr") },
	)
	before := algorithm()
	if err := avoidBBR(tcp, 0); err != nil || algorithm() != before {
		t.Errorf("a distant connection has %s instead of %s, error %v", algorithm(), before, err)
	}
	if err := avoidBBR(
		tcp,
		time.Minute,
	); err != nil || algorithm() == "bbr" ||
		before != "bbr" && algorithm() != before {
		t.Errorf("a local connection has %s after %s, error %v", algorithm(), before, err)
	}
}

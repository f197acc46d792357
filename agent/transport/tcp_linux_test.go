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
		if err := KeepQueueShort(end); err != nil {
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

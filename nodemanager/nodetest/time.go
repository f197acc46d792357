package nodetest

import (
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/tests/framework/memconn"
)

// inVirtualTime reports whether the caller runs in synctest.Test, whose clock starts in the year 2000.
func inVirtualTime() bool { return time.Now().Year() == 2000 }

// settle waits until all other goroutines of the test are blocked, because the virtual clock advances only then. The
// next step also gets a later time than the last one. In real time, settle does nothing.
func settle() {
	if inVirtualTime() {
		time.Sleep(time.Microsecond)
	}
}

// socketpair returns two connected Unix sockets. In virtual time, they are in memory.
func socketpair(t testing.TB) (a, b net.Conn) {
	t.Helper()
	if inVirtualTime() {
		return memconn.Pair()
	}
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	var ends [2]net.Conn
	for i, fd := range fds {
		f := os.NewFile(uintptr(fd), "socket")
		nc, err := net.FileConn(f)
		if err != nil {
			t.Fatal(err)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
		ends[i] = nc
	}
	return ends[0], ends[1]
}

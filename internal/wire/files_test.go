package wire

import (
	"errors"
	"net"
	"syscall"
	"testing"
)

// fullSocket returns its errors in turn, like a socket on macOS that has no room for descriptors.
type fullSocket struct{ errs []error }

func (s *fullSocket) WriteMsgUnix(b, oob []byte, _ *net.UnixAddr) (n, oobn int, err error) {
	if len(s.errs) == 0 {
		return len(b), len(oob), nil
	}
	err, s.errs = s.errs[0], s.errs[1:]
	return 0, 0, &net.OpError{Op: "write", Err: err}
}

func TestDescriptorsWaitForRoomUntilTheSocketCloses(t *testing.T) {
	t.Parallel()
	if n, err := writeWithRights(&fullSocket{[]error{syscall.EMSGSIZE, syscall.EMSGSIZE}}, []byte("abc"),
		nil); n != 3 || err != nil {
		t.Errorf("got %d, %v, want 3 bytes", n, err)
	}
	if _, err := writeWithRights(&fullSocket{[]error{syscall.EMSGSIZE, net.ErrClosed}}, []byte("abc"),
		nil); !errors.Is(err, net.ErrClosed) {
		t.Errorf("got %v, want a closed socket", err)
	}
}

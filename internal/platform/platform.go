// Package platform says which of the two back ends this program was built with. It also has the functions that differ
// between Linux and macOS, whichever back end is used.
//
// The Linux back end is in the files named *_linux.go. The portable back end is in those named *_other.go, and uses
// only features that macOS has too. The build tag "portable" selects it on Linux, where it can be tested.
// docs/adr/0045-portable-back-end.md has the decisions.
package platform

import (
	"os"
	"syscall"
)

// MachO is the magic number at the start of an executable for macOS.
const MachO = "\xcf\xfa\xed\xfe"

// socketBytes is the size of a Unix socket's buffers. The default is 208 KiB on Linux, and 8 KiB on macOS.
const socketBytes = 256 << 10

// Executable returns a path of this program. On Linux, that is still the running program if its file has been replaced
// or deleted.
func Executable() string {
	if Linux {
		return "/proc/self/exe"
	}
	if path, err := os.Executable(); err == nil {
		return path
	}
	return os.Args[0]
}

// EnlargeBuffers gives a Unix socket at least the buffers that it has on Linux.
func EnlargeBuffers(fd uintptr) {
	if Linux {
		return
	}
	for _, option := range []int{syscall.SO_SNDBUF, syscall.SO_RCVBUF} {
		// The next read or write reports a broken socket.
		_ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, option, socketBytes)
	}
}

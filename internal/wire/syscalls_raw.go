//go:build linux && !portable && !race

package wire

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

const hasRawSyscalls = true

// rawWrite is write(2) without Go's scheduler. The descriptor must be non-blocking.
func rawWrite(fd uintptr, b []byte) (int, error) {
	n, _, errno := unix.RawSyscall(unix.SYS_WRITE, fd, uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}

// rawReceive is recvmsg(2) without Go's scheduler. It never blocks.
func rawReceive(fd uintptr, b, oob []byte) (n, oobn int, err error) {
	part := unix.Iovec{Base: &b[0]}
	part.SetLen(len(b))
	m := unix.Msghdr{Iov: &part, Iovlen: 1, Control: &oob[0]}
	m.SetControllen(len(oob))
	count, _, errno := unix.RawSyscall(unix.SYS_RECVMSG, fd, uintptr(unsafe.Pointer(&m)), recvFlags|unix.MSG_DONTWAIT)
	if errno != 0 {
		return 0, 0, errno
	}
	return int(count), int(m.Controllen), nil
}

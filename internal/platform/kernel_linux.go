package platform

import "golang.org/x/sys/unix"

// AwakeClock is a clock that is the same for all processes, and stands still while the machine is suspended.
const AwakeClock = unix.CLOCK_MONOTONIC

// Memory returns the machine's memory in bytes.
func Memory() (uint64, error) {
	var info unix.Sysinfo_t
	err := unix.Sysinfo(&info)
	return info.Totalram * uint64(info.Unit), err
}

// PeerUser returns the user at the other end of a Unix socket.
func PeerUser(fd int) (int, error) {
	cred, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil {
		return 0, err
	}
	return int(cred.Uid), nil
}

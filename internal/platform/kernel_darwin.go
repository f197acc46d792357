package platform

import "golang.org/x/sys/unix"

// AwakeClock is a clock that is the same for all processes, and stands still while the machine is suspended.
const AwakeClock = unix.CLOCK_UPTIME_RAW

// Memory returns the machine's memory in bytes.
func Memory() (uint64, error) { return unix.SysctlUint64("hw.memsize") }

// PeerUser returns the user at the other end of a Unix socket.
func PeerUser(fd int) (int, error) {
	cred, err := unix.GetsockoptXucred(fd, unix.SOL_LOCAL, unix.LOCAL_PEERCRED)
	if err != nil {
		return 0, err
	}
	return int(cred.Uid), nil
}

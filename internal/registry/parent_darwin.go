package registry

import "golang.org/x/sys/unix"

// parentOf returns the parent of a process, or 0 if it is not known.
func parentOf(pid int) int {
	p, err := unix.SysctlKinfoProc("kern.proc.pid", pid)
	if err != nil {
		return 0
	}
	return int(p.Eproc.Ppid)
}

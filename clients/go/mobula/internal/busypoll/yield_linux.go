package busypoll

import "syscall"

// yieldCore lets other threads run on this core.
func yieldCore() {
	_, _, _ = syscall.RawSyscall(syscall.SYS_SCHED_YIELD, 0, 0, 0) // It cannot fail.
}

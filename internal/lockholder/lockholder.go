// Package lockholder sends signals to the process that has locked a file.
//
// A recorded pid does not identify that process. On a shared file system it may be a pid of another machine or
// container, and it may be left from an earlier boot. So the local kernel must confirm that the process with that pid
// has the file.
package lockholder

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/mobula-dev/mobula/internal/platform"
)

// ErrElsewhere says that no local process with the pid has the file open. That also happens briefly while the holder
// exits.
var ErrElsewhere = errors.New("its process is on another machine or in another container")

// Signal sends a signal to a process if it has the file at path. Otherwise it returns ErrElsewhere. Only Linux can
// check that.
func Signal(path string, pid int, signal syscall.Signal) error {
	if pid <= 0 || pid == os.Getpid() {
		return ErrElsewhere
	}
	// Where the kernel has pidfds, a later reuse of the pid cannot redirect the signal.
	process, err := os.FindProcess(pid)
	if err != nil {
		return err
	}
	defer process.Release() //nolint:errcheck // it only closes a descriptor
	if platform.Linux && !has(pid, path) {
		return ErrElsewhere
	}
	if err := process.Signal(signal); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("signal process %d: %w", pid, err)
	}
	return nil
}

// has reports whether a process has a file open.
func has(pid int, path string) bool {
	file, err := os.Stat(path)
	if err != nil {
		return false
	}
	dir := "/proc/" + strconv.Itoa(pid) + "/fd"
	descriptors, _ := os.ReadDir(dir) // If this fails, isListed below still checks /proc/locks.
	for _, d := range descriptors {
		link := filepath.Join(dir, d.Name())
		// Compare the names first, because a Stat of another file may hang on an unresponsive disk.
		if target, err := os.Readlink(link); err != nil || filepath.Base(target) != file.Name() {
			continue
		}
		if open, err := os.Stat(link); err == nil && os.SameFile(file, open) {
			return true
		}
	}
	return isListed(pid, file)
}

// isListed looks for the process's exclusive lock in /proc/locks. Everyone may read that file, whereas the descriptors
// of a process with another group or with capabilities are hidden. The device is not compared, because stat reports a
// different device on btrfs and overlayfs.
func isListed(pid int, file os.FileInfo) bool {
	locks, err := os.ReadFile("/proc/locks")
	st, ok := file.Sys().(*syscall.Stat_t)
	if err != nil || !ok {
		return false
	}
	for line := range strings.Lines(string(locks)) { // For example "1: FLOCK ADVISORY WRITE 412 08:01:7864 0 EOF".
		if f := strings.Fields(line); len(f) > 5 && f[3] == "WRITE" && f[4] == strconv.Itoa(pid) &&
			strings.HasSuffix(f[5], fmt.Sprint(":", st.Ino)) {
			return true
		}
	}
	return false
}

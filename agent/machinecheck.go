package agent

import (
	"fmt"
	"path/filepath"

	"golang.org/x/sys/unix"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/bytesize"
)

const (
	// diskReserve is the free space below which a disk counts as full. It is also where the control plane refuses
	// writes.
	diskReserve = 32 << 20
	// filesReserve is the number of free descriptors below which a node is near its limit. Four workers that start
	// together need that many.
	filesReserve = 32
)

// machineCheck looks for limits of the machine that stop a node's work. It opens no file, so it also works when none
// can be opened.
type machineCheck struct {
	control string   // the control plane's directory, which only a persistent server has
	dirs    []string // all directories that the node writes to
}

func newMachineCheck(dir, spillDir string) machineCheck {
	control := filepath.Join(dir, controlName)
	return machineCheck{control: control, dirs: []string{dir, control, filepath.Join(dir, logsName), spillDir}}
}

// problems returns at most one problem of each kind.
func (m machineCheck) problems() (found []*mobulav1.NodeProblem) {
	for _, dir := range m.dirs {
		var fs unix.Statfs_t
		if unix.Statfs(dir, &fs) != nil { // The node may not have this directory.
			continue
		}
		if lack := diskLack(&fs, dir == m.control); lack != "" {
			found = append(found, &mobulav1.NodeProblem{
				Kind:    mobulav1.EventKind_EVENT_KIND_DISK_FULL,
				Message: fmt.Sprintf("has a full disk: %s has %s. Free some space there.", dir, lack),
			})
			break
		}
	}
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) == nil && lacksFiles(limit.Cur) {
		found = append(
			found,
			&mobulav1.NodeProblem{Kind: mobulav1.EventKind_EVENT_KIND_OPEN_FILES, Message: fmt.Sprintf(
				"is at or near its limit of %d open files, so workers and connections can fail. "+
					"Start it with a higher hard limit (ulimit -n).", limit.Cur)},
		)
	}
	return found
}

// diskLack says what a full disk has left. It returns "" if the disk is not full, or does not report its size.
func diskLack(fs *unix.Statfs_t, hasControlPlane bool) string {
	free, total := fs.Bavail*uint64(fs.Bsize), fs.Blocks*uint64(fs.Bsize)
	switch {
	case total > 0 && free < diskReserve && (hasControlPlane || free < total/20):
		// A runtime directory may be smaller than the reserve.
		return bytesize.Format(free) + " free"
	case fs.Files > 0 && fs.Ffree == 0:
		return "no free inodes"
	}
	return ""
}

// lacksFiles reports whether few descriptors below the limit are free. The system uses the lowest numbers first, so a
// search from the top usually ends after filesReserve steps.
func lacksFiles(limit uint64) bool {
	wanted := min(filesReserve, limit/2)
	for fd := min(limit, 1<<30); fd > 0 && wanted > 0; fd-- {
		if _, err := unix.FcntlInt(uintptr(fd-1), unix.F_GETFD, 0); err != nil {
			wanted--
		}
	}
	return wanted > 0
}

package cgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mobula-dev/mobula/internal/descriptor"
)

const (
	dirMode   = 0o755
	procsFile = "cgroup.procs"
	// exitTimeout is how long the removal of a group waits for its killed processes to exit.
	exitTimeout = 2 * time.Second
	// cleanUpTimeout is how long a new node waits for the guard of a crashed node to remove that node's groups.
	cleanUpTimeout = 5 * time.Second
	// attemptsMax limits the repetitions of a step that another process can undo.
	attemptsMax = 10
)

// write writes one value to a file of a group.
func write(dir, name string, value any) error {
	f, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = fmt.Fprint(f, value)
	return errors.Join(err, f.Close())
}

// words returns the words of a file of a group. A file that cannot be read has none.
func words(dir, name string) []string {
	text, _ := os.ReadFile(filepath.Join(dir, name))
	return strings.Fields(string(text))
}

// counter returns the number after a key in a file such as memory.stat, or 0.
func counter(dir, name, key string) (n uint64) {
	all := words(dir, name)
	for i := 1; i < len(all); i += 2 {
		if all[i-1] == key {
			n, _ = strconv.ParseUint(all[i], 10, 64) // Anything else counts as 0.
		}
	}
	return n
}

// members returns the processes of a group. A process outside this process's PID namespace is 0.
func members(dir string) (pids []int) {
	for _, word := range words(dir, procsFile) {
		pid, _ := strconv.Atoi(word)
		pids = append(pids, pid)
	}
	return pids
}

func move(pid int, dir string) error { return write(dir, procsFile, pid) }

// moveAll moves the processes of one group to another. They may fork or exit meanwhile.
func moveAll(from, to string) error {
	for range attemptsMax {
		pids := members(from)
		if len(pids) == 0 {
			return nil
		}
		for _, pid := range pids {
			if pid == 0 { // The kernel would interpret 0 as the calling process.
				return fmt.Errorf("%s has a process of another PID namespace", from)
			}
			if err := move(pid, to); err != nil && !errors.Is(err, unix.ESRCH) {
				return err
			}
		}
		if len(members(from)) > 0 {
			time.Sleep(time.Millisecond) // A process that is exiting stays in its group.
		}
	}
	return fmt.Errorf("new processes keep appearing in %s", from)
}

// mayWrite returns an error if this process cannot create groups in a group, or move processes within it.
func mayWrite(dir string) error {
	for _, path := range []string{dir, filepath.Join(dir, procsFile)} {
		if err := unix.Access(path, unix.W_OK); err != nil {
			return &fs.PathError{Op: "write to", Path: path, Err: err}
		}
	}
	return nil
}

// subgroups returns the groups directly below a group.
func subgroups(dir string) (dirs []string) {
	entries, _ := os.ReadDir(dir) // A group that does not exist has none.
	for _, e := range entries {
		if e.IsDir() {
			dirs = append(dirs, filepath.Join(dir, e.Name()))
		}
	}
	return dirs
}

// removeEmpty removes a group and the groups below it, unless they have processes.
func removeEmpty(dir string) error {
	for _, sub := range subgroups(dir) {
		_ = removeEmpty(sub) // If the subgroup remains, the Rmdir below fails too.
	}
	if err := unix.Rmdir(dir); err != nil && !errors.Is(err, unix.ENOENT) {
		if _, missing := os.Stat(dir); missing == nil { // A read-only mount refuses even a name that does not exist.
			return &fs.PathError{Op: "remove", Path: dir, Err: err}
		}
	}
	return nil
}

// killAndRemove kills the processes of a group and of the groups below it, and removes them all.
func killAndRemove(dir string) error {
	deadline := time.Now().Add(exitTimeout)
	for pause := time.Millisecond; ; pause = min(2*pause, 50*time.Millisecond) {
		if err := removeEmpty(dir); !errors.Is(err, unix.EBUSY) || time.Now().After(deadline) {
			return err
		}
		killAll(dir)
		time.Sleep(pause)
	}
}

func killAll(dir string) {
	for _, sub := range subgroups(dir) {
		killAll(sub)
	}
	for _, pid := range members(dir) {
		if pid > 0 {
			_ = unix.Kill(pid, unix.SIGKILL) // It may have exited.
		}
	}
}

// lock opens a directory and locks it, unless it is locked already.
func lock(dir string) (*os.File, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := descriptor.Use(f, func(fd int) error { return unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB) }); err != nil {
		return nil, errors.Join(&fs.PathError{Op: "lock", Path: dir, Err: err}, f.Close())
	}
	return f, nil
}

// awaitLock locks a directory, and returns the function that unlocks it. After cleanUpTimeout it returns without the
// lock, because the holder may be suspended.
func awaitLock(dir string) (release func()) {
	for deadline := time.Now().Add(cleanUpTimeout); ; time.Sleep(2 * time.Millisecond) {
		f, err := lock(dir)
		if err == nil {
			return func() { _ = f.Close() } // Nothing was written.
		}
		if !errors.Is(err, unix.EWOULDBLOCK) || time.Now().After(deadline) {
			return func() {}
		}
	}
}

// createLocked creates a node's directory and locks it. Until then, another node may remove the directory as abandoned,
// so createLocked retries.
func createLocked(dir string) (f *os.File, err error) {
	for range attemptsMax {
		if err = makeGroup(dir); err != nil && !errors.Is(err, fs.ErrExist) {
			return nil, err
		}
		if f, err = lock(dir); err == nil {
			if _, err = os.Stat(dir); err == nil {
				return f, nil
			}
			_ = f.Close() // Nothing was written.
		}
		time.Sleep(time.Millisecond)
	}
	return nil, err
}

// nodeDirs returns the directories of the nodes in a group.
func nodeDirs(parent string) []string {
	return slices.DeleteFunc(subgroups(parent), func(dir string) bool {
		return !strings.HasPrefix(filepath.Base(dir), topPrefix)
	})
}

// removeAbandoned removes the empty groups that dead nodes have left in a group.
func removeAbandoned(parent string) {
	for _, dir := range nodeDirs(parent) {
		if f, err := lock(dir); err == nil {
			_ = removeEmpty(dir) // A later node tries again.
			_ = f.Close()        // Nothing was written.
		}
	}
}

// awaitRemovalIfAbandoned reports whether dir is the directory of a node that has exited. In that case it first waits
// until the directory is gone, but at most for cleanUpTimeout, because the node's guard may have been killed too.
func awaitRemovalIfAbandoned(dir string) bool {
	if !strings.HasPrefix(filepath.Base(dir), topPrefix) {
		return false
	}
	f, err := lock(dir)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	_ = f.Close() // Nothing was written.
	for deadline := time.Now().Add(cleanUpTimeout); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		if _, err := os.Stat(dir); err != nil {
			break
		}
	}
	return true
}

// makeGroup creates the directory of a control group.
func makeGroup(dir string) error {
	return os.Mkdir(dir, dirMode) //nolint:gosec // Monitoring tools of other users read the groups.
}

package agent

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mobula-dev/mobula/agent/internal/file"
	"github.com/mobula-dev/mobula/internal/descriptor"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/registry"
)

// The files in a node's directory. The package comment describes them.
const (
	nodeSocketName = "node.sock"
	snapshotsName  = "runtime" // directories and modules that jobs send to their workers
	apiSocketName  = "api.sock"
	tokenName      = "token"
	pidName        = "pid"
	nodeName       = "node"
	controlName    = "control"
	logsName       = "logs"
	nodeLogName    = "node.log" // in logs
)

// addressScheme is the prefix of the address of a local node.
const addressScheme = "unix:"

// socketPathMax is the longest socket path, in bytes, that every system accepts.
const socketPathMax = 103

// LockedError says that another process is using the directory.
type LockedError struct {
	// Dir is the directory.
	Dir string
	// PID is the process that holds the lock, or 0 if it is not known.
	PID int
}

// Error names the holder.
func (e *LockedError) Error() string {
	holder := "another process"
	if e.PID != 0 {
		holder = fmt.Sprintf("process %d", e.PID)
	}
	if own, err := os.Hostname(); err == nil {
		if host := registry.HostOf(e.Dir); host != "" && host != own {
			holder += " on " + host
		}
	}
	return fmt.Sprintf("a node is already running there: %s has locked the directory", holder)
}

// directory is a node's directory, held by this process.
type directory struct {
	path  string
	lock  *os.File // the pid file; the system releases the lock when the process exits
	token []byte
	node  id.Node
	epoch uint64
}

// socketOf returns the socket of the API of the node in a directory.
func socketOf(dir string) string { return filepath.Join(dir, apiSocketName) }

// openDirectory locks the directory and prepares it for a new epoch of its node.
func openDirectory(path string, persistent bool) (*directory, error) {
	d, err := holdDirectory(path)
	if err != nil {
		return nil, err
	}
	if err := d.prepare(persistent); err != nil {
		return nil, errors.Join(err, d.close())
	}
	return d, nil
}

// CheckDir returns the reason for which a node would refuse a directory, if any. The directory need not exist.
func CheckDir(path string) error {
	if err := checkLength(path); err != nil {
		return err
	}
	if err := checkOwner(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func checkLength(path string) error {
	if n := len(filepath.Join(path, nodeSocketName)); n > socketPathMax {
		return fmt.Errorf("its socket paths would be %d bytes long, but the limit is %d: choose a shorter directory",
			n, socketPathMax)
	}
	return nil
}

// holdDirectory creates the directory if necessary, and locks it.
func holdDirectory(path string) (*directory, error) {
	if err := checkLength(path); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, err
	}
	if err := checkOwner(path); err != nil {
		return nil, err
	}
	lock, err := lockDir(path)
	if err != nil {
		return nil, err
	}
	return &directory{path: path, lock: lock}, nil
}

// linkData makes name in the node's directory a symbolic link to a directory in data, unless data is empty or name
// exists already.
func linkData(dir, data, name string) error {
	if data == "" {
		return nil
	}
	at, link := filepath.Join(data, name), filepath.Join(dir, name)
	if _, err := os.Stat(link); err == nil {
		return nil
	}
	if err := os.MkdirAll(at, 0o700); err != nil {
		return err
	}
	if err := checkOwner(at); err != nil {
		return fmt.Errorf("%s: %w", at, err)
	}
	if err := os.Remove(link); err != nil && !errors.Is(err, fs.ErrNotExist) { // The link may be dangling.
		return err
	}
	return os.Symlink(at, link)
}

// checkOwner rejects a directory in which other users could plant a token or a socket.
func checkOwner(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if !info.IsDir() {
		return errors.New("it is not a directory")
	}
	if st, ok := info.Sys().(*syscall.Stat_t); ok && int(st.Uid) != os.Getuid() {
		return fmt.Errorf("the directory belongs to user %d, not to user %d", st.Uid, os.Getuid())
	}
	if mode := info.Mode().Perm(); mode&0o022 != 0 {
		return fmt.Errorf("other users can write to the directory (mode %o): give the node a private directory", mode)
	}
	return nil
}

// lockDir locks the directory and writes this process's id into the pid file.
func lockDir(path string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(path, pidName), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err := tryLock(f); err != nil {
		defer f.Close() //nolint:errcheck // nothing was written
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, &LockedError{Dir: path, PID: readPID(f)}
		}
		return nil, fmt.Errorf("lock %s: %w", f.Name(), err)
	}
	if err := errors.Join(f.Truncate(0), writePID(f)); err != nil {
		return nil, errors.Join(fmt.Errorf("write %s: %w", f.Name(), err), f.Close())
	}
	return f, nil
}

// Offline calls work with the control plane's subdirectory of a node's directory. It creates the node's directory if
// necessary, and no node can start there until work returns. It fails with a *LockedError if a node is running.
func Offline(dir string, work func(control string) error) error {
	d, err := holdDirectory(dir)
	if err != nil {
		return err
	}
	return errors.Join(work(filepath.Join(dir, controlName)), d.close())
}

// tryLock locks a file. It retries briefly, because Holder takes the lock for a moment to test it.
func tryLock(f *os.File) error {
	for tries := 5; ; tries-- {
		err := descriptor.Flock(f, unix.LOCK_EX|unix.LOCK_NB)
		if tries == 1 || !errors.Is(err, unix.EWOULDBLOCK) {
			return err
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// unlock releases a lock. Closing the file is not enough: a forked child keeps the file open until it calls exec.
func unlock(f *os.File) error {
	if err := descriptor.Flock(f, unix.LOCK_UN); err != nil {
		return fmt.Errorf("unlock %s: %w", f.Name(), err)
	}
	return nil
}

func writePID(f *os.File) error {
	_, err := f.WriteAt([]byte(strconv.Itoa(os.Getpid())+"\n"), 0)
	return err
}

// readPID returns the process id in the pid file, or 0 if it cannot be read.
func readPID(f *os.File) int {
	b := make([]byte, 32)
	n, _ := f.ReadAt(b, 0) // A failed read fails to parse below.
	pid, err := strconv.Atoi(strings.TrimSpace(string(b[:n])))
	if err != nil {
		return 0
	}
	return pid
}

// LockPath returns the file that an agent locks in its directory.
func LockPath(dir string) string { return filepath.Join(dir, pidName) }

// Holder reports whether an agent has locked a directory, and returns its process id. The pid is 0 if it is not known.
// It may be a pid of another machine, so send signals only with package lockholder.
func Holder(dir string) (pid int, held bool, err error) {
	f, err := os.OpenFile(filepath.Join(dir, pidName), os.O_RDWR, 0)
	if errors.Is(err, os.ErrNotExist) {
		return 0, false, nil
	}
	if err != nil {
		return 0, false, fmt.Errorf("look for a node in %s: %w", dir, err)
	}
	defer f.Close() //nolint:errcheck // nothing was written
	switch err := descriptor.Flock(f, unix.LOCK_SH|unix.LOCK_NB); {
	case err == nil:
		return 0, false, unlock(f)
	case errors.Is(err, unix.EWOULDBLOCK):
		return readPID(f), true, nil
	default:
		return 0, false, fmt.Errorf("look for a node in %s: %w", dir, err)
	}
}

// prepare creates the token, sets the node's id and epoch, and removes the sockets of the previous epoch.
func (d *directory) prepare(persistent bool) error {
	for _, name := range []string{nodeSocketName, apiSocketName} {
		if err := os.Remove(filepath.Join(d.path, name)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("remove an old socket: %w", err)
		}
	}
	d.token = newToken()
	if err := file.Replace(filepath.Join(d.path, tokenName), []byte(hex.EncodeToString(d.token)+"\n"),
		false); err != nil {
		return fmt.Errorf("write token: %w", err)
	}
	if !persistent {
		_, _ = rand.Read(d.node[:]) // never fails: crypto/rand ends the process instead
		d.epoch = 1
		return nil
	}
	if err := registry.RecordHost(d.path); err != nil {
		return fmt.Errorf("record the host's name: %w", err)
	}
	return d.identify()
}

// newToken generates a secret.
func newToken() []byte {
	token := make([]byte, 32)
	_, _ = rand.Read(token) // never fails: crypto/rand ends the process instead
	return token
}

// identity is the content of the file that identifies the node.
type identity struct {
	// Node is the node's id in hexadecimal.
	Node string `json:"node"`
	// Epoch counts the node's starts, from 1.
	Epoch uint64 `json:"epoch"`
}

// identify reads the node's id and starts its next epoch. It writes the file before anyone learns of the epoch, so that
// no epoch is used twice.
func (d *directory) identify() error {
	path := filepath.Join(d.path, nodeName)
	var who identity
	b, err := os.ReadFile(path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		_, _ = rand.Read(d.node[:]) // never fails: crypto/rand ends the process instead
	case err != nil:
		return fmt.Errorf("read the node's identity: %w", err)
	default:
		if err = json.Unmarshal(b, &who); err == nil {
			d.node, err = id.Parse[id.Node](who.Node)
		}
		if err != nil || who.Epoch == 0 || d.node == (id.Node{}) {
			return fmt.Errorf("%s does not hold a valid node identity: remove it, and %s beside it, to start over",
				path, controlName)
		}
	}
	d.epoch = who.Epoch + 1
	text, err := json.Marshal(identity{Node: d.node.String(), Epoch: d.epoch})
	if err != nil {
		return err
	}
	if err := file.Replace(path, append(text, '\n'), true); err != nil {
		return fmt.Errorf("write the node's identity: %w", err)
	}
	return nil
}

// close releases the directory.
func (d *directory) close() error {
	return errors.Join(d.lock.Truncate(0), unlock(d.lock), d.lock.Close())
}

// listen creates a Unix socket that only its owner can connect to.
func listen(path string) (net.Listener, error) {
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// Package registry lists the long-running nodes that a user runs on this machine, so that a program can find one by the
// address of its cluster.
//
// A program always talks to a node on its own machine, through the node's directory. Each node of mobula up or mobula
// join keeps one JSON file in the registry while it runs. [Find] reads these files. It resolves host names, but
// connects to no other machine. The embedded node of a program keeps such a file too, which only [FindAny] reads.
//
// The registry is $XDG_STATE_HOME/mobula/HOSTNAME/nodes. It is not in the runtime directory, which is removed when the
// user logs out. A user without a writable home directory has it among the temporary files.
package registry

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// version is the version of an entry's format. Entries of other versions are ignored.
const version = 1

// entry is the content of a node's file.
type entry struct {
	Version int `json:"version"`
	// Dir is the node's directory.
	Dir string `json:"dir"`
	// PID is the node's process. It is 0 in the entries of earlier versions.
	PID int `json:"pid,omitempty"`
	// Started is when the node became ready.
	Started time.Time `json:"started"`
	// Own are the addresses of the node itself, HOST:PORT. A node that is in no cluster has none.
	Own []string `json:"own,omitempty"`
	// Servers are the addresses of its cluster's servers, HOST:PORT.
	Servers []string `json:"servers,omitempty"`
	// Driver is the process that has started an embedded node.
	Driver int `json:"driver,omitempty"`
	// SlurmJob is the Slurm job in which an embedded node runs.
	SlurmJob string `json:"slurm_job,omitempty"`
}

// Registration keeps the entry of one node up to date. Its methods may be called from any goroutine. The methods of a
// nil Registration do nothing.
type Registration struct {
	folder string // the entry's subdirectory in a registry directory; empty for a long-running node

	mu    sync.Mutex
	entry entry  // guarded by mu
	path  string // the entry's file; empty before Publish and after Close; guarded by mu
}

// New returns the registration of the node in a directory. Nobody finds the node before Publish.
func New(dir string) *Registration { return &Registration{entry: entry{Version: version, Dir: dir}} }

// SetAddresses records the addresses of the node and of its cluster's servers.
func (r *Registration) SetAddresses(own, servers []string) error {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.entry.Own, r.entry.Servers = own, servers
	if r.path == "" {
		return nil
	}
	return errors.Join(write(r.path, r.entry), writeClusterAddress(r.entry.Dir, servers))
}

// Publish adds the node to the registry. The node must already accept drivers. Publish also removes the entries of
// nodes that were killed.
func (r *Registration) Publish(ctx context.Context) error {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	name, err := fileName(r.entry.Dir)
	if err != nil {
		return err
	}
	r.entry.Started, r.entry.PID = time.Now(), os.Getpid()
	var errs []error
	for _, place := range places() {
		folder := filepath.Join(place, r.folder)
		path := filepath.Join(folder, name)
		if err := errors.Join(os.MkdirAll(folder, 0o700), checkOwner(place)); err != nil {
			errs = append(errs, err)
			continue
		}
		if err := write(path, r.entry); err != nil {
			errs = append(errs, err)
			continue
		}
		r.path = path
		_, stale := read(ctx, place, r.folder)
		for _, path := range stale {
			_ = os.Remove(path) // Another node may have removed it.
		}
		return writeClusterAddress(r.entry.Dir, r.entry.Servers)
	}
	return errors.Join(append(errs, writeClusterAddress(r.entry.Dir, nil))...)
}

// Close removes the entry. It is idempotent.
func (r *Registration) Close() {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.path != "" {
		_ = os.Remove(r.path)                     // An entry that stays is recognised as stale.
		_ = writeClusterAddress(r.entry.Dir, nil) // The next node in the directory replaces a file that stays.
		r.path = ""
	}
}

// StateDir returns the user's directory for lasting files of this machine, or "" if there is none. Machines may share a
// home directory, so the path contains the host name.
func StateDir() string {
	state := os.Getenv("XDG_STATE_HOME")
	if !filepath.IsAbs(state) {
		home, err := os.UserHomeDir()
		if err != nil {
			return ""
		}
		state = filepath.Join(home, ".local", "state")
	}
	host, err := os.Hostname()
	if err != nil {
		return ""
	}
	return filepath.Join(state, "mobula", filepath.Base(host))
}

// places returns the registry directories, which may hold entries. The preferred one is first.
func places() []string {
	temporary := filepath.Join(os.TempDir(), "mobula-nodes-"+strconv.Itoa(os.Getuid()))
	if state := StateDir(); state != "" {
		return []string{filepath.Join(state, "nodes"), temporary}
	}
	return []string{temporary}
}

// checkOwner returns an error for a directory in which another user could register a node.
func checkOwner(dir string) error {
	info, err := os.Lstat(dir)
	if err != nil {
		return err
	}
	if st, ok := info.Sys().(*syscall.Stat_t); !info.IsDir() || ok && int(st.Uid) != os.Getuid() ||
		info.Mode().Perm()&0o022 != 0 {
		return fmt.Errorf("%s is not a directory that only this user can write to", dir)
	}
	return nil
}

// fileName returns the name of the entry of the node that runs in a directory. The name derives from the node's token,
// which is new at each start. So an entry is never mistaken for the entry of a later node in the same directory.
func fileName(dir string) (string, error) {
	token, err := os.ReadFile(filepath.Join(dir, "token"))
	if err != nil {
		return "", err
	}
	sum := sha256.Sum256(append([]byte("registry\x00"), token...))
	return hex.EncodeToString(sum[:12]) + ".json", nil
}

// write replaces an entry atomically.
func write(path string, e entry) error {
	text, err := json.Marshal(e)
	if err != nil {
		return err
	}
	return replaceFile(path, append(text, '\n'))
}

func replaceFile(path string, content []byte) error {
	if err := os.WriteFile(path+".new", content, 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// read reads a folder of a registry directory. It returns the entries of running nodes, and the paths of stale entries.
func read(ctx context.Context, place, folder string) (running []*entry, stale []string) {
	if checkOwner(place) != nil {
		return nil, nil
	}
	files, _ := os.ReadDir(filepath.Join(place, folder)) // After an error, the partial list is used.
	for _, f := range files {
		path := filepath.Join(place, folder, f.Name())
		var e entry
		if text, err := os.ReadFile(path); filepath.Ext(path) != ".json" || err != nil ||
			json.Unmarshal(text, &e) != nil || e.Version != version {
			continue
		}
		switch name, err := fileName(e.Dir); {
		case errors.Is(err, fs.ErrNotExist):
			if !mayRunUnseen(e.PID) {
				stale = append(stale, path)
			}
		case err == nil && name != f.Name() || !listens(ctx, e.Dir):
			stale = append(stale, path)
		default:
			running = append(running, &e)
		}
	}
	return running, stale
}

// mayRunUnseen reports whether the process of a node whose directory is missing may still be that node. Many Slurm
// sites give each job a private /tmp, so one job cannot see the directories of another job on the same machine.
func mayRunUnseen(pid int) bool { return pid > 0 && pid != os.Getpid() && syscall.Kill(pid, 0) == nil }

// listens reports whether a node may be listening in a directory. A node that is too busy to accept a connection counts
// as listening.
func listens(ctx context.Context, dir string) bool {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", filepath.Join(dir, "node.sock"))
	if err != nil {
		return errors.Is(err, syscall.EAGAIN) || errors.Is(err, syscall.EMFILE) || ctx.Err() != nil
	}
	_ = conn.Close() // Nothing was written.
	return true
}

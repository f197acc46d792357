package autoscaler

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mobula-dev/mobula/internal/descriptor"
)

// ledgerName is the ledger's file in the state directory, and ledgerVersion the version of its format. Version 1 has no
// cluster.
const ledgerName, ledgerVersion = "instances.json", 2

// instanceName matches the names that launcher gives to instances.
var instanceName = regexp.MustCompile(`^mobula-[a-z0-9-]+$`)

// ledger is the durable list of the instances that an autoscaler has launched. An instance is entered before it is
// launched, and is removed after it has been terminated, so a crash cannot lose one. It is safe for concurrent use.
type ledger struct {
	dir  string
	lock *os.File // keeps other processes out of dir

	mu     sync.Mutex // guards stored, and the file
	stored storedLedger
}

type storedLedger struct {
	Version  int    `json:"version"`
	Provider string `json:"provider"`
	// Cluster is the id of the cluster that the instances join, in hexadecimal. It is empty if that is not known.
	Cluster   string  `json:"cluster"`
	Instances []entry `json:"instances"`
}

// entry is an instance in the ledger.
type entry struct {
	Name     string    `json:"name"`
	Group    string    `json:"group"`
	Launched time.Time `json:"launched"`
	// NodeDir is the directory in which the node has its own, which is named like the instance.
	NodeDir string `json:"node_dir"`
	// Failure says why the launch has failed. The instance may exist nevertheless.
	Failure string `json:"failure,omitempty"`
	// PID is the process of a local node, or 0 if that is not known.
	PID int `json:"pid,omitempty"`
}

// openLedger locks a state directory, and reads its ledger.
func openLedger(dir, provider string) (*ledger, error) {
	l := &ledger{dir: dir, stored: storedLedger{Version: ledgerVersion, Instances: []entry{}}}
	err := os.MkdirAll(dir, 0o700)
	if err == nil {
		l.lock, err = os.OpenFile(filepath.Join(dir, "lock"), os.O_RDWR|os.O_CREATE, 0o600)
	}
	if err != nil {
		return nil, fmt.Errorf("open the state directory: %w; name another with the key state_dir", err)
	}
	if err = descriptor.Flock(l.lock, unix.LOCK_EX|unix.LOCK_NB); errors.Is(err, unix.EWOULDBLOCK) {
		err = errors.New("another autoscaler uses it")
	} else if err == nil {
		err = l.read(provider)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open the state directory %s: %w", dir, err), l.Close())
	}
	l.stored.Version, l.stored.Provider = ledgerVersion, provider
	return l, nil
}

func (l *ledger) read(provider string) error {
	text, err := os.ReadFile(filepath.Join(l.dir, ledgerName))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	invalid := func(e entry) bool {
		return !instanceName.MatchString(e.Name) || !groupName.MatchString(e.Group) || e.PID < 0 || e.PID == 1
	}
	switch err := json.Unmarshal(text, &l.stored); {
	case err == nil && (l.stored.Version < 1 || l.stored.Version > ledgerVersion):
		return fmt.Errorf("%s has version %d, and this program reads versions 1 to %d", ledgerName,
			l.stored.Version, ledgerVersion)
	case err != nil || slices.ContainsFunc(l.stored.Instances, invalid):
		return fmt.Errorf("%s is corrupt: terminate the autoscaler's nodes yourself, and then delete the file",
			ledgerName)
	case l.stored.Provider != provider && len(l.stored.Instances) > 0:
		return fmt.Errorf(
			"it has instances of the %s provider: first remove them with that provider and --remove-nodes",
			l.stored.Provider,
		)
	}
	return nil
}

// Close releases the state directory.
func (l *ledger) Close() error { return l.lock.Close() }

func (l *ledger) entries() []entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.stored.Instances)
}

func (l *ledger) cluster() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.stored.Cluster
}

func (l *ledger) setCluster(id string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	next := l.stored
	next.Cluster = id
	if err := l.write(next); err != nil {
		return fmt.Errorf("record the cluster: %w", err)
	}
	l.stored = next
	return nil
}

// find returns the entry with a name.
func (l *ledger) find(name string) (entry, bool) {
	all := l.entries()
	if i := slices.IndexFunc(all, func(e entry) bool { return e.Name == name }); i >= 0 {
		return all[i], true
	}
	return entry{}, false
}

// put adds or replaces an entry.
func (l *ledger) put(e entry) error { return l.replace(e.Name, e) }

// replace replaces the entry with a name by other entries, or by none. After an error, nothing has changed.
func (l *ledger) replace(name string, with ...entry) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	next := l.stored
	next.Instances = append(slices.DeleteFunc(slices.Clone(next.Instances),
		func(e entry) bool { return e.Name == name }), with...)
	if err := l.write(next); err != nil {
		return fmt.Errorf("record instance %s: %w", name, err)
	}
	l.stored = next
	return nil
}

// write replaces the file atomically and durably.
func (l *ledger) write(s storedLedger) error {
	text, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return err
	}
	path := filepath.Join(l.dir, ledgerName)
	f, err := os.OpenFile(path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(path+".new", path); err != nil {
		return err
	}
	dir, err := os.Open(l.dir)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

package cgroup

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
)

// version has the operations that differ between the two versions of control groups. A dir is the directory of a
// worker's group.
type version interface {
	// check returns an error if the node cannot create its groups. It changes nothing.
	check(Config) error
	// arrange fills the node's directories, which exist and are empty.
	arrange(Config) error
	// leave undoes arrange's moves: it returns the processes to their original groups.
	leave() error
	setLimit(dir string, bytes uint64) error
	setCPUs(dir string, cpus float64) error
	// sharedBytes returns the shared memory that is charged to a group.
	sharedBytes(dir string) uint64
	killed(dir string) Kill
}

// tree implements Groups.
type tree struct {
	cfg    Config
	log    *slog.Logger
	layout layout // zero if the node has no place for groups

	workers atomic.Uint64 // numbers the groups
	warning sync.Once

	once  sync.Once  // orders the fields below
	err   error      // why the node has no groups
	locks []*os.File // the node's directories
}

// New implements Groups.
func (t *tree) New(memoryLimit uint64) Group {
	if memoryLimit == 0 && !t.cfg.Isolate {
		return nil
	}
	return &group{tree: t, name: strconv.FormatUint(t.workers.Add(1), 10), limit: memoryLimit}
}

// Isolates implements Groups.
func (t *tree) Isolates() bool { return t.cfg.Isolate }

// Layout implements Groups.
func (t *tree) Layout() string {
	if t.layout == (layout{}) {
		return ""
	}
	text, _ := json.Marshal(t.layout) // Encoding strings never fails.
	return string(text)
}

// Close implements Groups.
func (t *tree) Close() error {
	t.once.Do(func() { t.err = os.ErrClosed })
	if len(t.locks) == 0 {
		return nil
	}
	if err := t.remove(); err != nil {
		return fmt.Errorf("remove the node's control groups: %w", err)
	}
	return nil
}

// prepare creates the node's directories on its first call. It returns an error if the node has no groups.
func (t *tree) prepare() error {
	t.once.Do(func() {
		if t.err == nil {
			t.err = t.layout.version().check(t.cfg)
		}
		if t.err == nil {
			if t.err = t.create(); t.err != nil {
				t.err = errors.Join(t.err, t.remove())
			}
		}
		switch {
		case t.err == nil && t.cfg.Isolate && t.layout.CPU == "":
			t.log.Warn("the node's control group lacks the controller cpu, so workers get memory limits and a lower "+
				"priority instead of shares of the CPUs", "directory", t.layout.Memory)
		case t.err == nil:
			t.log.Info("workers get control groups", "way", t.layout.Way, "directory", t.layout.Memory)
		case !t.cfg.Isolate:
			t.log.Info("memory limits are enforced by polling", "reason", t.err)
		case t.cfg.Path == "":
			t.log.Warn("the node cannot create control groups, so workers get a lower priority instead of shares of "+
				"the CPUs", "reason", t.err)
		}
	})
	return t.err
}

func (t *tree) create() error {
	defer t.layout.excludeOtherNodes()()
	for _, top := range t.layout.tops() {
		removeAbandoned(filepath.Dir(top))
		lock, err := createLocked(top)
		if err != nil {
			return err
		}
		t.locks = append(t.locks, lock)
	}
	return t.layout.version().arrange(t.cfg)
}

func (t *tree) remove() error {
	err := t.layout.remove()
	for _, lock := range t.locks {
		_ = lock.Close() // Nothing was written.
	}
	return err
}

// warn logs the first error of a worker's group. Later workers usually fail in the same way.
func (t *tree) warn(err error) {
	if err != nil {
		t.warning.Do(func() { t.log.Warn("cannot manage the control group of a worker", "error", err) })
	}
}

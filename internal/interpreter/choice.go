package interpreter

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// failureLifetime is how long the error of a failed search is reused, so that workers that start together search only
// once.
const failureLifetime = time.Second

// Choice chooses the interpreter of one job. It prefers the driver's interpreter if this machine has it, and otherwise
// takes one of this machine's own. Its methods may be called from any goroutine.
type Choice struct {
	// Driver is the path of the driver's interpreter, and Version is its version. If Version is empty, only Driver is
	// safe to use.
	Driver, Version string
	// Local says that the driver is on this machine, so its interpreter needs no check.
	Local bool
	// AnyVersion says that the interpreter only sets up another one, which runs the workers.
	AnyVersion bool

	chosen atomic.Value // a string

	searching sync.Mutex // held during a search; guards the fields below
	failure   error
	failed    time.Time
}

// OfDriver reports whether a variable, given as NAME or NAME=VALUE, is valid only for the driver's interpreter.
func OfDriver(variable string) bool {
	name, _, _ := strings.Cut(variable, "=")
	return name == "PYTHONHOME" || name == "VIRTUAL_ENV"
}

// Last returns the latest result of Choose, or else the driver's interpreter. It does not block.
func (c *Choice) Last() string {
	if path, ok := c.chosen.Load().(string); ok {
		return path
	}
	return c.Driver
}

// Choose returns the path of the interpreter. env returns the environment of the workers. The result is reused for as
// long as its file exists.
func (c *Choice) Choose(ctx context.Context, start Starter, env func() []string) (string, error) {
	c.searching.Lock()
	defer c.searching.Unlock()
	_, err := exec.LookPath(c.Last())
	if c.Version == "" || err == nil && (c.Local || c.chosen.Load() != nil) {
		return c.Last(), err
	}
	if c.failure == nil || time.Since(c.failed) > failureLifetime {
		c.failure = c.search(ctx, start, env())
		c.failed = time.Now()
	}
	return c.Last(), c.failure
}

func (c *Choice) search(ctx context.Context, start Starter, env []string) error {
	var problems []string
	for i, path := range append([]string{c.Driver}, Own(Minor(c.Version))...) {
		if i > 0 && path == c.Driver {
			continue
		}
		switch version, err := Version(ctx, start, path, env); {
		case err != nil:
			problems = append(problems, fmt.Sprintf("%s %v", path, err))
		case version != Minor(c.Version) && !c.AnyVersion:
			problems = append(problems, path+" is Python "+version)
		default:
			c.chosen.Store(path)
			return nil
		}
		env = slices.DeleteFunc(env, OfDriver)
	}
	return fmt.Errorf("the driver runs Python %.20s (%s), and this node has no such interpreter with the package "+
		"mobula: %s. "+
		"Put one on the node's PATH, or start the node with MOBULA_PYTHON", Minor(c.Version), c.Driver,
		strings.Join(problems, "; "))
}

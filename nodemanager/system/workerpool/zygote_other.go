//go:build !linux || portable

package workerpool

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// forksWorkers is false because this system has no parent-death signal. Every worker is started by exec.
const forksWorkers = false

func (c *children) adopt(int, int) (*os.File, error) { return nil, errors.ErrUnsupported }

func awaitPidfd(*os.File) {}

func waitid(int) error { return errors.ErrUnsupported }

func wait4(int, *unix.WaitStatus) (int, error) { return 0, errors.ErrUnsupported }

func raiseOOMScore(int) {}

package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/internal/platform"
)

const (
	// readyVariable tells a detached node which descriptor to use to report that it is ready.
	readyVariable = "MOBULA_READY_FD"
	// readyFD is that number: the first after standard input, output and error.
	readyFD = 3
	// detachTimeout bounds the start of a detached node.
	detachTimeout = time.Minute
	// logMax is the size in bytes above which the log is rotated when the node starts.
	logMax = 16 << 20
	// tailMax is how many bytes of the log are shown if a node fails to start.
	tailMax = 2 << 10
)

// detach runs this command again in a new session, and returns when the node is ready.
func detach(cmd *cobra.Command, dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if pid, held, err := agent.Holder(dir); err != nil {
		return err
	} else if held {
		return fmt.Errorf("start node in %s: %w", dir, &agent.LockedError{Dir: dir, PID: pid})
	}
	log, err := openLog(filepath.Join(dir, "log"))
	if err != nil {
		return err
	}
	start, err := log.Seek(0, io.SeekEnd)
	if err != nil {
		return errors.Join(err, log.Close())
	}
	process, ready, err := startDetached(log)
	if err != nil {
		return errors.Join(fmt.Errorf("start the node: %w", err), log.Close())
	}
	banner, err := awaitReady(process, ready)
	if err != nil {
		err = fmt.Errorf("%w\n%s", err, tail(log, start))
	}
	if err := errors.Join(err, ready.Close(), log.Close()); err != nil {
		return err
	}
	_, err = io.WriteString(cmd.OutOrStdout(), banner)
	return err
}

// openLog opens the log for appending, and rotates it first if it is large.
func openLog(path string) (*os.File, error) {
	if info, err := os.Stat(path); err == nil && info.Size() > logMax {
		if err := os.Rename(path, path+".old"); err != nil {
			return nil, err
		}
	}
	return os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
}

// startDetached starts this program again with the same arguments, and sends its output to the log. The child reports
// on the pipe ready when it is ready.
func startDetached(log *os.File) (process *os.Process, ready *os.File, err error) {
	null, err := os.Open(os.DevNull)
	if err != nil {
		return nil, nil, err
	}
	defer null.Close() //nolint:errcheck // it was only read
	ready, theirs, err := os.Pipe()
	if err != nil {
		return nil, nil, err
	}
	self := platform.Executable()
	if _, err := os.Stat(self); err != nil {
		if self, err = os.Executable(); err != nil {
			return nil, nil, errors.Join(err, ready.Close(), theirs.Close())
		}
	}
	process, err = os.StartProcess(self, os.Args, &os.ProcAttr{
		Env:   append(os.Environ(), fmt.Sprintf("%s=%d", readyVariable, readyFD)),
		Files: []*os.File{null, log, log, theirs},
		Sys:   &syscall.SysProcAttr{Setsid: true},
	})
	if err := errors.Join(err, theirs.Close()); err != nil {
		return nil, nil, errors.Join(err, ready.Close())
	}
	return process, ready, nil
}

// awaitReady waits for a detached node to report that it is ready. It stops the node if that takes too long or the user
// interrupts.
func awaitReady(process *os.Process, ready *os.File) (banner string, err error) {
	interrupted := make(chan os.Signal, 1)
	signal.Notify(interrupted, syscall.SIGINT, syscall.SIGTERM)
	defer signal.Stop(interrupted)
	said := make(chan string, 1)
	go func() {
		b, _ := io.ReadAll(ready) // A failed read leaves readyMark missing.
		said <- string(b)
	}()
	why := "was not ready in time"
	select {
	case text := <-said:
		if rest, ok := strings.CutPrefix(text, readyMark); ok {
			return rest, process.Release()
		}
		state, err := process.Wait()
		if err != nil {
			return "", fmt.Errorf("the node did not start: %w", err)
		}
		return "", fmt.Errorf("the node did not start: %v", state)
	case <-interrupted:
		why = "was interrupted"
	case <-time.After(detachTimeout):
	}
	err = process.Signal(syscall.SIGTERM)
	if _, waitErr := process.Wait(); waitErr != nil {
		err = errors.Join(err, waitErr)
	}
	return "", errors.Join(errors.New("the start of the node "+why), err)
}

// readyMark starts the report of a node that is ready. The banner follows.
const readyMark = "ready\n"

// tail returns the end of what was logged since start.
func tail(log *os.File, start int64) string {
	end, err := log.Seek(0, io.SeekEnd)
	if err != nil {
		return ""
	}
	start = max(start, end-tailMax)
	b := make([]byte, end-start)
	n, _ := log.ReadAt(b, start) // as much as there is
	return cleanLines(strings.TrimSpace(string(b[:n])))
}

// takeReadyPipe returns the pipe on which this node must report that it is ready, or nil if the node is not detached.
func takeReadyPipe() *os.File {
	if os.Getenv(readyVariable) == "" || os.Unsetenv(readyVariable) != nil {
		return nil
	}
	syscall.CloseOnExec(readyFD)
	return os.NewFile(readyFD, "ready")
}

// takeReporter returns the function with which this node must report that it is ready, or nil if the node is not
// detached.
func takeReporter() func(banner string) error {
	ready := takeReadyPipe()
	if ready == nil {
		return nil
	}
	return func(banner string) error {
		_, err := io.WriteString(ready, readyMark+banner)
		return errors.Join(err, ready.Close())
	}
}

// serveDetached runs a node and reports on the pipe when it is serving.
func serveDetached(cmd *cobra.Command, node standingNode, ready *os.File) error {
	node.detached = true
	return node.serve(cmd.Context(), func(banner string) error {
		// The old working directory could prevent a file system from being unmounted.
		if err := os.Chdir(node.cfg.Dir); err != nil {
			return errors.Join(err, ready.Close())
		}
		_, err := io.WriteString(ready, readyMark+banner)
		return errors.Join(err, ready.Close())
	})
}

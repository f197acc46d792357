//go:build !portable

package stacks

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

const supported = true

const (
	// threadPrefix begins the name of the thread that serves the stacks of a Python worker. The number of a descriptor
	// follows it.
	threadPrefix = "mobula-st-"
	// watchFor is how long the threads are watched before a dump, and dumpQuiet is the silence after which a dump is
	// complete.
	watchFor, dumpQuiet = 200 * time.Millisecond, 100 * time.Millisecond
	// requestsMin is the least number of times that the serving thread must fail to get the interpreter lock. It asks
	// for the lock every 5 ms.
	requestsMin = 3
)

var errNotBlocked = errors.New("its threads are not all waiting for one native call")

// dumping keeps two requests from reading each other's dumps.
var dumping sync.Mutex

// ReadBlocked returns the stacks of a Python worker that does not answer Read because native code holds its interpreter
// lock.
//
// The worker has registered faulthandler for SIGWINCH, with a pipe. ReadBlocked sends that signal to the thread that
// serves the stacks, so no system call of user code is interrupted. The default action of the signal is to ignore it,
// so it cannot kill the worker.
//
// faulthandler reads the frames of other threads without the lock, and can crash the worker if those frames change. So
// ReadBlocked first checks that the serving thread keeps asking for the lock, and that the lock does not pass between
// other threads. It checks again directly before the signal, because the native call may have returned meanwhile. If
// the call returns during the dump, its thread stops at the next check for the serving thread's request.
func ReadBlocked(ctx context.Context, pid int) (*Snapshot, error) {
	before := threadsOf(pid)
	select {
	case <-time.After(watchFor):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	server, pipe := 0, ""
	var running []int
	for tid, t := range threadsOf(pid) {
		if fd, ok := strings.CutPrefix(t.name, threadPrefix); ok && t.sleeping &&
			t.waits >= before[tid].waits+requestsMin {
			server, pipe = tid, fd
		} else if t.ticks != before[tid].ticks {
			running = append(running, tid)
		}
	}
	if _, err := strconv.Atoi(pipe); err != nil || len(running) > 1 {
		return nil, errNotBlocked
	}
	text, err := dump(pid, server, fmt.Sprintf("/proc/%d/fd/%s", pid, pipe), func() bool {
		return stillBlocked(func(tid int) int { return waitsOf(pid, tid) }, server, running)
	})
	if err != nil {
		return nil, err
	}
	s := parseFaulthandler(text)
	if len(s.Threads) == 0 {
		return nil, errors.New("user code has replaced its handler of SIGWINCH")
	}
	return s, nil
}

// stillBlocked waits until the serving thread has asked for the lock again, and reports whether the running threads
// have not blocked meanwhile. A thread that runs Python code would have blocked, in order to hand the lock over. waits
// returns how often a thread has blocked.
func stillBlocked(waits func(tid int) int, server int, running []int) bool {
	runningWaits := func() (sum int) {
		for _, tid := range running {
			sum += waits(tid)
		}
		return sum
	}
	blocked, asked := runningWaits(), waits(server)
	for range watchFor / time.Millisecond {
		if waits(server) >= asked+requestsMin {
			return runningWaits() == blocked
		}
		time.Sleep(time.Millisecond)
	}
	return false
}

// waitsOf returns how often a thread has blocked, or 0 if it has exited.
func waitsOf(pid, tid int) int {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/status", pid, tid))
	_, rest, _ := strings.Cut(string(status), "\nvoluntary_ctxt_switches:\t")
	count, _, _ := strings.Cut(rest, "\n")
	waits, _ := strconv.Atoi(count)
	return waits
}

// threadState is what /proc says about a thread.
type threadState struct {
	name     string
	sleeping bool
	ticks    string // its CPU time
	waits    int    // how often it has blocked
}

// threadsOf returns the threads of a process by their ids. It leaves out the threads that exit meanwhile.
func threadsOf(pid int) map[int]threadState {
	dir := fmt.Sprintf("/proc/%d/task/", pid)
	entries, _ := os.ReadDir(dir) // A process that has exited has no threads.
	threads := make(map[int]threadState)
	for _, e := range entries {
		tid, _ := strconv.Atoi(e.Name())
		stat, _ := os.ReadFile(dir + e.Name() + "/stat")
		begin, end := bytes.IndexByte(stat, '('), bytes.LastIndexByte(stat, ')')
		fields := strings.Fields(string(stat[end+1:])) // from field 3 of proc_pid_stat(5)
		if begin < 0 || end < begin || len(fields) < 13 {
			continue
		}
		t := threadState{
			name: string(stat[begin+1 : end]), sleeping: fields[0] == "S", ticks: fields[11] + " " + fields[12],
		}
		if strings.HasPrefix(t.name, threadPrefix) {
			t.waits = waitsOf(pid, tid)
		}
		threads[tid] = t
	}
	return threads
}

// dump signals a thread, and returns what then arrives in the pipe. It sends no signal unless safe reports true.
func dump(pid, tid int, path string, safe func() bool) (string, error) {
	if target, err := os.Readlink(path); err != nil || !strings.HasPrefix(target, "pipe:") {
		return "", errors.New("user code has closed its pipe for stacks")
	}
	dumping.Lock()
	defer dumping.Unlock()
	pipe, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return "", err
	}
	defer pipe.Close() //nolint:errcheck // It is only read.
	drain(pipe, time.Millisecond)
	if !safe() {
		return "", errNotBlocked
	}
	if err := syscall.Tgkill(pid, tid, syscall.SIGWINCH); err != nil {
		return "", err
	}
	return drain(pipe, 10*dumpQuiet), nil
}

// drain reads from a pipe until it is quiet. first is how long it waits for the first byte.
func drain(pipe *os.File, first time.Duration) string {
	var text []byte
	buf := make([]byte, 64<<10)
	for wait := first; len(text) < dumpBytesMax && pipe.SetReadDeadline(time.Now().Add(wait)) == nil; wait = dumpQuiet {
		n, err := pipe.Read(buf)
		if text = append(text, buf[:n]...); err != nil {
			break
		}
	}
	return string(text)
}

// parseFaulthandler parses a dump of all threads. The dump names no tasks, so a thread that runs one gets the name of
// its outermost function.
func parseFaulthandler(text string) *Snapshot {
	s := new(Snapshot)
	for block := range strings.SplitSeq(text, "\n\n") {
		if !strings.HasPrefix(block, "Thread ") { // The current thread is the one that serves the stacks.
			continue
		}
		t := Thread{Name: "a thread, while native code holds the interpreter lock", Internal: true}
		var outermost string
		for line := range strings.SplitSeq(block, "\n") {
			rest, _ := strings.CutPrefix(line, `  File "`)
			file, rest, _ := strings.Cut(rest, `", line `)
			number, function, ok := strings.Cut(rest, " in ")
			if function == "_perform" && strings.Contains(file, "/_worker/") && outermost != "" {
				t.Function, t.Internal = outermost, false
				break
			}
			// faulthandler leaves out all but the innermost 100 frames. Only user code is that deep.
			if line == "  ..." {
				t.Frames, t.Internal = append(t.Frames, "..."), false
			}
			if ok {
				t.Frames, outermost = append(t.Frames, function+" ("+file+":"+number+")"), function
			}
		}
		if slices.Reverse(t.Frames); len(t.Frames) > 0 {
			s.Threads = append(s.Threads, t)
		}
	}
	return s
}

// Package guard is the process that outlives a node manager by a moment, so that nothing else does.
//
// The kernel kills the workers of a node manager that dies (their parent-death signal), but not the subprocesses of those workers. The
// guard is told the process group of every worker, and when its connection ends it kills what is left: those groups, and every process that
// carries the pool's mark in its environment, which also finds subprocesses that moved to a session of their own. That takes at most BoundSweep.
// If nothing is left, the guard then tells the servers of the node's cluster, so that they need not wait for the lease.
//
// While the node lives it does nothing, unless that is part of a cluster. Then the workers have a lease, which the node manager renews for as long as the cluster
// hears of it. A node manager that hangs or is stopped renews nothing, and the guard ends its workers when the lease lapses, before others do their work again, and
// those that are started while there is none.
//
// The node manager writes records of five bytes: Add or Remove and the group's number, or Lease and a Moment, as four bytes, big-endian.
// A Notice record has a length there, and so many bytes of text follow it.
package guard

import (
	"encoding/binary"
	"errors"
	"io"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mobula-dev/mobula/internal/platform"
)

const (
	// Add is the first byte of a record that adds a group.
	Add = '+'
	// Remove is the first byte of a record that removes one.
	Remove = '-'
	// Lease is the first byte of a record that says until when the workers may live.
	Lease = '='
	// Notice is the first byte of a record that says whom to tell of the node's exit; see NoticeRecord.
	Notice = '!'
	// RecordSize is the length of a record in bytes.
	RecordSize = 5
	// BoundSweep is how long the guard goes on killing what it finds after its node has ended.
	BoundSweep = 1500 * time.Millisecond

	// EnvMark is the variable that marks a worker and its subprocesses; its value is the pool's name, a slash, and the worker's id.
	EnvMark = "MOBULA_PROCESS"

	// groupsMax bounds the guard's memory; pools stay far below it.
	groupsMax = 1 << 16
)

// Moment is a time on this machine's monotonic clock in milliseconds, the same for all its processes. It wraps around after 49 days, so two can be
// compared that are less than half of that apart. While the machine is suspended the clock stands still.
type Moment uint32

func now() Moment {
	var t unix.Timespec
	_ = unix.ClockGettime(platform.AwakeClock, &t) // The system always has this clock.
	return Moment(t.Nano() / int64(time.Millisecond))
}

// In returns the moment that is d away.
func In(d time.Duration) Moment { return now() + Moment(d.Milliseconds()) }

// Left returns how long it is until the moment: 0 or less when it has passed.
func (m Moment) Left() time.Duration { return time.Duration(int32(m-now())) * time.Millisecond }

// Record returns the record that adds or removes a process group, or that gives a lease until a Moment.
func Record(op byte, what int) [RecordSize]byte {
	r := [RecordSize]byte{op}
	binary.BigEndian.PutUint32(r[1:], uint32(what))
	return r
}

// Source is the guard's end of the connection to its node.
type Source interface {
	io.Reader
	syscall.Conn
}

// Serve runs the guard: it follows the records until they end, whatever signal comes, and then sweeps.
func Serve(records Source, pool string) {
	signal.Ignore(syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM)
	end := func(groups map[int]bool) { sweep(groups, pool, time.Now().Add(BoundSweep)) }
	groups, notice := follow(records, func(until Moment) bool { return awaitRecord(records, until) }, end)
	if sweep(groups, pool, time.Now().Add(BoundSweep)) {
		deliver(notice)
	}
}

// follow returns the groups that were added and not removed when the records ended, and the last notice. It calls lapsed with the groups
// that there are when the lease lapses, and again when one is added before it is renewed.
//
// The lease lapses only if arrives reports that no record has arrived by the given moment. A guard that has fallen behind therefore reads all
// renewals before it judges the lease.
func follow(records io.Reader, arrives func(until Moment) bool, lapsed func(groups map[int]bool)) (groups map[int]bool, notice string) {
	groups = make(map[int]bool)
	leased, watching, until := false, false, Moment(0)
	for {
		if watching && !arrives(until) {
			watching = false
			lapsed(groups)
		}
		var r [RecordSize]byte
		if _, err := io.ReadFull(records, r[:]); err != nil {
			return groups, notice
		}
		op, what := r[0], binary.BigEndian.Uint32(r[1:])
		switch group := int(int32(what)); {
		case op == Lease:
			leased, until = true, Moment(what)
		case op == Notice:
			notice = readNotice(records, what)
		case group <= 1: // Signals to these numbers would reach more than a group.
		case op == Add && len(groups) < groupsMax:
			groups[group] = true
		case op == Remove:
			delete(groups, group)
		}
		watching = watching || leased && op != Remove
	}
}

// awaitRecord waits until a read would not block, or until the moment has passed. It reports whether a read would not block.
func awaitRecord(records syscall.Conn, until Moment) bool {
	raw, err := records.SyscallConn()
	if err != nil {
		return true // The read reports the error.
	}
	readable := true
	_ = raw.Control(func(fd uintptr) { // If this fails, so does the read.
		for {
			left := max(0, until.Left())
			n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, int(left.Milliseconds()))
			if readable = n > 0; readable || left == 0 && !errors.Is(err, unix.EINTR) {
				return
			}
		}
	})
	return readable
}

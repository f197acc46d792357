// Package guard implements the process that kills a node's remaining processes after its node manager has exited.
//
// When a node manager dies, the parent-death signal kills its workers, but not their subprocesses. So the node manager
// sends the guard the process group of every worker. When the connection closes, the guard kills those groups. It also
// kills every process that has the pool's mark in its environment, which finds subprocesses that started their own
// session. This sweep takes at most BoundSweep. If no process remains, the guard notifies the cluster's servers, so
// that they need not wait for the lease to expire.
//
// In a cluster, the guard also enforces a lease for the workers. The node manager renews the lease while the cluster
// receives its heartbeats. If the node manager hangs or is stopped, the lease expires, and the guard kills the workers
// before other nodes repeat their work. It also kills workers that start while the lease is expired.
//
// The node manager writes records of five bytes: an operation and a big-endian 32-bit value. The value is a process
// group for Add and Remove, and a Moment for Lease. For Notice, it is the length of the text that follows the record.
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
	// Lease is the first byte of a record that sets the expiry of the workers' lease.
	Lease = '='
	// Notice is the first byte of a record that lists the servers to notify of the node's exit. See NoticeRecord.
	Notice = '!'
	// RecordSize is the length of a record in bytes.
	RecordSize = 5
	// BoundSweep limits how long one sweep keeps finding and killing processes.
	BoundSweep = 1500 * time.Millisecond

	// EnvMark is the variable that marks a worker and its subprocesses; its value is the pool's name, a slash, and the
	// worker's id.
	EnvMark = "MOBULA_PROCESS"

	// groupsMax bounds the guard's memory; pools stay far below it.
	groupsMax = 1 << 16
)

// Moment is a time in milliseconds on the machine's monotonic clock, which all processes share. It wraps around after
// 49 days, so two moments can be compared only if they are less than half of that apart. The clock stops while the
// machine is suspended.
type Moment uint32

func now() Moment {
	var t unix.Timespec
	_ = unix.ClockGettime(platform.AwakeClock, &t) // The system always has this clock.
	return Moment(t.Nano() / int64(time.Millisecond))
}

// In returns the moment that is d from now.
func In(d time.Duration) Moment { return now() + Moment(d.Milliseconds()) }

// Left returns the time until the moment. The result is 0 or negative if the moment has passed.
func (m Moment) Left() time.Duration { return time.Duration(int32(m-now())) * time.Millisecond }

// Record returns the record that adds or removes a process group, or that gives a lease until a Moment.
func Record(op byte, value int) [RecordSize]byte {
	r := [RecordSize]byte{op}
	binary.BigEndian.PutUint32(r[1:], uint32(value))
	return r
}

// Source is the guard's end of the connection to its node.
type Source interface {
	io.Reader
	syscall.Conn
}

// Serve runs the guard. It reads records until the connection closes, and then kills the remaining processes. It
// ignores termination signals.
func Serve(records Source, pool string) {
	signal.Ignore(syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM)
	end := func(groups map[int]bool) { sweep(groups, pool, time.Now().Add(BoundSweep)) }
	groups, notice := follow(records, func(until Moment) bool { return awaitRecord(records, until) }, end)
	if sweep(groups, pool, time.Now().Add(BoundSweep)) {
		deliver(notice)
	}
}

// follow reads records until the input ends, and returns the remaining groups and the last notice. When the lease
// expires, it calls lapsed with the current groups. It calls lapsed again if a group is added before the lease is
// renewed.
//
// The lease lapses only if arrives reports that no record has arrived by the given moment. A guard that has fallen
// behind therefore reads all renewals before it judges the lease.
func follow(
	records io.Reader, arrives func(until Moment) bool, lapsed func(groups map[int]bool),
) (groups map[int]bool, notice string) {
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
		op, value := r[0], binary.BigEndian.Uint32(r[1:])
		switch group := int(int32(value)); {
		case op == Lease:
			leased, until = true, Moment(value)
		case op == Notice:
			notice = readNotice(records, value)
		case group <= 1: // kill(2) gives these numbers a special meaning, so a signal could reach other processes.
		case op == Add && len(groups) < groupsMax:
			groups[group] = true
		case op == Remove:
			delete(groups, group)
		}
		watching = watching || leased && op != Remove
	}
}

// awaitRecord waits until a read would not block, or until the moment has passed. It reports whether a read would not
// block.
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

package replica

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mobula-dev/mobula/controlplane/shardcore"
)

// world is the network between machines, in memory and in the virtual time of synctest.
type world struct {
	changed shardcore.Signal // Fires when a fault begins or ends.
	wg      sync.WaitGroup

	mu        sync.Mutex
	listening map[string]*process
	// From, to: bytes wait, as they do in TCP, and may arrive long after their sender has given up.
	cut     map[[2]string]bool
	deaf    map[string]bool // Connections that are made to it hang; its own work.
	latency time.Duration
}

// process is one run of a server.
type process struct {
	*Server
	address string
	dead    atomic.Bool
	paused  atomic.Bool  // Nothing reaches or leaves it, or its disk. Its timers go on.
	hanging atomic.Bool  // Its disk.
	slow    atomic.Int64 // What a write takes.
	skew    atomic.Int64 // Of its wall clock.
	tearing atomic.Bool  // It dies within its next write.
	torn    atomic.Pointer[string]
}

var errDead = errors.New("connection refused")

// set changes faults.
func (w *world) set(change func()) {
	w.mu.Lock()
	change()
	w.mu.Unlock()
	w.changed.Fire()
}

// while waits for as long as a fault lasts.
func (w *world) while(fault func() bool) {
	for {
		changed := w.changed.Wait()
		w.mu.Lock()
		lasts := fault()
		w.mu.Unlock()
		if !lasts {
			return
		}
		<-changed
	}
}

func (w *world) dialer(from *process) func(context.Context, string) (net.Conn, error) {
	return func(_ context.Context, address string) (net.Conn, error) {
		w.mu.Lock()
		defer w.mu.Unlock()
		to := w.listening[address]
		if to == nil || to.dead.Load() || from.dead.Load() {
			return nil, errDead
		}
		caller, near := net.Pipe()
		far, callee := net.Pipe()
		w.wg.Go(func() { w.carry(near, far, from, to, address) })
		w.wg.Go(func() { w.carry(far, near, to, from, address) })
		w.wg.Go(func() { to.ServePeer(callee) })
		return caller, nil
	}
}

// carry carries one direction of a connection.
func (w *world) carry(in, out net.Conn, from, to *process, dialled string) {
	defer out.Close() //nolint:errcheck // A pipe has no errors.
	buf := make([]byte, 4<<10)
	for {
		n, err := in.Read(buf)
		if err != nil || from.dead.Load() {
			return
		}
		var latency time.Duration
		w.while(func() bool {
			latency = w.latency
			return !to.dead.Load() && (w.cut[[2]string{from.address, to.address}] || w.deaf[dialled] ||
				from.paused.Load() || to.paused.Load())
		})
		time.Sleep(latency)
		if _, err := out.Write(buf[:n]); err != nil {
			return
		}
	}
}

// disk returns the faults of a shard's directory.
func (w *world) disk(p *process, dir string) func(string) error {
	return func(op string) error {
		done := time.Now()
		if slow := time.Duration(p.slow.Load()); op != "stored logs" && slow > 0 {
			done = done.Add(slow)
			time.AfterFunc(slow, w.changed.Fire)
		}
		if op == "stored logs" && p.tearing.CompareAndSwap(true, false) {
			p.torn.Store(&dir)
			w.set(func() { p.dead.Store(true) })
		}
		w.while(func() bool {
			return !p.dead.Load() && (time.Now().Before(done) || p.hanging.Load() || p.paused.Load())
		})
		if p.dead.Load() {
			return errDead
		}
		return nil
	}
}

// tear leaves a log as a power cut within its last write does: the pages are on the disk, and the meta page that would
// name them is not.
func tear(dir string) error {
	const metaAt, metaSize, transactionAt = 16, 64, 48
	f, err := os.OpenFile(filepath.Join(dir, "raft.db"), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	pages := make([]byte, 2*os.Getpagesize())
	if _, err = f.ReadAt(pages, 0); err == nil {
		older, newer := pages[metaAt:][:metaSize], pages[os.Getpagesize()+metaAt:][:metaSize]
		if binary.NativeEndian.Uint64(older[transactionAt:]) > binary.NativeEndian.Uint64(newer[transactionAt:]) {
			older, newer = newer, older
		}
		copy(newer, older)
		_, err = f.WriteAt(pages, 0)
	}
	return errors.Join(err, f.Close())
}

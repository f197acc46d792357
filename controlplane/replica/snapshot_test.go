package replica

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mobula-dev/mobula/controlplane/peer"
	peerv1 "github.com/mobula-dev/mobula/gen/mobula/peer/v1"
)

// replyFaults loses, delays and duplicates a server's replies to a snapshot and to the first entries after it. The zero
// value causes no faults.
type replyFaults struct {
	mu     sync.Mutex
	random *rand.Rand // It is nil while no faults are wanted. It is guarded by mu, as is fired.
	fired  []string
}

const (
	lostReply       = "lost reply"
	delayedReply    = "delayed reply"
	duplicatedReply = "duplicated reply"
)

func (f *replyFaults) start(seed uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.random = rand.New(rand.NewPCG(seed, 1))
}

// pause stops the faults until the next call of start.
func (f *replyFaults) pause() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.random = nil
}

// stop stops the faults, and returns those that have happened.
func (f *replyFaults) stop() (fired []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	fired, f.fired, f.random = f.fired, nil, nil
	return fired
}

func (f *replyFaults) count() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.fired)
}

// choose returns the fault for a request, or "". left counts, for each shard, the replies to entries that are still to
// be disturbed.
func (f *replyFaults) choose(r *peerv1.Request, left map[uint32]int) (fault string, delay time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.random == nil:
		return "", 0
	case r.GetMethod() == peerv1.Method_METHOD_SNAPSHOT:
		left[r.GetShard()] = 1 + f.random.IntN(3)
		fault = []string{"", "", lostReply, delayedReply}[f.random.IntN(4)] // Its body can be read only once.
	case r.GetMethod() == peerv1.Method_METHOD_APPEND && len(r.GetEntries()) > 0 && left[r.GetShard()] > 0:
		left[r.GetShard()]--
		fault = []string{lostReply, delayedReply, duplicatedReply}[f.random.IntN(3)]
	}
	if fault != "" {
		f.fired = append(f.fired, fault)
	}
	// The leader waits one second for the reply to entries.
	return fault, time.Duration(f.random.IntN(2000)) * time.Millisecond
}

// intercept wraps the handler of one server.
func (f *replyFaults) intercept(handle peer.Handler) peer.Handler {
	left := make(map[uint32]int) // guarded by f.mu
	return func(ctx context.Context, from string, r *peerv1.Request, body io.Reader) (*peerv1.Response, error) {
		fault, delay := f.choose(r, left)
		reply, err := handle(ctx, from, r, body)
		switch fault {
		case "":
			return reply, err
		case lostReply:
			reply, err = nil, errDead
		}
		select {
		case <-time.After(delay):
		case <-ctx.Done():
		}
		if fault == duplicatedReply { // The request arrives twice, and the leader reads the second reply.
			return handle(ctx, from, r, body)
		}
		return reply, err
	}
}

const fillerKey = "filler"

// outgrowLog writes until the log of one shard has lost its present entries to a snapshot. A few entries follow that
// snapshot.
func (r *rig) outgrowLog(m *machine) {
	r.t.Helper()
	for i := range 20 { // The rig keeps 16 entries behind a snapshot.
		r.apply(m, put(fillerKey, fmt.Sprint(i)))
	}
	r.apply(m, put(fillerKey, strings.Repeat("x", 4<<10))) // The rig takes a snapshot after 4 KiB.
	time.Sleep(time.Second)
	r.apply(m, put(fillerKey, "after the snapshot"))
}

// A server catches up by a snapshot. If its first write after that takes 1.2 s, the leader sends the same entries
// again. The server must still catch up, and count for the majority.
func TestServerCatchesUpThoughItsFirstEntriesAfterASnapshotComeTwice(t *testing.T) {
	t.Parallel()
	for _, slow := range []time.Duration{0, 1200 * time.Millisecond} {
		t.Run(slow.String(), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				r.latency = 5 * time.Millisecond
				all := r.cluster(3, 1)
				r.kill(all[2])
				r.outgrowLog(all[0])
				r.must(r.open(all[2]))
				all[2].process().slow.Store(int64(slow))
				time.Sleep(10 * time.Second)
				r.heal()
				r.apply(all[0], put("k", "after"))
				r.converge()
				r.kill(all[1])
				r.apply(all[0], put("k", "last"))
				r.wantKey(all[2], "k", "last")
			})
		})
	}
}

package replica

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func (r *rig) transfer(from, to *machine) error {
	return from.process().zero().TransferLeadership(r.t.Context(), to.process().mesh.Self())
}

// failTransfers tries several times to make a server the leader while it is cut off and lacks an entry.
func (r *rig) failTransfers(leader, behind *machine) {
	r.t.Helper()
	r.sever(behind, true, true)
	r.apply(leader, put("k", "missed"))
	for range 3 {
		if r.transfer(leader, behind) == nil {
			r.t.Fatal("a transfer to a server that is cut off has succeeded")
		}
	}
}

func TestLeaderWritesAgainAfterFailedTransfers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		all := r.cluster(3, 1)
		r.failTransfers(all[0], all[1])
		r.apply(all[0], put("k", "v"))
		r.wantKey(all[2], "k", "v")
	})
}

func TestFailedTransfersDoNotAffectALaterTerm(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		all := r.cluster(3, 1)
		r.failTransfers(all[0], all[1])
		r.sever(all[0], true, true)
		r.eventually("the leader steps down", func() bool { return !all[0].process().zero().Leads() })
		time.Sleep(5 * time.Second)
		r.heal()
		r.eventually("the first server leads again", func() bool {
			leader, _ := r.roles()
			if leader != all[0] {
				_ = r.transfer(leader, all[0]) // The next attempt follows if it fails.
			}
			return leader == all[0]
		})
		r.apply(all[0], put("k", "v"))
		r.wantKey(all[1], "k", "v")
	})
}

// TestTransferFinishesWithoutItsCaller gives up while the request to campaign is on its way. A write at that moment
// would make the target lose its election.
func TestTransferFinishesWithoutItsCaller(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		all := r.cluster(3, 1)
		r.converge()
		ctx, cancel := context.WithTimeout(t.Context(), r.latency/2)
		defer cancel()
		err := all[0].process().zero().TransferLeadership(ctx, all[1].process().mesh.Self())
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("the transfer returned %v", err)
		}
		began := time.Now()
		r.apply(all[0], put("k", "v"))
		if took := time.Since(began); took > 100*time.Millisecond || !all[1].process().zero().Leads() {
			t.Errorf("the write took %v, and %s leads", took, all[0].process().zero().Leader())
		}
	})
}

// TestTransferSucceedsDuringWrites gives the target a slow disk, so it catches up only if the leader stops writing.
func TestTransferSucceedsDuringWrites(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		all := r.cluster(3, 1)
		all[1].process().slow.Store(int64(5 * time.Millisecond))
		writing, stop := context.WithCancel(t.Context())
		var writer sync.WaitGroup
		writer.Go(func() {
			for i := 0; writing.Err() == nil; i++ {
				if _, err := all[0].control().ApplyCommands(t.Context(), r.batch(put("k", fmt.Sprint(i)))); err != nil {
					t.Errorf("write %d: %v", i, err)
				}
			}
		})
		time.Sleep(20 * time.Millisecond)
		err := r.transfer(all[0], all[1])
		leader, _ := r.roles()
		stop()
		writer.Wait()
		if err != nil || leader != all[1] {
			t.Errorf("the transfer returned %v, and %s leads", err, leader.name)
		}
	})
}
